//! Serves the requests of transactions that need several keys, or the memory of a leader.
//!
//! | module | task |
//! |---|---|
//! | `stored` | the rows of one range in the store |
//! | `reservations`, `commit` | the two halves of a one-phase commit |
//! | `window`, `lock_queue` | timestamps without writes, and the locks of repeated transactions |
//! | `scan`, `tombstones` | scans that skip deleted keys |
//!
//! The relay passes a read of rows on only if this replica leads the term of its last applied
//! entry. So all reads under one [`Fence`] see the same memory.

mod commit;
mod lock_queue;
mod reservations;
mod scan;
mod stored;
#[cfg(test)]
mod tests;
mod tombstones;
mod window;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate::internal::{encode_request, encode_result};
use quorate::{ClientError, Machine, Query as _};
use quorate_clocks::Timestamp;
use quorate_core::{Instant, Timer as _, Wall, Wire};
use quorate_transactions::percolator::{self, Response};

use self::lock_queue::LockQueue;
use self::reservations::Reservations;
use self::tombstones::Tombstones;
use self::window::Window;
use super::State;
use super::apply::Failure;
use crate::KeyRange;
use crate::command::SPAN_PREFIX;
use crate::halt::Cause;
use crate::request::{Extent, Read};
use crate::transactions::protocol::{
    Fence, LeaderRequest, LeaderResponse, PREFETCH_KEYS_MAX, RangeCommand, Validation,
};
use crate::transactions::rows::{Encoded, ReadOracle, ReadRow};

pub(super) use stored::StoredRows;

/// The state of transactions that is neither replicated nor stored.
///
/// # Invariants
///
/// - The changes and the answer of a write never depend on it, because replicas differ in it.
#[derive(Default)]
pub(super) struct LeaderMemory {
    ranges: BTreeMap<u32, RangeMemory>,
    window: Window,
    lock_queue: LockQueue,
}

#[derive(Default)]
struct RangeMemory {
    fence: Fence,
    reservations: Reservations,
    tombstones: Tombstones,
}

impl<S: Machine> State<S> {
    /// Returns `None` if `read` is an ordinary query, or the replica does not serve `key`.
    pub(super) fn read_rows(
        &mut self,
        number: u32,
        key: &Bytes,
        read: &Read,
    ) -> Option<Result<Bytes, ClientError>> {
        let layout = self.setup.layout;
        if !layout.has_transactions {
            return None;
        }
        let memory = &mut self.leader_memory;
        if memory.ranges.len() > self.metas.len() {
            memory.ranges.retain(|number, _| self.metas.contains_key(number));
        }

        let rows = StoredRows { store: &mut self.store, meta: self.metas.get(&number)?, layout };
        if !rows.serves(key) {
            return None;
        }

        let row_read = || quorate_codec::decode(&read.query).ok().map(|ReadRow(Encoded(it))| it);
        Some(match (read.name.as_str(), &read.extent) {
            (ReadRow::NAME, Extent::Key) => {
                memory.of(&rows).read(&rows, key, row_read()?).map(|it| Encoded(it).to_bytes())
            }
            (ReadRow::NAME, Extent::Scan { end, max_keys }) => {
                let keys = KeyRange { start: key.clone(), end: end.clone() };
                memory.of(&rows).scan(&rows, keys, *max_keys, row_read()?)
            }
            (ReadOracle::NAME, Extent::Key) => {
                memory.window.oracle(&rows, key).and_then(|oracle| encode_request(&oracle))
            }
            (LeaderRequest::NAME, Extent::Key) => {
                // The copy keeps a reservation from holding a whole frame in memory.
                let request =
                    LeaderRequest::from_bytes(Bytes::copy_from_slice(&read.query)).ok()?;
                let now = self.setup.config.runtime().now();
                memory.serve(now, &rows, key, request).map(|response| response.to_bytes())
            }
            _ => return None,
        })
    }
}

impl LeaderMemory {
    /// Handles a copy that has repaired a replica. Its writes have bypassed `intercept`.
    pub(super) fn forget_tombstones(&mut self, number: u32) {
        if let Some(memory) = self.ranges.get_mut(&number) {
            memory.tombstones = Tombstones::default();
        }
    }

    /// Sees every write before it is applied. Applies it and returns its encoded result if it is a
    /// [`RangeCommand`]. Fails if the command or a row is unreadable.
    pub(super) fn intercept(
        &mut self,
        mut rows: StoredRows<'_>,
        key: &Bytes,
        command: &Bytes,
    ) -> Result<Option<Bytes>, Failure> {
        if !rows.layout.has_transactions {
            return Ok(None);
        }
        let Some(encoded) = RangeCommand::find(command) else {
            let tombstones = &mut self.of(&rows).tombstones;
            if command.starts_with(SPAN_PREFIX) {
                // The command may change any key of the range.
                *tombstones = Tombstones::default();
            } else {
                tombstones.forget(key);
            }
            return Ok(None);
        };

        let command = RangeCommand::from_bytes(encoded).map_err(|error| Failure {
            cause: Cause::UnreadableCommand,
            message: error.to_string(),
        })?;
        let answer = match command {
            RangeCommand::Commit(commit) => {
                self.of(&rows).commit(&mut rows, key, commit).map(|decision| decision.to_bytes())
            }
            RangeCommand::RaiseCeiling { ceiling } => {
                self.window.raise_ceiling(&mut rows, key, ceiling).map(|()| Bytes::new())
            }
        };
        match answer {
            Ok(answer) => Ok(Some(encode_result(&Ok(answer)))),
            Err(error) => {
                Err(Failure { cause: Cause::UnreadableState, message: error.to_string() })
            }
        }
    }

    fn serve(
        &mut self,
        now: Instant,
        rows: &StoredRows<'_>,
        key: &Bytes,
        request: LeaderRequest,
    ) -> Result<LeaderResponse, ClientError> {
        self.lock_queue.expire(now);
        match request {
            LeaderRequest::Reserve { lock, keys } => {
                self.of(rows).reservations.reserve(rows, lock, &keys)
            }
            LeaderRequest::Timestamp { wall_nanos, writer } => {
                if let Some(key) = self.lock_queue.blocked_key(&writer) {
                    return Ok(LeaderResponse::Blocked { key });
                }
                let Some(at) = self.window.issue(rows, key, Wall(wall_nanos))? else {
                    return Ok(LeaderResponse::NoTimestamp {
                        has_claims: !self.lock_queue.is_empty(),
                    });
                };

                let Some(Validation { owner, keys }) = writer.validation else {
                    return Ok(LeaderResponse::Timestamp { at, rows: Vec::new() });
                };
                let read = percolator::Read::Validate { owner, commit: at };
                Ok(LeaderResponse::Timestamp { at, rows: self.of(rows).prefetch(rows, keys, read) })
            }
            LeaderRequest::Snapshot { keys } => {
                let Some(oracle) = self.window.oracle(rows, key)?.filter(|it| !it.is_bound) else {
                    return Ok(LeaderResponse::Declined);
                };
                let at = Timestamp::from_u64(oracle.last);
                let read = percolator::Read::Get { at };
                Ok(LeaderResponse::Timestamp { at, rows: self.of(rows).prefetch(rows, keys, read) })
            }
            LeaderRequest::Claim { id, life_millis, keys } => {
                let life = Duration::from_millis(life_millis);
                Ok(self.lock_queue.claim(now, id, life, keys))
            }
            LeaderRequest::Release { id } => {
                self.lock_queue.release(id);
                Ok(LeaderResponse::Released)
            }
        }
    }

    /// Returns the memory of a range, without anything from an earlier fence.
    fn of(&mut self, rows: &StoredRows<'_>) -> &mut RangeMemory {
        let memory = self.ranges.entry(rows.meta.number).or_default();
        if memory.fence != rows.fence() {
            *memory = RangeMemory { fence: rows.fence(), ..RangeMemory::default() };
        }
        memory
    }
}

impl RangeMemory {
    fn read(
        &mut self,
        rows: &StoredRows<'_>,
        key: &Bytes,
        read: percolator::Read,
    ) -> Result<Response, ClientError> {
        match self.reservations.first_lock(rows, key, |it| it == key, read)? {
            Some((_, lock)) => Ok(Response::Locked(lock)),
            None => rows.row(key).read(read),
        }
    }

    /// Returns the final and short answers for `user_keys`. The client asks for all others itself.
    fn prefetch(
        &mut self,
        rows: &StoredRows<'_>,
        user_keys: Vec<Bytes>,
        read: percolator::Read,
    ) -> Vec<(Bytes, Response)> {
        let mut answers = Vec::new();
        for user_key in user_keys.into_iter().take(PREFETCH_KEYS_MAX) {
            let Some(key) = rows.place(&user_key) else { continue };
            match self.read(rows, &key, read) {
                Ok(Response::Value(value)) if value.len() > PREFETCH_VALUE_BYTES_MAX => {}
                Ok(response @ (Response::Nothing | Response::Value(_))) => {
                    answers.push((user_key, response));
                }
                // A lock, a conflict or an error takes the ordinary path.
                _ => {}
            }
        }
        answers
    }
}

/// The transaction may never read a prefetched value.
const PREFETCH_VALUE_BYTES_MAX: usize = 4096;
