//! A running node: the handle of its driver, for its own program and for remote clients.

mod members;
mod recovery;
mod remote;
mod skips;
mod start;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::channel::{mpsc, oneshot};
use parking_lot::Mutex;
use quorate::internal::{Resources, Ticket, decode_result};
use quorate::{ClientError, NodeId, StopError};
use quorate_core::Instant;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::{Application, Handle};

use crate::layout::{KEY_BYTES_MAX, check_size};
use crate::page::PAGE_KEYS_MAX;
use crate::relay::{Action, Delivery, Relay, Setup};
use crate::request::{Extent, Read, Request};

pub(crate) use remote::Remote;
pub(crate) use start::start;

pub(crate) struct Node {
    pub(crate) setup: Setup,
    handle: Handle<Relay, Dispatcher>,
    log: quorate_wal::Wal,
    torn_bytes: u64,
    #[cfg(feature = "transactions")]
    pub(crate) transactions: crate::transactions::Handles,
    admit: fn(&[u8], NodeId) -> Result<(), ClientError>,
    open: Arc<AtomicUsize>,
    slow_writes: Mutex<remote::SlowWrites>,
}

/// A write whose key is placed, and whose sizes are checked.
pub(crate) struct Checked {
    key: Bytes,
    command: Bytes,
    ticket: Option<Ticket>,
}

type Receiver = oneshot::Receiver<Result<Bytes, ClientError>>;

/// Carries out the deliveries of the relay.
struct Dispatcher {
    works: worker::Queue,
    callers: BTreeMap<u64, Caller>,
    open: Arc<AtomicUsize>,
    skip_notes: mpsc::Sender<String>,
    resources: Arc<Resources>,
    end: Option<oneshot::Sender<Result<(), StopError>>>,
    bad_frames: u64,
}

struct Caller {
    sender: oneshot::Sender<Result<Bytes, ClientError>>,
    /// Its share of `max_requests`.
    places: usize,
}

impl Node {
    pub(crate) fn check(&self, key: &[u8], command: Bytes) -> Result<Checked, ClientError> {
        check_size(&command, self.setup.config.max_command_bytes)?;
        Ok(Checked::new(self.setup.layout.place(key)?, command))
    }

    /// Begins all `writes` or none, and returns their encoded answers.
    pub(crate) fn write(
        &self,
        writes: Vec<Checked>,
    ) -> Result<Vec<impl Future<Output = Result<Bytes, ClientError>> + use<>>, ClientError> {
        let decode =
            |result: Result<_, _>| decode_result(result.unwrap_or(Err(ClientError::Unknown))?);
        Ok(self.begin_writes(writes)?.into_iter().map(|receiver| receiver.map(decode)).collect())
    }

    pub(crate) async fn read(
        &self,
        key: &[u8],
        read: Read,
        within: Duration,
    ) -> Result<Bytes, ClientError> {
        if let Extent::Scan { end, max_keys } = &read.extent {
            self.check_scan(end.as_deref().unwrap_or_default(), *max_keys)?;
        }
        if read.name == crate::backup::PAGE_QUERY {
            // This query bypasses those of the state, so the right to read does not suffice.
            return Err(ClientError::UnknownQuery { name: read.name });
        }
        check_size(&read.query, self.setup.config.max_command_bytes)?;
        check_size(read.name.as_bytes(), KEY_BYTES_MAX)?;
        self.read_placed(self.setup.layout.place(key)?, read, within).await
    }

    pub(crate) async fn read_placed(
        &self,
        key: Bytes,
        read: Read,
        within: Duration,
    ) -> Result<Bytes, ClientError> {
        let within = within.min(self.setup.config.request_timeout);
        let (caller, receiver) = self.caller(&read.query);
        self.begin(caller.places, move |relay, dispatcher, now| {
            dispatcher.callers.insert(relay.ask(now, key, Request::Read { read }, within), caller);
        })?;
        decode_result(receiver.await.unwrap_or(Err(ClientError::Full))?)
    }

    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&mut Relay) -> T + Send + 'static,
    ) -> Result<T, ClientError> {
        let call = self.handle.with(|relay, _, _| look(relay)).map_err(|_| ClientError::Full)?;
        call.await.map_err(|_| ClientError::Full)
    }

    pub(crate) fn runtime(&self) -> &AnyRuntime {
        self.setup.config.runtime()
    }

    pub(crate) fn stop(&self) {
        // An error means that the node has ended.
        _ = self.handle.with(|relay, _, now| relay.begin_stop(now));
    }

    /// Fails unless the binaries of all running members read all `commands`.
    async fn try_commands(&self, commands: Vec<Checked>) -> Result<(), ClientError> {
        let (callers, receivers): (Vec<_>, Vec<_>) =
            commands.iter().map(|it| self.caller(&it.command)).unzip();
        self.begin(callers.iter().map(|it| it.places).sum(), move |relay, dispatcher, now| {
            for (Checked { key, command, .. }, caller) in commands.into_iter().zip(callers) {
                dispatcher.callers.insert(relay.try_command(now, key, command), caller);
            }
        })?;

        for receiver in receivers {
            receiver.await.unwrap_or(Err(ClientError::Full))?;
        }
        Ok(())
    }

    fn begin_writes(&self, writes: Vec<Checked>) -> Result<Vec<Receiver>, ClientError> {
        let (callers, receivers): (Vec<_>, _) =
            writes.iter().map(|it| self.caller(&it.command)).unzip();
        self.begin(callers.iter().map(|it| it.places).sum(), move |relay, dispatcher, now| {
            for (Checked { key, command, ticket }, caller) in writes.into_iter().zip(callers) {
                dispatcher.callers.insert(relay.write(now, key, command, ticket), caller);
            }
        })?;
        Ok(receivers)
    }

    fn caller(&self, request: &Bytes) -> (Caller, Receiver) {
        let (sender, receiver) = oneshot::channel();
        let places = quorate::internal::places_for(request.len(), self.setup.config.max_requests);
        (Caller { sender, places }, receiver)
    }

    /// Runs `open`, whose requests take `count` places, if the node has room.
    fn begin(
        &self,
        count: usize,
        open: impl FnOnce(&mut Relay, &mut Dispatcher, Instant) + Send + 'static,
    ) -> Result<(), ClientError> {
        // One batch may exceed the limit, which would otherwise refuse it forever.
        let add = |open: usize| (open < self.setup.config.max_requests).then_some(open + count);
        self.open
            .try_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .map_err(|_| ClientError::Full)?;
        self.handle.with(open).map(drop).map_err(|_| ClientError::Full)
    }

    fn check_scan(&self, end: &[u8], max_keys: u64) -> Result<(), ClientError> {
        let reason = if !self.setup.layout.is_ordered() {
            "a scan needs `Layout::ordered`".to_owned()
        } else if max_keys == 0 || max_keys > PAGE_KEYS_MAX {
            format!("a page has 1 to {PAGE_KEYS_MAX} keys, not {max_keys}")
        } else {
            return check_size(end, KEY_BYTES_MAX);
        };
        Err(ClientError::Refused { reason })
    }
}

impl Checked {
    pub(crate) const fn new(key: Bytes, command: Bytes) -> Self {
        Self { key, command, ticket: None }
    }
}

impl Dispatcher {
    fn stop(&mut self, result: Result<(), StopError>) {
        if let Some(end) = self.end.take() {
            _ = end.send(result);
        }
    }
}

impl Application<Relay> for Dispatcher {
    fn deliver(&mut self, Delivery(action): Delivery) {
        match action {
            Action::Work(works) => self.works.send(works),
            Action::Answer { id, result } => {
                if let Some(Caller { sender, places }) = self.callers.remove(&id) {
                    self.open.fetch_sub(places, Ordering::Relaxed);
                    // The caller may have dropped its future.
                    _ = sender.send(result);
                }
            }
            Action::Identify { cluster, name } => self.resources.set_identity(cluster, name),
            Action::Dial { node, address } => self.resources.set_address(node, &address),
            Action::EndDoubt => self.resources.end_doubt(),
            Action::Log(change) => self.resources.log_change(&change),
            // The order is repeated until the note is written.
            Action::WriteSkipNote(note) => drop(self.skip_notes.try_send(note)),
            Action::Finish => self.stop(Ok(())),
            Action::Stop(error) => self.stop(Err(error)),
        }
    }

    fn undecodable(&mut self, _: NodeId) {
        self.bad_frames += 1;
    }
}
