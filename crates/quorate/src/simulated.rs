//! Nodes whose driver is a simulator. For the tests of this crate and for `quorate-testing`, and
//! no part of the API.

mod backup;
mod disk;
mod driven;
mod remote;

use std::fmt;
use std::marker::PhantomData;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use futures::channel::oneshot::{self, Canceled, Receiver};
use quorate_consensus::Index;
use quorate_consensus::raft::{ReadPolicy, Record};
use quorate_core::{Instant, NodeId, SplitMix64, StorageError, Wire};
use quorate_transport::Application as _;

use crate::codec;
use crate::engine::admin::backup::verify_backup;
use crate::engine::error::{ReadError, StartError, StopError, WriteError};
use crate::engine::node::RequestKey;
use crate::engine::node::dispatcher::{Dispatcher, Progress};
use crate::engine::protocol::calls;
use crate::engine::protocol::entry::{Entry, Member};
use crate::engine::protocol::identity::Credentials;
use crate::engine::protocol::keys::KeyLimits;
use crate::engine::protocol::relay::{Content, Setup};
use crate::engine::state::follow::Followers;
use crate::engine::state::keeper::{Kept, in_memory};
use crate::engine::state::machine::erased::{self, AnyAnswer, downcast};
use crate::engine::state::machine::{Machine, StateMachine};
use crate::engine::state::replicated::Replicated;
use crate::engine::state::reply::Reply;
use crate::engine::state::{Caller, Task, View};

pub use backup::restore;
pub use disk::OpenStore;
pub use driven::{answer, client_config, drive};
pub use remote::{RemoteCall, RemoteClient, RemoteReply, RunningCall};

pub use crate::engine::config::NodeConfig;
pub use crate::engine::protocol::directory_numbers::DirectoryNumbers;
pub use crate::engine::protocol::identity::Identity;
pub use crate::engine::protocol::relay::{
    Delivery, Event, Limits, Message, Notes, Piece, PieceRequest, Relay, StoreOrder, Unwritten,
};
pub use crate::engine::protocol::requests::Request;
pub use crate::engine::state::replicated::Encoding;

/// The state of a simulated node, and the requests that wait for it.
pub struct Application<S: Machine> {
    dispatcher: Dispatcher,
    progress: Arc<Progress>,
    end: Receiver<Result<(), StopError>>,
    open: Arc<AtomicUsize>,
    machine: PhantomData<fn(S) -> S>,
}

/// The result of a write, once it has one.
#[derive(Debug)]
pub struct Written<A> {
    answer: Receiver<Result<Box<dyn AnyAnswer>, WriteError>>,
    answer_type: PhantomData<fn(A) -> A>,
}

impl<A: 'static> Written<A> {
    /// Returns the result, or `None` while the write is open. Fails if the node has ended.
    pub fn try_recv(&mut self) -> Result<Option<Result<A, WriteError>>, Canceled> {
        let result = self.answer.try_recv()?;
        Ok(result.map(|result| result.map(|answer| downcast(answer))))
    }
}

impl<A: 'static> Future for Written<A> {
    type Output = Result<Result<A, WriteError>, Canceled>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.answer.poll_unpin(cx).map_ok(|result| result.map(|answer| downcast(answer)))
    }
}

/// The arguments of a start that users do not choose.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The sizes.
    pub limits: Limits,
    /// The facts beside the records.
    pub notes: Notes,
}

/// Starts a node from its records. Its `program` is 0, unless `config` names one.
///
/// # Errors
///
/// See [`StartError`].
pub fn start(
    config: &NodeConfig,
    options: Options,
    seed: u64,
    records: impl Iterator<Item = Result<Record, StorageError>>,
    now: Instant,
) -> Result<Relay, StartError> {
    Relay::start(setup(config, options, seed), records, || now)
}

fn setup(config: &NodeConfig, options: Options, seed: u64) -> Setup {
    let mut random = SplitMix64::new(seed);
    Setup {
        config: config.clone(),
        program: config.program.unwrap_or_default(),
        generation: random.next_u64().into(),
        seed: random.next_u64(),
        limits: options.limits,
        notes: options.notes,
        store: None,
    }
}

impl<S: Machine> Application<S> {
    fn around(state: Kept) -> Self {
        let (sender, end) = oneshot::channel();
        let progress = Arc::new(Progress::default());
        let dispatcher = Dispatcher::new(state, sender, Arc::clone(&progress));
        Self { dispatcher, progress, end, open: Arc::default(), machine: PhantomData }
    }

    /// Writes a command.
    pub fn write(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        command: &S::Command,
    ) -> Written<S::Answer> {
        let command = self.encode(command);
        let request = relay.write(now, Content::Command(command));
        Written { answer: self.call(relay, now, request, Caller::Write), answer_type: PhantomData }
    }

    /// Writes a command with an idempotency key.
    pub fn write_once(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        key: impl Into<RequestKey>,
        command: &S::Command,
    ) -> Written<S::Answer> {
        let content = Content::Keyed(key.into().claim(command), self.encode(command));
        let request = relay.write(now, content);
        Written { answer: self.call(relay, now, request, Caller::Write), answer_type: PhantomData }
    }

    /// Adds or removes a member, as `Node::add` and `Node::remove` do.
    pub fn change(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        node: NodeId,
        is_added: bool,
    ) -> Receiver<Result<(), WriteError>> {
        let member = Member::new(node, is_added, node.to_string());
        let request = relay.write(now, Content::Member { member, is_forced: false });
        self.call(relay, now, request, Caller::Change)
    }

    /// Adds a read replica, as `Node::add_reader` does.
    pub fn add_reader(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        node: NodeId,
    ) -> Receiver<Result<(), WriteError>> {
        let member = Member::reader(node, node.to_string());
        let request = relay.write(now, Content::Member { member, is_forced: false });
        self.call(relay, now, request, Caller::Change)
    }

    /// Moves the leadership, as `Node::transfer` does.
    pub fn transfer(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        to: Option<NodeId>,
    ) -> Receiver<Result<(), WriteError>> {
        let request = relay.transfer(now, to);
        self.call(relay, now, request, Caller::Change)
    }

    /// Sets the number of remembered clients, as `Node::set_max_clients` does.
    pub fn set_max_clients(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        count: NonZeroU32,
    ) -> Receiver<Result<(), WriteError>> {
        let request = relay.write(now, Content::MaxClients(count));
        self.call(relay, now, request, Caller::Change)
    }

    /// Sets the limits of idempotency keys, as `Node::set_key_limits` does.
    pub fn set_key_limits(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        retention: Duration,
        max_bytes: u64,
    ) -> Receiver<Result<(), WriteError>> {
        let request = relay.write(now, Content::KeyLimits(KeyLimits::new(retention, max_bytes)));
        self.call(relay, now, request, Caller::Change)
    }

    fn encode(&self, command: &S::Command) -> Bytes {
        codec::encode(command).expect("the command can be encoded")
    }

    fn call<T>(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        request: Request,
        caller: impl FnOnce(Reply<Result<T, WriteError>>) -> Caller,
    ) -> Receiver<Result<T, WriteError>> {
        let (reply, result) = Reply::new(&self.open, usize::MAX).expect("there is no limit");
        self.dispatcher.give(relay, now, Task::Call(request, caller(reply)));
        result
    }

    /// Reads the state.
    pub fn read(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        policy: ReadPolicy,
    ) -> Receiver<Result<S::State, ReadError>>
    where
        S::State: Clone,
    {
        self.read_with(relay, now, policy, Clone::clone)
    }

    /// Runs `look` on the state, as `Node::read` does.
    pub fn read_with<R: Send + 'static>(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        policy: ReadPolicy,
        look: fn(&S::State) -> R,
    ) -> Receiver<Result<R, ReadError>> {
        let (reply, result) = Reply::new(&self.open, usize::MAX).expect("there is no limit");
        let read = relay.read(now, policy);
        let call = Box::new(move |view: Result<View<'_>, ReadError>| {
            let seen = view.and_then(|view| view.run(|view| look(view.state().get())));
            reply.send(
                seen.map(|seen| seen.unwrap_or_else(|panic| std::panic::resume_unwind(panic))),
            );
        });
        self.dispatcher.give(relay, now, Task::Read(read, call));
        result
    }

    /// Stops the node, which [`ended`](Self::ended) reports.
    pub fn stop(relay: &mut Relay, now: Instant) {
        relay.stop(now);
    }

    /// Applies a delivery.
    pub fn deliver(&mut self, relay: &mut Relay, now: Instant, delivery: Delivery) {
        self.dispatcher.deliver_to(relay, now, delivery);
    }

    /// Handles an event.
    pub fn event(&mut self, event: Event) {
        self.dispatcher.event(event);
    }

    /// Returns the last applied entry and the state.
    #[must_use]
    pub fn state(&self) -> (Index, &S::State) {
        let (applied, state) = self.dispatcher.state().expect("the state is not on another thread");
        (applied, state.get())
    }

    /// Returns why the node must end, once.
    pub fn ended(&mut self) -> Option<Result<(), StopError>> {
        self.end.try_recv().ok().flatten()
    }
}

impl<S: Machine> fmt::Debug for Application<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Application").field("applied", &self.state().0).finish_non_exhaustive()
    }
}

impl<S: StateMachine> Default for Application<S> {
    fn default() -> Self {
        Self::around(in_memory::<S>())
    }
}

/// Reads arbitrary bytes as an entry, as a snapshot and as a message. What can be read is written,
/// and read again. Returns how many of the three could be read. Also tries the calls of clients,
/// their replies, backups, and copies of states on disk.
///
/// # Panics
///
/// If something is read differently the second time.
#[must_use]
pub fn read_back<S: StateMachine>(bytes: &Bytes) -> usize {
    let mut readable = 0;
    if let Ok(entry) = Entry::decode(&mut bytes.clone()) {
        assert_eq!(Entry::decode(&mut encoded(&entry)), Ok(entry));
        // The state may not know the command.
        _ = Replicated::in_memory(S::default()).apply(
            Index(1),
            bytes.clone(),
            &mut Followers::new(),
        );
        readable += 1;
    }
    if let Ok(state) = Replicated::decode::<S>(bytes.clone()) {
        let written = state.encode_in_any_form::<S>().expect("the state was read");
        let again = Replicated::decode::<S>(written.clone()).expect("it was just written");
        assert_eq!(again.encode_in_any_form::<S>().expect("the state was read"), written);
        readable += 1;
    }
    _ = Credentials::decode(&mut bytes.clone());
    _ = DirectoryNumbers::from_file(bytes);
    crate::engine::state::disk::read_back(bytes);
    _ = verify_backup(&bytes[..]);
    if let Ok(call) = calls::Call::decode(&mut bytes.clone()) {
        if let calls::Operation::Write { batch, .. } = &call.operation {
            _ = crate::engine::node::remote::admit(
                erased::machine::<S>(),
                batch,
                NodeId(1),
                usize::MAX,
            );
        }
        assert_eq!(calls::Call::decode(&mut encoded(&call)), Ok(call));
    }
    if let Ok(reply) = calls::Reply::decode(&mut bytes.clone()) {
        assert_eq!(calls::Reply::decode(&mut encoded(&reply)), Ok(reply));
    }
    if let Ok(message) = Message::decode(&mut bytes.clone()) {
        assert_eq!(Message::decode(&mut encoded(&message)), Ok(message));
        readable += 1;
    }
    readable
}

fn encoded(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}
