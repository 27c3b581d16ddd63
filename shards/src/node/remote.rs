//! Serves remote clients. They use the protocol of `Node`, with these contents:
//!
//! ```text
//! command   u8 0xc1 | u8 0xc1 | key | command of the user       answer   from `encode_result`
//! query     key | read                                          answer   that of the user
//! ```
//!
//! No command of a `Node` begins like that, so each kind of node refuses the client of the other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::Shared;
use quorate::internal::{ADMIN_QUERY, Ranges, Ticket, max_command_bytes};
use quorate::{ClientError, NodeId, Status, StopError};
use quorate_core::{Instant, Timer as _};

use super::{Checked, Node, Receiver};
use crate::catalog::Listing;
use crate::client::{COMMAND_PREFIX, QUERY_NAME};
use crate::form::Form;
use crate::layout::KEY_BYTES_MAX;
use crate::request::{Extent, Read};

#[derive(Clone)]
pub(crate) struct Remote(pub(crate) Arc<Node>);

/// The writes that had not ended at their last reply, by sender and number, with the time of the
/// first reply. A range without a leader must not delay the other writes of a batch.
pub(super) type SlowWrites = BTreeMap<(u128, u64), (Shared<Receiver>, Instant)>;

impl Remote {
    fn unpack(&self, command: &Bytes) -> Result<Checked, ClientError> {
        let rest = command.strip_prefix(COMMAND_PREFIX).ok_or_else(other_client)?;
        let (key, command): (Bytes, Bytes) =
            Form::from_bytes(command.slice_ref(rest)).map_err(|_| other_client())?;
        self.0.check(&key, command)
    }

    /// An empty node refuses at once, so that the client tries another one.
    async fn check_joined(&self) -> Result<(), ClientError> {
        let is_empty = self.0.inspect(|relay| relay.catalog.ranges.is_empty()).await?;
        if is_empty { Err(ClientError::NoLeader) } else { Ok(()) }
    }

    /// Returns the outcomes of `writes`, and those of the new ones among them.
    fn begin(&self, writes: &[(Ticket, Bytes)]) -> Result<[Vec<Shared<Receiver>>; 2], ClientError> {
        let slow = self.0.slow_writes.lock();
        let known =
            Vec::from_iter(writes.iter().map(|(it, _)| slow.get(&(it.sender, it.number)).cloned()));
        drop(slow);
        let mut new = Vec::new();
        for ((ticket, command), _) in writes.iter().zip(&known).filter(|(_, known)| known.is_none())
        {
            new.push(Checked { ticket: Some(*ticket), ..self.unpack(command)? });
        }
        let new = Vec::from_iter(self.0.begin_writes(new)?.into_iter().map(Receiver::shared));
        let mut begun = new.iter().cloned();
        let all = known
            .into_iter()
            .filter_map(|known| known.map(|(outcome, _)| outcome).or_else(|| begun.next()));
        Ok([all.collect(), new])
    }
}

impl Ranges for Remote {
    fn admit(&self, command: &Bytes) -> Result<(), ClientError> {
        (self.0.admit)(&self.unpack(command)?.command, self.0.setup.config.node)
    }

    async fn stamp(&self) -> Result<(u64, usize), ClientError> {
        let bytes = max_command_bytes(&self.0.setup.config) + KEY_BYTES_MAX + 16;
        Ok((self.0.inspect(|relay| relay.time()).await?, bytes))
    }

    async fn write(
        &self,
        writes: Vec<(Ticket, Bytes)>,
    ) -> Result<(u64, Vec<Option<Result<Bytes, ClientError>>>), ClientError> {
        let config = &self.0.setup.config;
        // A node that is cut off refuses, so that the client tries another one.
        let stamp = self
            .0
            .inspect(|relay| relay.knows_leader().then(|| relay.time()))
            .await?
            .ok_or(ClientError::NoLeader)?;
        let [all, new] = self.begin(&writes)?;
        let awaited = if new.is_empty() { all.clone() } else { new };
        let wait = async {
            for outcome in awaited {
                _ = outcome.await;
            }
        };
        _ = config.runtime().within(config.heartbeat_interval, wait).await;

        let now = config.runtime().now();
        let mut slow = self.0.slow_writes.lock();
        if slow.len() > config.max_requests {
            slow.retain(|_, (_, since)| now < *since + config.request_timeout);
        }
        let mut results = Vec::new();
        let mut is_stuck = true;
        for ((Ticket { sender, number, .. }, _), outcome) in writes.into_iter().zip(all) {
            let result = outcome.clone().now_or_never();
            if result.is_some() {
                slow.remove(&(sender, number));
                is_stuck = false;
            } else {
                let (_, since) = slow.entry((sender, number)).or_insert((outcome, now));
                is_stuck &= *since + config.election_timeout.end <= now;
            }
            // The client repeats a write that this node has not sent, or has lost by stopping.
            results
                .push(result.and_then(Result::ok).filter(|it| *it != Err(ClientError::NoLeader)));
        }
        // After this error, the client repeats at another node, which may reach the leaders.
        if is_stuck { Err(ClientError::Unknown) } else { Ok((stamp, results)) }
    }

    async fn read(
        &self,
        name: String,
        query: Bytes,
        patience: Duration,
    ) -> Result<Bytes, ClientError> {
        if name == ADMIN_QUERY {
            let request = Form::from_bytes(query).map_err(|error| ClientError::Refused {
                reason: format!("the node cannot read the request, and may be older: {error}"),
            })?;
            self.check_joined().await?;
            return self.0.administer(request).await;
        }

        let decoded = Form::from_bytes(query).ok().filter(|_| name == QUERY_NAME);
        let (key, read): (Bytes, Read) = decoded.ok_or_else(other_client)?;
        self.check_joined().await?;
        if read.extent != Extent::Ranges {
            return self.0.read(&key, read, patience).await;
        }
        let catalog = self.0.inspect(|relay| relay.catalog.clone()).await?;
        let page = Vec::from_iter(catalog.ranges_from(&key).take(PAGE_RANGES).map(Listing::info));
        // The catalog of this node is older than that which has answered for the last page.
        if page.first().is_none_or(|range| range.keys.start != key) {
            return Err(ClientError::Full);
        }
        Ok(page.to_bytes())
    }

    async fn change(&self, node: NodeId, address: Option<String>) -> Result<(), ClientError> {
        self.check_joined().await?;
        match address {
            Some(address) => self.0.add(node, address).await,
            None => self.0.remove(node).await,
        }
    }

    async fn status(&self) -> Option<Status> {
        let call =
            self.0.handle.with(|relay, dispatcher, _| (relay.status(), dispatcher.bad_frames));
        let (mut status, bad_frames) = call.ok()?.await.ok()?;
        status.bad_frames += bad_frames;
        status.syncs = self.0.log.stats().syncs;
        status.torn_bytes = self.0.torn_bytes;
        Some(status)
    }

    async fn readiness(&self) -> Option<Result<(), &'static str>> {
        self.0.inspect(|relay| relay.readiness()).await.ok()
    }

    fn note_cluster(&self) {
        // An error means that the node has ended.
        _ = self.0.handle.with(|relay, _, _| relay.note_cluster());
    }

    fn handle_release(&self) {
        _ = self.0.handle.with(|relay, _, now| relay.handle_release(now));
    }

    fn begin_stop(&self) {
        self.0.stop();
    }

    fn fail(&self, error: StopError) {
        _ = self.0.handle.with(|_, dispatcher, _| dispatcher.stop(Err(error)));
    }

    fn open_requests(&self) -> usize {
        self.0.open.load(Ordering::Relaxed)
    }
}

fn other_client() -> ClientError {
    ClientError::Refused {
        reason: "this node is sharded: use the client of `quorate-shards`".to_owned(),
    }
}

/// So many ranges with the longest bounds fit a reply.
const PAGE_RANGES: usize = 512;
