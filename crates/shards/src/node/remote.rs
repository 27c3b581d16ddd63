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
use futures::future::{BoxFuture, Shared};
use quorate::internal::{ADMIN_QUERY, BackupContent, Ranges, Ticket};
use quorate::{ClientError, NodeId, Status, StopError};
use quorate_core::{Instant, Timer as _, Wire};

use super::{Checked, Node, Receiver};
use crate::catalog::Listing;
use crate::client::{COMMAND_PREFIX, QUERY_NAME};
use crate::form::List;
use crate::relay::Relay;
use crate::request::{Extent, Read};
#[cfg(feature = "transactions")]
use crate::transactions::protocol::RangeCommand;

#[derive(Clone)]
pub(crate) struct Remote(pub(crate) Arc<Node>);

/// The writes that had not ended at their last reply, by sender and number. A range without a
/// leader must not delay the other writes of a batch.
pub(super) type SlowWrites = BTreeMap<(u128, u64), SlowWrite>;

pub(super) struct SlowWrite {
    outcome: Shared<Receiver>,
    first_reply_at: Instant,
}

/// The outcomes of a batch.
struct Outcomes {
    /// In the order of the batch.
    all: Vec<Shared<Receiver>>,
    /// The outcomes of the writes that this call has begun.
    new: Vec<Shared<Receiver>>,
}

impl Remote {
    fn unpack(&self, command: &Bytes) -> Result<Checked, ClientError> {
        let rest = command.strip_prefix(COMMAND_PREFIX).ok_or_else(other_client)?;
        let (key, command): (Bytes, Bytes) =
            Wire::from_bytes(command.slice_ref(rest)).map_err(|_| other_client())?;
        self.0.check(&key, command)
    }

    /// An empty node refuses at once, so that the client tries another one.
    async fn check_joined(&self) -> Result<(), ClientError> {
        let is_empty = self.0.inspect(|relay| relay.catalog.ranges.is_empty()).await?;
        if is_empty { Err(ClientError::NoLeader) } else { Ok(()) }
    }

    /// Begins those of `writes` that are not running here already.
    fn begin(&self, writes: &[(Ticket, Bytes)]) -> Result<Outcomes, ClientError> {
        let mut running = Vec::new();
        let mut unseen = Vec::new();
        let slow = self.0.slow_writes.lock();
        for (ticket, command) in writes {
            let outcome = slow.get(&(ticket.sender, ticket.number)).map(|it| it.outcome.clone());
            if outcome.is_none() {
                unseen.push(Checked { ticket: Some(*ticket), ..self.unpack(command)? });
            }
            running.push(outcome);
        }
        drop(slow);

        let new = Vec::from_iter(self.0.begin_writes(unseen)?.into_iter().map(Receiver::shared));
        let mut begun = new.iter().cloned();
        let all =
            running.into_iter().filter_map(|outcome| outcome.or_else(|| begun.next())).collect();
        Ok(Outcomes { all, new })
    }

    /// Returns a stamp, unless this node is cut off or a member cannot read one of `writes`.
    async fn vet(&self, writes: &[(Ticket, Bytes)]) -> Result<u64, ClientError> {
        let look =
            |relay: &mut Relay| relay.knows_leader().then(|| (relay.time(), relay.needs_trials()));
        // After this error, the client tries another node.
        let (stamp, needs_trials) = self.0.inspect(look).await?.ok_or(ClientError::NoLeader)?;

        // A refusal concerns the whole batch, so it must come before any of its writes begins.
        if needs_trials {
            let commands = writes.iter().map(|(_, command)| self.unpack(command));
            self.0.try_commands(commands.collect::<Result<_, ClientError>>()?).await?;
        }
        Ok(stamp)
    }

    /// Returns a page of the catalog. After a merge, `key` may lie inside its first range, which
    /// is then cut, so that the pages do not overlap.
    async fn ranges_at(&self, key: Bytes) -> Result<Bytes, ClientError> {
        let catalog = self.0.inspect(|relay| relay.catalog.clone()).await?;
        let mut page = Vec::from_iter(catalog.ranges_at(&key).take(PAGE_RANGES).map(Listing::info));
        if let Some(first) = page.first_mut() {
            first.keys.start = key;
        }
        Ok(List(page).to_bytes())
    }
}

impl Ranges for Remote {
    fn admit(&self, command: &Bytes) -> Result<(), ClientError> {
        let command = self.unpack(command)?.command;
        #[cfg(feature = "transactions")]
        if self.0.setup.layout.has_transactions && RangeCommand::is_valid(&command) {
            return Ok(());
        }
        (self.0.admit)(&command, self.0.setup.config.node)
    }

    async fn stamp(&self) -> Result<(u64, usize), ClientError> {
        let bytes = self.0.setup.config.max_command_bytes;
        Ok((self.0.inspect(|relay| relay.time()).await?, bytes))
    }

    async fn write(
        &self,
        writes: Vec<(Ticket, Bytes)>,
    ) -> Result<(u64, Vec<Option<Result<Bytes, ClientError>>>), ClientError> {
        let config = &self.0.setup.config;
        let stamp = self.vet(&writes).await?;

        let Outcomes { all, new } = self.begin(&writes)?;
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
            slow.retain(|_, write| now < write.first_reply_at + config.request_timeout);
        }

        let mut results = Vec::new();
        let mut is_stuck = true;
        for ((Ticket { sender, number, .. }, _), outcome) in writes.into_iter().zip(all) {
            let result = outcome.clone().now_or_never();
            if result.is_some() {
                slow.remove(&(sender, number));
                is_stuck = false;
            } else {
                let write = SlowWrite { outcome, first_reply_at: now };
                let since = slow.entry((sender, number)).or_insert(write).first_reply_at;
                is_stuck &= now >= since + config.election_timeout.end;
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
            let request = Wire::from_bytes(query).map_err(|error| ClientError::Refused {
                reason: format!("the node cannot read the request, and may be older: {error}"),
            })?;
            self.check_joined().await?;
            return self.0.administer(request).await;
        }

        let decoded = Wire::from_bytes(query).ok().filter(|_| name == QUERY_NAME);
        let (key, read): (Bytes, Read) = decoded.ok_or_else(other_client)?;
        self.check_joined().await?;
        match read.extent {
            Extent::Ranges => self.ranges_at(key).await,
            Extent::Statuses => {
                self.0
                    .inspect(move |relay| List(relay.range_statuses(&key, PAGE_RANGES)).to_bytes())
                    .await
            }
            _ => self.0.read(&key, read, patience).await,
        }
    }

    fn check_removal(&self, node: NodeId) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(self.0.check_removal(node))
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

    fn backup(&self) -> BoxFuture<'_, Result<BackupContent, ClientError>> {
        Box::pin(crate::backup::begin(Arc::clone(&self.0)))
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
