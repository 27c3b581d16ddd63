//! Reads and writes the log. Compaction replaces a long log by a snapshot of the value.

use quorate_clocks::VersionVector;
use quorate_core::{NodeId, Wire, WriteId};

use super::record::Stored;
use super::{Record, Replicator};
use crate::delta::Digest;
use crate::dots::{Context, context};
use crate::encoding::bytes_of;
use crate::store::{DeltaEntries, Entry};
use crate::{Crdt, Delta, ReplicaId};

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// The size of all records since the last snapshot.
    bytes: usize,
    /// The size of the last snapshot.
    snapshot_bytes: usize,
    pub(super) last_record: WriteId,
    /// The last write that a delivery waits for.
    pub(super) last_visible_write: WriteId,
    /// The last snapshot, until it is durable.
    pending_snapshot: Option<Snapshot>,
    /// The first record that a restart needs.
    pub(super) first_needed: WriteId,
}

/// The records that have the ids of the node and the whole value.
#[derive(Clone, Copy, Debug)]
struct Snapshot {
    first: WriteId,
    last: WriteId,
}

/// The content of a log.
pub(super) struct Replayed<T> {
    pub(super) value: T,
    /// The id under which the node wrote last. `None` if the log is empty or of another node.
    pub(super) logged_id: Option<ReplicaId>,
    /// The node that wrote the log last, if that is another one.
    pub(super) other_node: Option<NodeId>,
}

impl Log {
    /// Reads the `records` of `node`.
    pub(super) fn replay<T: Crdt>(
        &mut self,
        node: NodeId,
        records: impl Iterator<Item = Record<T>>,
    ) -> Replayed<T>
    where
        Delta<T>: Wire,
    {
        let mut value = T::new(ReplicaId(0));
        let mut own_ids = Vec::new();
        let mut other_node = None;
        let mut parts = Vec::new();
        for record in records {
            self.bytes += bytes_of(&record);
            match record.content {
                Stored::Replica { ids, node: writer } if writer == node => {
                    own_ids = ids;
                    other_node = None;
                }
                // The log is that of another node, whose ids this node must not use.
                Stored::Replica { node: writer, .. } => {
                    own_ids = Vec::new();
                    other_node = Some(writer);
                }
                // A crash may have cut a change off, so its parts are merged only if all are there.
                Stored::Change { part, is_last, delta } => {
                    if part == 0 {
                        parts.clear();
                    }
                    parts.push(delta);
                    let has_earlier_parts = parts.len() as u64 - 1 == part;
                    if is_last && has_earlier_parts {
                        for Delta { dots, entries, .. } in parts.drain(..) {
                            value.store_mut().absorb(&dots, entries);
                        }
                    }
                }
            }
        }
        let logged_id = own_ids.last().copied();
        value.store_mut().set_ids(own_ids);
        Replayed { value, logged_id, other_node }
    }

    /// Returns a number that grows with each record, until the next snapshot.
    pub(super) const fn length(&self) -> u64 {
        self.bytes as u64
    }

    pub(super) fn handle_persisted(&mut self, write: WriteId) {
        // A durable snapshot replaces all records before it.
        if let Some(snapshot) = self.pending_snapshot
            && snapshot.last <= write
        {
            self.pending_snapshot = None;
            debug_assert!(
                snapshot.first > self.first_needed,
                "a snapshot follows the previous one"
            );
            self.first_needed = snapshot.first;
        }
    }
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    fn persist(&mut self, content: Stored<Delta<T>>) {
        let record = Record { content };
        self.log.bytes += bytes_of(&record);
        self.log.last_record = self.outputs.persist(record);
    }

    /// Writes the ids of this node.
    pub(super) fn persist_ids(&mut self) {
        let ids = self.value.store().ids();
        self.persist(Stored::Replica { ids, node: self.config.node });
    }

    /// Writes a change, in parts that fit into a record.
    pub(super) fn persist_change(&mut self, change: Delta<T>) {
        let parts = change.split(self.config.max_message_bytes);
        let count = parts.len();
        for (part, delta) in (0..).zip(parts) {
            let is_last = part + 1 == count as u64;
            self.persist(Stored::Change { part, is_last, delta });
        }
    }

    /// Writes a snapshot, if the log has grown by at least the size of the last one.
    pub(super) fn compact_log(&mut self) {
        let min_bytes = self.config.max_message_bytes.saturating_mul(MESSAGES_MIN);
        let is_long = self.log.bytes >= min_bytes.max(self.log.snapshot_bytes);
        if !is_long || self.log.pending_snapshot.is_some() {
            return;
        }
        let first = WriteId(self.log.last_record.0 + 1);
        // `persist` adds to `bytes`, which thereby measures the snapshot.
        self.log.bytes = 0;
        self.persist_ids();
        self.persist_change(self.value.diff(&Digest::default()));
        self.log.pending_snapshot = Some(Snapshot { first, last: self.log.last_record });
        self.log.snapshot_bytes = self.log.bytes;
        self.log.bytes = 0;
    }
}

impl<T: Crdt> Delta<T>
where
    Self: Wire,
{
    /// Splits the changes into parts of about `max_bytes`. A single entry is not split.
    fn split(self, max_bytes: usize) -> Vec<Self> {
        if bytes_of(&self) <= max_bytes {
            return vec![self];
        }
        let Self { base, dots, entries } = self;
        let mut parts = Vec::new();
        let mut part = DeltaEntries::new();
        let mut bytes = 0;
        let mut in_parts = Context::default();
        for entry in entries {
            let entry_bytes = Self::bytes_of_entry(&entry);
            if !part.is_empty() && bytes + entry_bytes > max_bytes {
                let entries = std::mem::take(&mut part);
                let dots = context(entries.iter().map(|it: &Entry<_, _>| it.dot).collect());
                in_parts.union(&dots);
                parts.push(Self { base: base.clone(), dots, entries });
                bytes = 0;
            }
            bytes += entry_bytes;
            part.push(entry);
        }
        // The remaining dots are those of the last entries, and those of all removals.
        let mut dots = dots.difference(&in_parts);
        if bytes + bytes_of(&dots) > max_bytes {
            // Scattered removals need parts of their own.
            let live = context(part.iter().map(|it| it.dot).collect());
            for gone in split_dots(dots.difference(&live), max_bytes) {
                parts.push(Self { base: base.clone(), dots: gone, entries: DeltaEntries::new() });
            }
            dots = live;
        }
        parts.push(Self { base, dots, entries: part });
        parts
    }
}

/// Splits `dots` into sets of about `max_bytes` or less.
fn split_dots(mut dots: Context, max_bytes: usize) -> Vec<Context> {
    let ranges_per_set = 1 + max_bytes / RANGE_BYTES;
    let mut sets = Vec::new();
    loop {
        // The next set has all dots up to the ends of the first ranges.
        let ranges = dots.ranges().take(ranges_per_set);
        let ends: VersionVector<_> = ranges.map(|(by, range)| (*by, *range.end())).collect();
        let rest = dots.difference(&Context::from(&ends));
        let set = dots.difference(&rest);
        if set.is_empty() {
            return sets;
        }
        sets.push(set);
        dots = rest;
    }
}

/// A log that is shorter than this many times `max_message_bytes` is not compacted.
const MESSAGES_MIN: usize = 4;

/// The usual maximum for one encoded range of dots, with the id of its replica.
const RANGE_BYTES: usize = 16;
