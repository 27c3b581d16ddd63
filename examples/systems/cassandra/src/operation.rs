//! The requests that a coordinator sends to one replica, which then gathers the copies.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::{Error, WriteKind};
use crate::key::PartitionKey;
use crate::level::Needed;
use crate::mutation::{Edit, Update};
use crate::partition::Row;
use crate::plan::Conditions;
use crate::schema::TableId;

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Operation {
    pub(crate) task: Task,
    pub(crate) needed: Needed,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Task {
    Read(Slice),
    SerialRead {
        key: PartitionKey,
        slice: Slice,
    },
    Write(Update),
    /// Checks an update against the limits, and writes nothing.
    Admit(Update),
    /// Writes an update that must not be refused any more.
    Commit(Update),
    /// Like `Commit`, but row by row, while no client reads.
    Import(Update),
    Increment {
        key: PartitionKey,
        edits: Vec<Edit>,
    },
    Transact(Box<Transaction>),
    /// Writes or removes an entry of the batch log.
    Log {
        key: Bytes,
        entry: Option<Bytes>,
    },
    /// Asks for the oldest entry in the replica's own copy of the batch log.
    OldestLogged,
}

/// The rows that a read asks for.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Slice {
    /// Ascending, disjoint ranges of keys of the store. Several lie in one partition.
    pub(crate) spans: Vec<Range<Bytes>>,
    pub(crate) is_reversed: bool,
    pub(crate) max_rows: usize,
    /// The second since 1970 at which cells must be live.
    pub(crate) now: u64,
}

/// A conditional write. Its timestamps count from the one that it will be given.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Transaction {
    pub(crate) conditions: Conditions,
    pub(crate) update: Update,
    pub(crate) edits: Vec<Edit>,
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Answer {
    Done,
    Rows(Portion),
    Verdict(Verdict),
    /// A second since 1970.
    OldestLogged(Option<u64>),
}

/// The first rows of a slice.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Portion {
    /// Routing keys with their rows.
    pub(crate) partitions: Vec<(Bytes, Vec<Row>)>,
    /// The bound at which the slice continues.
    pub(crate) reached: Option<Bytes>,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Verdict {
    pub(crate) is_applied: bool,
    /// The live rows that the conditions name, before the write.
    pub(crate) rows: Vec<Row>,
}

impl Operation {
    /// Returns the table in which the operation stores the data of a client.
    pub(crate) fn written_table(&self) -> Option<TableId> {
        match &self.task {
            Task::Write(update) | Task::Commit(update) => Some(update.key.table),
            Task::Increment { key, .. } => Some(key.table),
            Task::Transact(transaction) => Some(transaction.update.key.table),
            _ => None,
        }
    }
}

impl Task {
    /// Returns whether the task may run again after an unknown outcome.
    pub(crate) const fn is_idempotent(&self) -> bool {
        !matches!(self, Self::Increment { .. } | Self::Transact(_))
    }

    pub(crate) const fn uses_paxos(&self) -> bool {
        matches!(self, Self::SerialRead { .. } | Self::Transact(_))
    }

    /// Returns the kind by which drivers decide on a retry, or `None` for a read.
    pub(crate) const fn write_kind(&self) -> Option<WriteKind> {
        match self {
            Self::Read(_) | Self::SerialRead { .. } | Self::OldestLogged => None,
            Self::Write(_) | Self::Import(_) => Some(WriteKind::Simple),
            Self::Admit(_) | Self::Log { .. } => Some(WriteKind::BatchLog),
            Self::Commit(_) => Some(WriteKind::Batch),
            Self::Increment { .. } => Some(WriteKind::Counter),
            Self::Transact(_) => Some(WriteKind::Cas),
        }
    }
}

impl Slice {
    /// Asks for all rows in the ascending `ranges` of clustering keys.
    pub(crate) fn new(
        key: &PartitionKey,
        ranges: &[Range<Bytes>],
        is_reversed: bool,
        now: u64,
    ) -> Self {
        let mut spans: Vec<_> = ranges.iter().map(|range| key.rows(range)).collect();
        spans.retain(|span| !span.is_empty());

        // One scan reads both the head and the rows that follow it directly.
        let head = key.head();
        if let Some(first) = spans.first_mut()
            && first.start == head.end
            && !is_reversed
        {
            first.start = head.start;
        }
        Self { spans, is_reversed, max_rows: usize::MAX, now }
    }

    /// Leaves out the keys before `reached`, in the order of reading. `None` leaves out all.
    pub(crate) fn advance(&mut self, reached: Option<&Bytes>) {
        let Some(reached) = reached else { return self.spans.clear() };
        for span in &mut self.spans {
            if self.is_reversed {
                span.end = reached.min(&span.end).clone();
            } else {
                span.start = reached.max(&span.start).clone();
            }
        }
        self.spans.retain(|span| !span.is_empty());
    }

    /// Returns the bound that follows a row, in the order of reading.
    pub(crate) fn bound_after(&self, key: &PartitionKey, row: &[u8]) -> Bytes {
        if self.is_reversed { key.row(row) } else { key.row(&[row, &[0]].concat()) }
    }
}

impl Answer {
    pub(crate) fn unexpected() -> Error {
        Error::Server("a node has sent an answer of the wrong form".to_owned())
    }
}

/// The limit of the rows that a write may read first.
pub(crate) const FETCHED_BYTES_MAX: usize = 8 << 20;
