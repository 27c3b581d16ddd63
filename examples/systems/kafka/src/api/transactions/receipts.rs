//! Keeps delayed requests out of a producer's next transaction.
//!
//! Kafka's requests do not name their transaction. A client that gives up on a request continues on
//! another connection, and the old request may still arrive, and commit half of a later transaction
//! (Jepsen's analysis of Bufstream, and KIP-890). So each connection remembers each producer's next
//! call number. If the producer has moved on, the request gets an error at which clients retry.
//! Only a client that still waits on this connection does so, and its retry is accepted.
//!
//! A paused broker may find several abandoned requests in one socket. Requests that are read
//! without a wait between them form a *burst*, and a retry counts only in a later burst.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_transactions::streams::{Producer, Serial};
use tokio::sync::watch;

use crate::batch::Sequence;
use crate::catalog::LogId;
use crate::errors::Error;

/// The state of one connection. Forgetting any of it only costs a retry.
#[derive(Default)]
pub(crate) struct Receipts {
    state: Mutex<State>,
    /// The transaction of the last `AddOffsetsToTxn`, until the next request arrives.
    pub(super) awaited_offsets: watch::Sender<Option<Serial>>,
}

#[derive(Default)]
struct State {
    burst: u64,
    numbers: BTreeMap<(Producer, Lane), Number>,
    /// By the aborted transaction, which also identifies the producer.
    writers: BTreeMap<(Serial, LogId), Writer>,
}

/// The number for the next call to the coordinator.
#[derive(Clone, Copy, Default)]
struct Number {
    next: u64,
    /// The first burst that may use it.
    first_burst: u64,
}

/// Clients send offsets on another connection, so the coordinator numbers those calls separately.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Lane {
    Coordinator,
    Offsets,
}

enum Writer {
    /// The first sequence number of each refused batch, with its burst.
    Refused(BTreeMap<u32, u64>),
    HasRetried,
}

impl Receipts {
    pub(crate) fn note_request(&self, begins_burst: bool) {
        if begins_burst {
            self.state.lock().burst += 1;
        }
        self.awaited_offsets.send_if_modified(|serial| serial.take().is_some());
    }

    /// Returns the number for a call, or `None` if the client cannot have seen the last refusal.
    pub(super) fn next_number(&self, producer: Producer, lane: Lane) -> Option<u64> {
        let state = self.state.lock();
        let number = state.numbers.get(&(producer, lane)).copied().unwrap_or_default();
        (state.burst >= number.first_burst).then_some(number.next)
    }

    pub(super) fn note_success(&self, producer: Producer, lane: Lane, number: u64) {
        self.state.lock().set(producer, lane, Number { next: number + 1, first_burst: 0 });
    }

    pub(super) fn note_refusal(&self, producer: Producer, lane: Lane, expected: u64) {
        let mut state = self.state.lock();
        let first_burst = state.burst + 1;
        state.set(producer, lane, Number { next: expected, first_burst });
    }

    /// Returns whether a retry has proved that a batch for `log` was sent after its producer's
    /// `last_abort`. If not, the caller must refuse it. A commit needs no such check, since it
    /// waits for all batches.
    pub(in crate::api) fn note_batch(
        &self,
        last_abort: Serial,
        log: LogId,
        batch: Sequence,
    ) -> bool {
        let State { burst, writers, .. } = &mut *self.state.lock();
        if writers.len() >= ENTRIES_MAX && !writers.contains_key(&(last_abort, log)) {
            writers.pop_first();
        }

        let writer = writers.entry((last_abort, log)).or_insert(Writer::Refused(BTreeMap::new()));
        // Only a retry counts. Any other batch may have been pipelined before the abort.
        if let Writer::Refused(refused) = writer
            && refused.get(&batch.first).is_none_or(|refused_in| refused_in == burst)
        {
            if refused.len() >= PIPELINED_MAX {
                refused.pop_last();
            }
            refused.insert(batch.first, *burst);
            return false;
        }
        *writer = Writer::HasRetried;
        true
    }
}

impl State {
    fn set(&mut self, producer: Producer, lane: Lane, number: Number) {
        if self.numbers.len() >= ENTRIES_MAX && !self.numbers.contains_key(&(producer, lane)) {
            self.numbers.pop_first();
        }
        self.numbers.insert((producer, lane), number);
    }
}

impl Lane {
    /// Returns an error after which clients retry on the same connection.
    pub(super) const fn retry(self) -> Error {
        match self {
            Self::Coordinator => Error::CoordinatorLoadInProgress,
            // For offsets, kafkajs retries after no other error.
            Self::Offsets => Error::UnknownTopicOrPartition,
        }
    }
}

/// Twice the partitions that a broker can have.
const ENTRIES_MAX: usize = 1000;

/// Idempotent producers have at most this many batches of a partition in flight.
const PIPELINED_MAX: usize = 5;
