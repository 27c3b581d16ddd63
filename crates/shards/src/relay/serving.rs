//! Proposes writes and confirms reads, for any node.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::{ReadId, ReadPolicy};
use quorate_core::Wire;

use super::Relay;
use crate::command::{Command, Write};
use crate::message::Note;
use crate::request::{Extent, Outcome, Read, Request, Requester};
use crate::state::Work;

#[derive(Debug, Default)]
pub(super) struct Serving {
    /// The writes of the next entry of each replica.
    pub(super) batches: BTreeMap<u32, Batch>,
    pub(super) reads: BTreeMap<(u32, ReadId), OpenRead>,
}

/// A read whose replica confirms that its state is recent.
#[derive(Debug)]
pub(super) struct OpenRead {
    requester: Requester,
    key: Bytes,
    read: Read,
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    writes: Vec<Write>,
    bytes: usize,
}

impl Relay {
    pub(super) fn serve(&mut self, requester: Requester, key: Bytes, request: Request) {
        if !self.recovery.is_serving() {
            return self.respond(requester, Outcome::Again);
        }

        let number = match request {
            Request::Read { read: Read { extent: Extent::Catalog, .. } } => {
                Some(self.catalog_number())
            }
            Request::Read { read: Read { extent: Extent::StaleKey { .. }, .. } } => {
                self.replica_for(&key)
            }
            _ => self.replica_for(&key).filter(|number| self.leading.contains(number)),
        };
        let Some(number) = number.filter(|_| !self.is_overloaded()) else {
            return self.respond(requester, Outcome::Again);
        };

        self.observe_load(number, &key);
        match request {
            Request::Read { read } => self.begin_read(number, requester, key, read),
            Request::Absorb { piece } => self.propose_merge_piece(number, requester, piece),
            Request::Write { ticket, command } => {
                let batch = self.serving.batches.entry(number).or_default();
                batch.bytes += WRITE_BYTES + key.len() + command.len();
                batch.writes.push(Write { requester, ticket, key, command });
                if batch.bytes >= super::FRAME_BYTES
                    && let Some(batch) = self.serving.batches.remove(&number)
                {
                    self.propose_batch(number, batch);
                }
            }
        }
    }

    pub(super) fn propose_batch(&mut self, number: u32, batch: Batch) {
        let now = self.now;
        // A client may have its stamp from a node that is ahead. No correct stamp is far ahead.
        let stamps = batch.writes.iter().map(|write| write.ticket.stamp);
        let latest = self.time().saturating_add(self.setup.limits.memory_millis / 2);
        let time =
            stamps.filter(|stamp| *stamp <= latest).fold(self.time(), u64::max).saturating_add(1);

        let command = Command::Writes { time, writes: batch.writes };
        let mut data = BytesMut::with_capacity(batch.bytes);
        command.encode(&mut data);
        let id = self.raft_mut(number).and_then(|raft| raft.propose(now, data.freeze()).ok());

        if id.is_none()
            && let Command::Writes { writes, .. } = command
        {
            for write in writes {
                self.respond(write.requester, Outcome::Again);
            }
        }
    }

    pub(super) fn end_read(&mut self, number: u32, id: ReadId, is_confirmed: bool) {
        let Some(OpenRead { requester, key, read }) = self.serving.reads.remove(&(number, id))
        else {
            return;
        };
        if is_confirmed {
            #[cfg(feature = "transactions")]
            if let Some(outcome) = self.refuse_row_read(number, &read) {
                return self.respond(requester, outcome);
            }
            self.queue_work(Work::Read { number, requester, key, read });
        } else {
            self.respond(requester, Outcome::Again);
        }
    }

    /// Returns whether the log or the state is too far behind for further requests.
    pub(super) fn is_overloaded(&self) -> bool {
        self.groups.is_busy()
            || self.work_bytes > 2 * self.setup.limits.work_bytes
            || self.is_state_blocked()
    }

    pub(super) fn respond(&mut self, requester: Requester, outcome: Outcome) {
        self.send(requester.node, Note::Response { id: requester.id, outcome });
    }

    fn begin_read(&mut self, number: u32, requester: Requester, key: Bytes, read: Read) {
        let now = self.now;
        let policy = match read.extent {
            Extent::StaleKey { max_age_micros } => ReadPolicy::Stale {
                max_age: Duration::from_micros(max_age_micros),
                max_lag: u64::MAX,
            },
            _ => ReadPolicy::Lease,
        };

        // The state of a sleeping replica is old, so its stale read becomes a linearizable one.
        let id = self.raft_mut(number).and_then(|raft| {
            raft.read(now, policy).or_else(|_| raft.read(now, ReadPolicy::Lease)).ok()
        });
        match id {
            Some(id) => {
                self.serving.reads.insert((number, id), OpenRead { requester, key, read });
            }
            None => self.respond(requester, Outcome::Again),
        }
    }
}

/// The size of a write without its key and its command, at most.
const WRITE_BYTES: usize = 80;
