//! A node with a host. Its partitions are lists of values, to which clients append.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_core::{Instant, NodeId, Output, OutputOf, Outputs, Protocol as _, WriteId};
use quorate_partitioning::mover::{Order, Task};
use quorate_partitioning::{PartitionHost, PartitionId};
use quorate_sim::OpId;

use super::{Member, Notice, Packet, Stored, WriteResult};

#[derive(Clone, Debug)]
pub(crate) struct HostNode {
    pub(crate) host: PartitionHost,
    shards: BTreeMap<PartitionId, Shard>,
    outputs: Outputs<OutputOf<Member>>,
    writes: VecDeque<(WriteId, Written)>,
    /// Whether a write is acknowledged only after the target of a move has confirmed it. Leases
    /// require this.
    is_synchronous: bool,
    fetch_at: Instant,
}

/// The action that follows when a write is durable.
#[derive(Clone, Copy, Debug)]
enum Written {
    Host(WriteId),
    Value { partition: PartitionId, life: u32 },
    Follower { partition: PartitionId, epoch: u64 },
}

#[derive(Clone, Debug, Default)]
struct Shard {
    values: Vec<u64>,
    /// The number of durable values.
    durable: usize,
    /// Increases when the list is cleared.
    life: u32,
    /// The operations that are not acknowledged yet, each with the index of its value.
    waiting: VecDeque<(usize, OpId)>,
    copy: Option<Copying>,
    /// The epoch that the values were copied for.
    copied_for: u64,
    /// The epoch in which no more writes are taken.
    stopped: Option<u64>,
    follower: Option<Follower>,
}

#[derive(Clone, Copy, Debug)]
struct Copying {
    epoch: u64,
    source: NodeId,
    finish: Option<Option<u64>>,
    /// The number of values at the source when it began to wait for confirmations of this copy.
    joins_at: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Follower {
    node: NodeId,
    epoch: u64,
    is_durable: bool,
    confirmed: usize,
}

impl HostNode {
    pub(crate) fn new(
        host: PartitionHost,
        stored: Vec<Stored>,
        is_synchronous: bool,
        now: Instant,
    ) -> Self {
        let mut shards: BTreeMap<PartitionId, Shard> = BTreeMap::new();
        for stored in stored {
            match stored {
                Stored::Value { partition, value } => {
                    let shard = shards.entry(partition).or_default();
                    shard.values.push(value);
                    shard.durable += 1;
                }
                Stored::Cleared { partition, epoch } => {
                    shards.insert(partition, Shard { copied_for: epoch, ..Shard::default() });
                }
                Stored::Follower { partition, node, epoch } => {
                    let follower = Follower { node, epoch, is_durable: true, confirmed: 0 };
                    shards.entry(partition).or_default().follower = Some(follower);
                }
                Stored::Host(_) | Stored::Mover(_) => {}
            }
        }
        let outputs = Outputs::default();
        let writes = VecDeque::new();
        let mut host_node = Self { host, shards, outputs, writes, is_synchronous, fetch_at: now };
        host_node.settle(now);
        host_node
    }

    /// Returns the durable values.
    pub(crate) fn values(&self, partition: PartitionId) -> &[u64] {
        self.shards.get(&partition).map_or(&[], |shard| &shard.values[..shard.durable])
    }

    /// Appends a value, if the host allows it. Returns whether it did.
    pub(crate) fn append(&mut self, now: Instant, partition: PartitionId, id: OpId) -> bool {
        let Ok(epoch) = self.host.epoch(now, partition) else { return false };
        let value = id.unique();
        let shard = self.shards.entry(partition).or_default();
        shard.waiting.push_back((shard.values.len(), id));
        shard.values.push(value);
        let written = Written::Value { partition, life: shard.life };
        self.persist(Stored::Value { partition, value }, written);
        self.outputs.event(Notice::Accepted { partition, epoch });
        true
    }

    /// Makes all pending writes of the host fail. Some of them may be on disk anyway.
    pub(crate) fn fail_writes(&mut self, now: Instant) {
        self.writes.retain(|(_, written)| !matches!(written, Written::Host(_)));
        self.host.writes_failed(now);
        self.settle(now);
    }

    fn persist(&mut self, stored: Stored, written: Written) {
        let write = self.outputs.persist(stored);
        self.writes.push_back((write, written));
    }

    /// Carries out the outputs of the host.
    fn settle(&mut self, now: Instant) {
        while let Some(output) = self.host.poll_output() {
            match output {
                Output::Send { to, message } => self.outputs.send(to, Packet::Move(message)),
                Output::Persist { write, record } => {
                    self.persist(Stored::Host(record), Written::Host(write));
                }
                Output::Deliver(delivery) => self.obey(now, delivery),
            }
        }
    }

    fn obey(&mut self, now: Instant, Task { partition, epoch, order }: Task) {
        let shard = self.shards.entry(partition).or_default();
        match order {
            Order::Copy { source } => {
                // With leases, the source may be lost, and this copy may be the only one with some
                // acknowledged writes. Keep it if the order is repeated.
                if !(self.is_synchronous && shard.copied_for == epoch) {
                    self.clear(partition, epoch);
                }
                let copy = Copying { epoch, source, finish: None, joins_at: None };
                self.shards.entry(partition).or_default().copy = Some(copy);
                self.fetch(partition);
            }
            Order::Finish { position } => {
                shard.copy.iter_mut().for_each(|copy| copy.finish = Some(position));
                self.progress(now, partition);
            }
            Order::Serve => {
                (shard.copy, shard.stopped) = (None, None);
                shard.follower = shard.follower.filter(|follower| epoch < follower.epoch);
                self.acknowledge(partition);
            }
            Order::Fence { .. } => {
                shard.stopped = Some(epoch);
                self.progress(now, partition);
            }
            Order::Drop { .. } => self.clear(partition, epoch),
        }
    }

    fn clear(&mut self, partition: PartitionId, epoch: u64) {
        let shard = self.shards.entry(partition).or_default();
        for (_, id) in std::mem::take(&mut shard.waiting) {
            self.outputs.deliver(WriteResult { id, partition, is_done: false });
        }
        let life = shard.life + 1;
        *shard = Shard { life, copied_for: epoch, ..Shard::default() };
        self.outputs.persist(Stored::Cleared { partition, epoch });
    }

    /// Reports to the host that the last writes are complete, or that a copy is complete.
    fn progress(&mut self, now: Instant, partition: PartitionId) {
        let Some(shard) = self.shards.get(&partition) else { return };
        let durable = shard.durable as u64;
        if let Some(epoch) = shard.stopped.filter(|_| shard.durable == shard.values.len()) {
            self.host.drained(now, partition, epoch, durable);
        }
        if let Some(copy) = shard.copy {
            let is_complete = |end: Option<u64>| end.is_none_or(|end| end <= durable);
            if copy.finish.is_some_and(is_complete) {
                self.host.reached(now, partition, copy.epoch);
            }
        }
    }

    fn acknowledge(&mut self, partition: PartitionId) {
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        let follower = shard.follower.filter(|_| self.is_synchronous);
        let end = follower.map_or(usize::MAX, |it| it.confirmed).min(shard.durable);
        let ready = shard.waiting.partition_point(|(index, _)| *index < end);
        for (_, id) in shard.waiting.drain(..ready) {
            self.outputs.deliver(WriteResult { id, partition, is_done: true });
        }
    }

    fn fetch(&mut self, partition: PartitionId) {
        let Some(shard) = self.shards.get(&partition) else { return };
        if let Some(Copying { epoch, source, .. }) = shard.copy {
            self.outputs
                .send(source, Packet::Fetch { partition, epoch, from: shard.durable as u64 });
        }
    }

    /// Sends values to a copy. Its request confirms all values before `from`.
    fn give(&mut self, to: NodeId, partition: PartitionId, epoch: u64, from: u64) {
        let Some(Task { epoch: own, order: Order::Serve | Order::Fence { .. }, .. }) =
            self.host.last(partition)
        else {
            return;
        };
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        if epoch < own || shard.follower.is_some_and(|it| epoch < it.epoch) {
            return;
        }
        let from = usize::try_from(from).expect("a list fits memory");
        if shard.follower.is_none_or(|it| it.epoch < epoch) {
            let is_durable = false;
            shard.follower = Some(Follower { node: to, epoch, is_durable, confirmed: 0 });
            let written = Written::Follower { partition, epoch };
            self.persist(Stored::Follower { partition, node: to, epoch }, written);
        }
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        let Some(follower) = shard.follower.as_mut().filter(|it| it.node == to) else { return };
        follower.confirmed = follower.confirmed.max(from);
        let values = shard.values.iter().take(shard.durable).skip(from).take(CHUNK).copied();
        let values = values.collect();
        let end = shard.durable as u64;
        let is_awaited = follower.is_durable;
        let from = from as u64;
        self.outputs.send(to, Packet::Chunk { partition, epoch, from, values, end, is_awaited });
        self.acknowledge(partition);
    }

    fn take(&mut self, now: Instant, chunk: Packet) {
        let Packet::Chunk { partition, epoch, from, values, end, is_awaited } = chunk else {
            return;
        };
        let Some(shard) = self.shards.get_mut(&partition) else { return };
        let Some(copy) = shard.copy.as_mut().filter(|copy| copy.epoch == epoch) else { return };
        if is_awaited {
            copy.joins_at.get_or_insert(end);
        }
        let joins_at = copy.joins_at;
        let durable = shard.durable as u64;
        let is_next = from == shard.values.len() as u64 && !values.is_empty();
        if is_next {
            let written = Written::Value { partition, life: shard.life };
            shard.values.extend(&values);
            for value in values {
                self.persist(Stored::Value { partition, value }, written);
            }
        }
        if !self.is_synchronous || joins_at.is_some_and(|at| at <= durable) {
            self.host.copied(now, partition, epoch, end.saturating_sub(durable));
        }
        self.progress(now, partition);
    }

    pub(crate) fn handle_message(&mut self, now: Instant, from: NodeId, message: Packet) {
        match message {
            Packet::Move(message) => self.host.handle_message(now, from, message),
            Packet::Fetch { partition, epoch, from: start } => {
                self.give(from, partition, epoch, start);
            }
            chunk @ Packet::Chunk { .. } => self.take(now, chunk),
        }
        self.settle(now);
    }

    pub(crate) fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
        let durable = self.writes.partition_point(|(it, _)| *it <= write);
        for (_, written) in self.writes.drain(..durable).collect::<Vec<_>>() {
            match written {
                Written::Host(write) => self.host.handle_persisted(now, write),
                Written::Value { partition, life } => {
                    if let Some(shard) = self.shards.get_mut(&partition)
                        && shard.life == life
                    {
                        shard.durable += 1;
                        self.acknowledge(partition);
                        self.progress(now, partition);
                    }
                }
                Written::Follower { partition, epoch } => {
                    let follower =
                        self.shards.get_mut(&partition).and_then(|it| it.follower.as_mut());
                    if let Some(follower) = follower.filter(|it| it.epoch == epoch) {
                        follower.is_durable = true;
                    }
                }
            }
        }
        self.settle(now);
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.host.handle_timeout(now);
        if self.fetch_at <= now {
            self.fetch_at = now + FETCH_EVERY;
            for partition in self.shards.keys().copied().collect::<Vec<_>>() {
                self.fetch(partition);
            }
        }
        self.settle(now);
    }

    pub(crate) fn poll_output(&mut self) -> Option<OutputOf<Member>> {
        self.outputs.poll()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let is_copying = self.shards.values().any(|shard| shard.copy.is_some());
        is_copying.then_some(self.fetch_at).into_iter().chain(self.host.poll_timeout()).min()
    }
}

/// The maximum number of values in a message.
const CHUNK: usize = 8;
const FETCH_EVERY: Duration = Duration::from_millis(10);
