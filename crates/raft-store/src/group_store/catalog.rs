//! The live records of all replicas, and the size of the log.

use std::collections::{BTreeMap, VecDeque};

use quorate_consensus::groups::{Record, ReplicaId};
use quorate_consensus::{Index, raft};
use quorate_core::WriteId;

use super::live::{Live, Position};
use super::stored::{Kind, Stored};

#[derive(Debug, Default)]
pub(super) struct Catalog {
    pub(super) replicas: BTreeMap<ReplicaId, Live>,
    /// A copy whose end has not been seen.
    copy: Live,
    /// The last write of the driver.
    pub(super) last_write: WriteId,
    /// The last write to the log, which also counts copies.
    pub(super) last_stored: WriteId,
    /// The log in parts of about equal size: the position after each, and its size.
    parts: VecDeque<(Position, u64)>,
    bytes: u64,
    max_bytes: u64,
    /// The size of the copies since the last cut was chosen.
    copied_bytes: u64,
}

impl Catalog {
    pub(super) fn new(max_bytes: u64) -> Self {
        Self { max_bytes, ..Self::default() }
    }

    pub(super) fn push(&mut self, stored: &Stored, position: Position) {
        let bytes = stored.record.cost_bytes() as u64;
        self.count(bytes, position);
        let (replica, record) = match &stored.record {
            Record::Raft { replica, record } => (*replica, record),
            Record::Removed(replica) => {
                self.replicas.remove(replica);
                return;
            }
        };
        if matches!(stored.kind, Kind::Plain | Kind::Restart) {
            let live = self.replicas.entry(replica).or_default();
            if stored.kind == Kind::Restart {
                live.truncate(Index::ZERO);
            }
            live.push(record, position);
            return;
        }
        if stored.kind == Kind::CopyBegin {
            // A crash may have interrupted the last copy.
            self.copy = Live::default();
        }
        self.copy.push(record, position);
        self.copied_bytes += bytes;
        if stored.kind == Kind::CopyEnd {
            self.replicas.insert(replica, std::mem::take(&mut self.copy));
        }
    }

    /// Returns the position before which the log should be freed, if it is too long.
    pub(super) fn take_cut(&mut self) -> Option<Position> {
        // Live records above the limit must not be copied again and again.
        if self.bytes <= self.max_bytes + 2 * self.copied_bytes {
            return None;
        }
        self.copied_bytes = 0;
        let mut cut = None;
        while self.bytes > self.max_bytes / 2
            && let Some((end, bytes)) = self.parts.pop_front()
        {
            self.bytes -= bytes;
            cut = Some(end);
        }
        cut
    }

    pub(super) fn kind_of(&self, record: &Record) -> Kind {
        let Record::Raft { replica, record: raft::Record::SnapshotChunk { meta, last: true, .. } } =
            record
        else {
            return Kind::Plain;
        };
        let continues = self.replicas.get(replica).is_some_and(|live| live.contains(meta.last));
        if continues { Kind::Plain } else { Kind::Restart }
    }

    fn count(&mut self, bytes: u64, position: Position) {
        let end = quorate_wal::Index(position.0 + 1);
        self.bytes += bytes;
        match self.parts.back_mut() {
            Some(part) if part.1 < self.max_bytes / 16 => *part = (end, part.1 + bytes),
            _ => self.parts.push_back((end, bytes)),
        }
    }
}
