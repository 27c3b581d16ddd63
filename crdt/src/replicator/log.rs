//! Reads and writes the log. It is written again when it is much longer than the value.

use quorate_clocks::VersionVector;
use quorate_core::{NodeId, Wire, WriteId};

use super::record::Stored;
use super::{Record, Replicator};
use crate::dots::{Context, context};
use crate::encoding::bytes_of;
use crate::store::{Entry, Sent};
use crate::{Crdt, Delta, Digest, ReplicaId};

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// The size of all records since the value was written as a whole.
    bytes: usize,
    value_bytes: usize,
    pub(super) last_record: WriteId,
    /// The last write that a delivery waits for.
    pub(super) last_visible_write: WriteId,
    /// The first and the last record of the value, until they are durable.
    rewrite: Option<(WriteId, WriteId)>,
    /// The first record that a restart needs.
    pub(super) first_needed: WriteId,
}

/// The content of a log.
pub(super) struct Replayed<T> {
    pub(super) value: T,
    /// The id under which the node wrote last. `None` if the log is empty or of another node.
    pub(super) home: Option<ReplicaId>,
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
            match record.0 {
                Stored::Replica { ids, node: writer } => {
                    own_ids = if writer == node { ids } else { Vec::new() };
                    other_node = (writer != node).then_some(writer);
                }
                // A crash may have cut a change off. Some of its parts alone would be wrong.
                Stored::Change { part, is_last, delta } => {
                    if part == 0 {
                        parts.clear();
                    }
                    parts.push(delta);
                    if is_last && parts.len() as u64 - 1 == part {
                        for Delta { dots, entries, .. } in parts.drain(..) {
                            value.store_mut().absorb(&dots, entries);
                        }
                    }
                }
            }
        }
        let home = own_ids.last().copied();
        value.store_mut().set_ids(own_ids);
        Replayed { value, home, other_node }
    }

    /// Returns a number that grows with each record, until the log is written again.
    pub(super) const fn length(&self) -> u64 {
        self.bytes as u64
    }

    pub(super) fn handle_persisted(&mut self, write: WriteId) {
        if let Some((first, _)) = self.rewrite.take_if(|(_, last)| *last <= write) {
            self.first_needed = first;
        }
    }
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    fn persist(&mut self, record: Record<T>) {
        self.log.bytes += bytes_of(&record);
        self.log.last_record = self.outputs.persist(record);
    }

    /// Writes the ids of this node.
    pub(super) fn persist_ids(&mut self) {
        let (ids, node) = (self.value.store().ids(), self.config.node);
        self.persist(Record(Stored::Replica { ids, node }));
    }

    /// Writes a change, in parts that fit into a record.
    pub(super) fn persist_change(&mut self, change: Delta<T>) {
        let parts = change.split(self.config.max_message_bytes);
        let count = parts.len();
        for (part, delta) in (0..).zip(parts) {
            let is_last = part + 1 == count as u64;
            self.persist(Record(Stored::Change { part, is_last, delta }));
        }
    }

    /// Writes the whole value, if the log has grown by more than that.
    pub(super) fn rewrite_log(&mut self) {
        let Log { bytes, value_bytes, rewrite, last_record, .. } = self.log;
        let min_bytes = self.config.max_message_bytes.saturating_mul(MESSAGES_MIN);
        if bytes < min_bytes.max(value_bytes) || rewrite.is_some() {
            return;
        }
        self.log.bytes = 0;
        self.persist_ids();
        self.persist_change(self.value.diff(&Digest::default()));
        self.log.rewrite = Some((WriteId(last_record.0 + 1), self.log.last_record));
        self.log.value_bytes = std::mem::take(&mut self.log.bytes);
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
        let mut part = Sent::new();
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
        let mut dots = dots.difference(&in_parts);
        if bytes + bytes_of(&dots) > max_bytes {
            // Scattered removals need parts of their own.
            let live = context(part.iter().map(|it| it.dot).collect());
            let gone = split_dots(dots.difference(&live), max_bytes);
            parts.extend(gone.map(|dots| Self { base: base.clone(), dots, entries: Sent::new() }));
            dots = live;
        }
        parts.push(Self { base, dots, entries: part });
        parts
    }
}

/// Splits `dots` into sets of about `max_bytes` or less.
fn split_dots(mut dots: Context, max_bytes: usize) -> impl Iterator<Item = Context> {
    std::iter::from_fn(move || {
        let ranges = dots.ranges().take(1 + max_bytes / RANGE_BYTES);
        let ends: VersionVector<_> = ranges.map(|(by, range)| (*by, *range.end())).collect();
        let rest = dots.difference(&Context::from(&ends));
        let first = dots.difference(&rest);
        dots = rest;
        (!first.is_empty()).then_some(first)
    })
}

/// A log that is shorter than so many long messages is not written again.
const MESSAGES_MIN: usize = 4;

/// The usual maximum for one encoded range of dots, with the id of its replica.
const RANGE_BYTES: usize = 16;
