//! The places of snapshots between the records of the protocol.
//!
//! The protocol numbers only its own writes, so each snapshot shifts the later ones.
//!
//! ```text
//! write of the log        #1 #2 | #3 #4    | #5 #6
//! write of the protocol   #1 #2 | snapshot | #3 #4
//! ```

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::WriteId;

use super::Record;
use crate::two_phase;

/// The snapshots of this run that are still needed to convert numbers.
#[derive(Debug)]
pub(super) struct Snapshots {
    /// Oldest first, and never empty. The start of the run counts as a snapshot without records.
    places: VecDeque<Place>,
    /// The first write of the newest durable snapshot, or 0 if that is of a former run.
    first_durable: WriteId,
}

#[derive(Clone, Copy, Debug, Default)]
struct Place {
    /// The number of writes of the protocol before the snapshot.
    protocol_writes: u64,
    first: WriteId,
    last: WriteId,
}

/// The content of a log.
pub(super) struct Replayed {
    pub(super) records: Vec<two_phase::Record>,
    /// The last complete snapshot.
    pub(super) snapshot: Option<Snapshot>,
}

pub(super) struct Snapshot {
    pub(super) version: u64,
    pub(super) commits: u64,
    pub(super) data: Vec<u8>,
}

impl Snapshots {
    pub(super) fn new() -> Self {
        Self { places: [Place::default()].into(), first_durable: WriteId(0) }
    }

    /// Notes that the writes from `first` to `last` are a snapshot.
    pub(super) fn push(&mut self, first: WriteId, last: WriteId) {
        let protocol_writes = self.protocol_write_at(WriteId(first.0 - 1)).0;
        self.places.push_back(Place { protocol_writes, first, last });
    }

    /// Notes that the log is durable up to `write`, and that the protocol no longer needs its
    /// writes before `first_needed`.
    pub(super) fn handle_persisted(&mut self, write: WriteId, first_needed: WriteId) {
        if let Some(place) = self.places.iter().rfind(|place| place.last <= write) {
            self.first_durable = self.first_durable.max(place.first);
        }
        let is_passed =
            |place: &Place| place.protocol_writes < first_needed.0 && place.last <= write;
        while self.places.get(1).is_some_and(is_passed) {
            self.places.pop_front();
        }
    }

    /// Returns the last write of the protocol at or before `write` of the log.
    pub(super) fn protocol_write_at(&self, write: WriteId) -> WriteId {
        let Some(place) = self.places.iter().rfind(|place| place.first <= write) else {
            return WriteId(0);
        };
        WriteId(place.protocol_writes + write.0.saturating_sub(place.last.0))
    }

    /// Returns the first write of the log that a restart needs, given that of the protocol.
    pub(super) fn first_needed(&self, of_protocol: WriteId) -> WriteId {
        let before = self.places.iter().rfind(|place| place.protocol_writes < of_protocol.0);
        let Some(place) = before else { return WriteId(0) };
        let in_log = WriteId(place.last.0 + of_protocol.0 - place.protocol_writes);
        in_log.min(self.first_durable)
    }
}

/// Separates the snapshots from the records of the protocol. A crash or a compaction may have left
/// only some parts of a snapshot.
pub(super) fn replay(log: Vec<Record>) -> Replayed {
    let mut replayed = Replayed { records: Vec::new(), snapshot: None };
    let mut found: Vec<Bytes> = Vec::new();
    for record in log {
        match record {
            Record::Protocol(record) => replayed.records.push(record),
            Record::Snapshot { version, commits, part, parts, data } => {
                if part == 0 {
                    found.clear();
                }
                found.push(data);
                if found.len() as u64 == parts && part == parts - 1 {
                    replayed.snapshot = Some(Snapshot { version, commits, data: found.concat() });
                }
            }
        }
    }
    replayed
}
