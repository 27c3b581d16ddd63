//! The locks of one-phase commits, which only the leader knows.
//!
//! A client takes its commit timestamp after its reservation. A reader with a snapshot at or after
//! that timestamp therefore arrives later too, and meets the lock. If the reader arrives at another
//! leader or range, the fence has changed, and the commit is either applied or void.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate::ClientError;
use quorate_transactions::percolator::{Lock, Owner, Read, Response, Write};

use super::StoredRows;
use crate::transactions::protocol::LeaderResponse;

/// # Invariants
///
/// - A reservation is dropped only when the log has made its commit impossible or complete. No
///   timer drops one: a reader rolls a dead client back at its primary, as for a stored lock.
#[derive(Default)]
pub(super) struct Reservations(VecDeque<Reservation>);

struct Reservation {
    /// The lock of the secondaries, which names the primary by the key of the user.
    lock: Lock,
    placed_primary: Bytes,
    /// Placed, and in ascending order.
    keys: Vec<Bytes>,
    bytes: usize,
}

impl Reservations {
    pub(super) fn reserve(
        &mut self,
        rows: &StoredRows<'_>,
        lock: Lock,
        user_keys: &[Bytes],
    ) -> Result<LeaderResponse, ClientError> {
        let placed = user_keys.iter().map(|key| rows.layout.place(key));
        let mut keys = placed.collect::<Result<Vec<_>, _>>()?;
        let Some(placed_primary) = keys.first().cloned() else {
            return Ok(LeaderResponse::Declined);
        };
        if let Some(foreign) = keys.iter().find(|key| !rows.serves(key)) {
            let range = &rows.meta.descriptor.keys;
            let boundary = range.end.as_ref().filter(|end| foreign >= *end).unwrap_or(&range.start);
            let is_hashed = !rows.layout.is_ordered();
            return Ok(LeaderResponse::ManyRanges { boundary: boundary.clone(), is_hashed });
        }

        // The network may repeat a request.
        if self.0.iter().any(|known| known.lock.owner == lock.owner) {
            return Ok(LeaderResponse::Reserved(rows.fence()));
        }

        self.review_one(rows)?;
        let bytes = RESERVATION_BYTES + keys.iter().map(|key| KEY_BYTES + key.len()).sum::<usize>();
        if self.0.iter().map(|known| known.bytes).sum::<usize>() + bytes > BYTES_MAX {
            return Ok(LeaderResponse::Declined);
        }

        // The two-phase commit reports conflicts, and resolves the locks of others.
        for key in &keys {
            let prewrite = Write::Prewrite { lock: lock.clone(), value: None };
            if rows.row(key).effect_of(prewrite)?.response != Response::Held {
                return Ok(LeaderResponse::Declined);
            }
        }

        // Two reservations may share a key. The first commit in the log then wins.
        keys.sort();
        let lock = Lock { primary: user_keys.first().cloned(), ..lock };
        self.0.push_back(Reservation { lock, placed_primary, keys, bytes });
        Ok(LeaderResponse::Reserved(rows.fence()))
    }

    pub(super) fn remove(&mut self, owner: Owner) {
        self.0.retain(|reservation| reservation.lock.owner != owner);
    }

    /// Returns a reserved key for which `read` must wait, with its lock. The read covers the keys
    /// from `first` on for as long as `is_read` holds.
    pub(super) fn first_lock(
        &mut self,
        rows: &StoredRows<'_>,
        first: &Bytes,
        is_read: impl Fn(&Bytes) -> bool,
        read: Read,
    ) -> Result<Option<(Bytes, Lock)>, ClientError> {
        let mut index = 0;
        while let Some(reservation) = self.0.get(index) {
            let keys = &reservation.keys;
            let key = keys.get(keys.partition_point(|key| key < first));
            let Some(key) = key.filter(|key| is_read(key) && reservation.delays(read)) else {
                index += 1;
                continue;
            };

            if reservation.is_open(rows)? {
                return Ok(Some((key.clone(), reservation.lock_at(key))));
            }
            self.0.remove(index);
        }
        Ok(None)
    }

    /// Checks the reservations in turns, because no reader may ever meet that of an aborted commit.
    fn review_one(&mut self, rows: &StoredRows<'_>) -> Result<(), ClientError> {
        let Some(oldest) = self.0.front() else { return Ok(()) };
        if oldest.is_open(rows)? {
            self.0.rotate_left(1);
        } else {
            self.0.pop_front();
        }
        Ok(())
    }
}

impl Reservation {
    fn delays(&self, read: Read) -> bool {
        let holder = self.lock.owner;
        match read {
            // A transaction commits after its start, so older snapshots cannot see it.
            Read::Get { at } => holder.start < at,
            Read::Validate { owner, commit } => holder != owner && holder.start < commit,
            // A raised horizon refuses the commit, so the collector need not wait for it.
            _ => false,
        }
    }

    /// Returns whether the commit may still be applied.
    fn is_open(&self, rows: &StoredRows<'_>) -> Result<bool, ClientError> {
        let status =
            rows.row(&self.placed_primary).read(Read::Status { owner: self.lock.owner })?;
        Ok(status == Response::Missing)
    }

    fn lock_at(&self, key: &Bytes) -> Lock {
        let primary = self.lock.primary.clone().filter(|_| *key != self.placed_primary);
        Lock { primary, ..self.lock }
    }
}

/// The memory for the reservations of one range. Further commits take two phases.
const BYTES_MAX: usize = 1 << 20;
/// More than its real size: each read searches all reservations, so a range has at most 256.
const RESERVATION_BYTES: usize = 4096;
const KEY_BYTES: usize = size_of::<Bytes>();
