//! The application of a node: its state, its snapshots, and the callers that wait.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use futures::channel::oneshot;
use quorate_core::{Instant, NodeId, Wire};
use quorate_transport::{Application, CommandError};

use super::{NodeConfig, StopError, WriteError};
use crate::raft::{Delivery, Event, Raft, ReadError, ReadId, ReadPolicy, Role, SnapshotError};
use crate::{Entry, Index, LogId, Payload};

/// The state `S` of a node, as of the entry `applied`. Its commands are `C`, and its answers `A`.
pub(super) struct Machine<S, C, A> {
    id: NodeId,
    state: S,
    apply: fn(&mut S, C) -> A,
    applied: Index,
    /// The callers of the entries that this node has proposed in its current term.
    writers: BTreeMap<LogId, WriteReply<A>>,
    max_writers: usize,
    readers: BTreeMap<ReadId, ReadCallback<S>>,
    waiting_for_leader: Vec<oneshot::Sender<NodeId>>,
    /// The chunks so far of a snapshot that is being delivered.
    incoming: BytesMut,
    /// The rest of the snapshot that this node is writing.
    outgoing: Option<Bytes>,
    chunk_bytes: usize,
    /// A call of `continue_snapshot` writes chunks until it has exceeded this size.
    step_bytes: usize,
    /// `None` once the node has failed. It then applies no entries and answers no reads.
    failure_sender: Option<oneshot::Sender<StopError>>,
    pub(super) foreign_frames: u64,
}

/// Sends the answer of a write. If the sender is dropped, the write fails with `Unknown`.
type WriteReply<A> = oneshot::Sender<A>;

type ReadCallback<S> = Box<dyn FnOnce(Result<&S, ReadError>) + Send>;

impl<S: Default + Wire, C: Wire, A> Machine<S, C, A> {
    /// Also returns the receiver of the error that stops the node.
    pub(super) fn new(
        config: &NodeConfig,
        apply: fn(&mut S, C) -> A,
    ) -> (Self, oneshot::Receiver<StopError>) {
        let (failure, failed) = oneshot::channel();
        let machine = Self {
            id: config.raft.id,
            state: S::default(),
            apply,
            applied: Index::ZERO,
            writers: BTreeMap::new(),
            max_writers: config.max_writes,
            readers: BTreeMap::new(),
            waiting_for_leader: Vec::new(),
            incoming: BytesMut::new(),
            outgoing: None,
            chunk_bytes: config.raft.snapshot_chunk_bytes,
            step_bytes: config.raft.max_unpersisted_bytes / STEPS_PER_BACKLOG,
            failure_sender: Some(failure),
            foreign_frames: 0,
        };
        (machine, failed)
    }

    pub(super) fn propose(
        &mut self,
        raft: &mut Raft,
        now: Instant,
        command: Bytes,
        reply: WriteReply<A>,
    ) -> Result<(), WriteError> {
        if self.writers.len() >= self.max_writers {
            return Err(CommandError::Full { limit: self.max_writers }.into());
        }
        let id = raft.propose(now, command)?;
        self.writers.insert(id, reply);
        Ok(())
    }

    pub(super) fn read(
        &mut self,
        raft: &mut Raft,
        now: Instant,
        reader: ReadCallback<S>,
    ) -> Result<(), ReadError> {
        // A witness has no state. A node that is not a member may have been one, or may become one.
        let members = raft.membership();
        if !members.contains(self.id) || members.witnesses.contains(&self.id) {
            return Err(ReadError::NotLeader { leader: raft.status().leader });
        }
        // `Lease` falls back to a quorum read unless `lease_reads` is set.
        let id = raft.read(now, ReadPolicy::Lease)?;
        self.readers.insert(id, reader);
        Ok(())
    }

    pub(super) fn wait_for_leader(&mut self, raft: &Raft) -> oneshot::Receiver<NodeId> {
        let (sender, receiver) = oneshot::channel();
        match raft.status().leader {
            Some(leader) => _ = sender.send(leader),
            None => {
                self.waiting_for_leader.retain(|caller| !caller.is_canceled());
                self.waiting_for_leader.push(sender);
            }
        }
        receiver
    }

    /// Passes the next chunks of an unfinished snapshot to the core.
    pub(super) fn continue_snapshot(&mut self, raft: &mut Raft, now: Instant) {
        let mut written = 0;
        while written <= self.step_bytes
            && let Some(rest) = self.outgoing.take()
        {
            let length = rest.len().min(self.chunk_bytes);
            let is_last = length == rest.len();
            match raft.write_snapshot(now, rest.slice(..length), is_last) {
                Ok(()) if is_last => {}
                Ok(()) => self.outgoing = Some(rest.slice(length..)),
                // The disk is behind. The next step repeats this chunk.
                Err(SnapshotError::Full { .. }) => {
                    self.outgoing = Some(rest);
                    return;
                }
                // The snapshot of a leader has replaced this one.
                Err(_) => {}
            }
            written += length;
        }
    }

    fn begin_snapshot(&mut self, raft: &mut Raft, now: Instant) -> Result<(), StopError> {
        if raft.begin_snapshot(self.applied).is_err() {
            // Either a newer snapshot makes this one needless, or `SnapshotDue` comes again.
            return Ok(());
        }

        // Check that the snapshot round-trips, because it replaces the commands in the log.
        let snapshot = self.state.to_bytes();
        S::from_bytes(snapshot.clone()).map_err(StopError::NoRoundTrip)?;
        self.outgoing = Some(snapshot);
        self.continue_snapshot(raft, now);
        Ok(())
    }

    fn handle_delivery(&mut self, delivery: Delivery) -> Result<(), StopError> {
        match delivery {
            Delivery::Committed(entries) => {
                for entry in entries {
                    self.apply_entry(entry)?;
                }
            }
            Delivery::Snapshot { meta, offset, data, last } => {
                if offset == 0 {
                    self.incoming.clear();
                }
                self.incoming.extend_from_slice(&data);
                if last {
                    self.restore(meta.last.index)?;
                }
            }
            Delivery::Read { read, outcome } => {
                // `RaftNode::with` can begin a read that has no reader.
                if let Some(reader) = self.readers.remove(&read) {
                    reader(outcome.map(|_| &self.state));
                }
            }
            // `RaftNode::leader` shows the result of a transfer.
            Delivery::Transferred { .. } => {}
        }
        Ok(())
    }

    fn apply_entry(&mut self, entry: Entry) -> Result<(), StopError> {
        let id = entry.id();
        if let Payload::Data(data) = entry.payload {
            let unreadable = |source| StopError::Unreadable { index: id.index, source };
            let command = C::from_bytes(data).map_err(unreadable)?;
            let answer = (self.apply)(&mut self.state, command);
            if let Some(writer) = self.writers.remove(&id) {
                _ = writer.send(answer);
            }
        }
        self.applied = id.index;
        Ok(())
    }

    /// Replaces the state by the delivered snapshot, whose last entry is `index`.
    fn restore(&mut self, index: Index) -> Result<(), StopError> {
        let snapshot = std::mem::take(&mut self.incoming).freeze();
        self.state = match S::from_bytes(snapshot.clone()) {
            Ok(state) => state,
            // A witness receives empty snapshots, also before it has learned that it is one.
            Err(_) if snapshot.is_empty() => S::default(),
            Err(source) => return Err(StopError::Unreadable { index, source }),
        };
        self.applied = index;
        Ok(())
    }

    const fn is_running(&self) -> bool {
        self.failure_sender.is_some()
    }

    fn stop_if_failed(&mut self, outcome: Result<(), StopError>) {
        if let Err(error) = outcome
            && let Some(failure) = self.failure_sender.take()
        {
            _ = failure.send(error);
        }
    }
}

impl<S: Default + Send + Wire, C: Wire, A: Send> Application<Raft> for Machine<S, C, A> {
    fn deliver(&mut self, delivery: Delivery) {
        if self.is_running() {
            let outcome = self.handle_delivery(delivery);
            self.stop_if_failed(outcome);
        }
    }

    fn undecodable(&mut self, _: NodeId) {
        self.foreign_frames += 1;
    }

    fn event_to(&mut self, raft: &mut Raft, now: Instant, event: Event) {
        match event {
            Event::SnapshotDue { .. } if self.is_running() => {
                let outcome = self.begin_snapshot(raft, now);
                self.stop_if_failed(outcome);
            }
            Event::Forked { entry, leader } => {
                self.stop_if_failed(Err(StopError::Forked { entry, leader }));
            }
            // Fail waiting writes with `Unknown`: a deposed leader may never learn their outcome.
            Event::RoleChanged { .. } if raft.status().role != Role::Leader => self.writers.clear(),
            Event::LeaderChanged { leader: Some(leader), .. } => {
                for caller in self.waiting_for_leader.drain(..) {
                    _ = caller.send(leader);
                }
            }
            // The other events are for monitoring.
            _ => {}
        }
    }
}

/// A step of a snapshot takes an eighth of `max_unpersisted_bytes`, and leaves the rest to entries.
const STEPS_PER_BACKLOG: usize = 8;
