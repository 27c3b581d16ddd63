//! The application of a node: its state, its snapshots, and the callers that wait.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use futures::channel::oneshot;
use quorate_core::{Instant, NodeId, Wire};
use quorate_transport::{Application, CommandError};

use super::{NodeConfig, StopError, WriteError};
use crate::raft::{Delivery, Event, Raft, ReadError, ReadId, ReadPolicy, Role, SnapshotError};
use crate::{Entry, Index, LogId, Payload};

/// The state `S` of a node, as of the entry `applied`.
pub(super) struct Machine<S, C, A> {
    id: NodeId,
    state: S,
    apply: fn(&mut S, C) -> A,
    applied: Index,
    /// The callers of the entries that this node has proposed in its current term.
    writers: BTreeMap<LogId, Writer<A>>,
    max_writers: usize,
    readers: BTreeMap<ReadId, Reader<S>>,
    waiting_for_leader: Vec<oneshot::Sender<NodeId>>,
    /// The chunks so far of a snapshot that is being delivered.
    incoming: BytesMut,
    /// The rest of the snapshot that this node is writing.
    outgoing: Option<Bytes>,
    chunk_bytes: usize,
    /// The bytes of a snapshot that one step writes.
    step_bytes: usize,
    /// `None` once the node has failed. It then applies no entries and answers no reads.
    failure_sender: Option<oneshot::Sender<StopError>>,
    pub(super) foreign_frames: u64,
}

/// Dropping it tells the caller that the outcome is unknown.
type Writer<A> = oneshot::Sender<A>;

type Reader<S> = Box<dyn FnOnce(Result<&S, ReadError>) + Send>;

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
            step_bytes: config.raft.max_unpersisted_bytes / 8,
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
        writer: Writer<A>,
    ) -> Result<(), WriteError> {
        if self.writers.len() >= self.max_writers {
            return Err(CommandError::Full { limit: self.max_writers }.into());
        }
        self.writers.insert(raft.propose(now, command)?, writer);
        Ok(())
    }

    pub(super) fn read(
        &mut self,
        raft: &mut Raft,
        now: Instant,
        reader: Reader<S>,
    ) -> Result<(), ReadError> {
        if self.is_witness(raft) {
            return Err(ReadError::NotLeader { leader: raft.status().leader });
        }
        // `Lease` falls back to a quorum read unless `lease_reads` is set.
        self.readers.insert(raft.read(now, ReadPolicy::Lease)?, reader);
        Ok(())
    }

    pub(super) fn wait_for_leader(&mut self, raft: &Raft) -> oneshot::Receiver<NodeId> {
        let (caller, known) = oneshot::channel();
        match raft.status().leader {
            Some(leader) => _ = caller.send(leader),
            None => {
                self.waiting_for_leader.retain(|caller| !caller.is_canceled());
                self.waiting_for_leader.push(caller);
            }
        }
        known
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

        // The snapshot replaces the commands, so an unreadable one would lose the state.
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
        let unreadable = |source| StopError::Unreadable { index, source };
        self.state = S::from_bytes(snapshot).map_err(unreadable)?;
        self.applied = index;
        Ok(())
    }

    const fn is_running(&self) -> bool {
        self.failure_sender.is_some()
    }

    fn is_witness(&self, raft: &Raft) -> bool {
        raft.membership().witnesses.contains(&self.id)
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

    fn deliver_to(&mut self, raft: &mut Raft, _: Instant, delivery: Delivery) {
        // A witness receives empty entries and snapshots, so it has no state.
        if matches!(delivery, Delivery::Read { .. }) || !self.is_witness(raft) {
            self.deliver(delivery);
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
            // A deposed leader may be cut off for long, so its callers do not wait for the outcome.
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
