//! Ends the leases that are not renewed. Each member does this, so none has to know the leader.
//!
//! The documentation of [`Lease`](crate::Lease) shows how a member measures the age of a lease.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::{Node, ReadError};
use quorate_core::{Instant, Timer};

use crate::cut_off::AGE_MAX;
use crate::store::STEP;
use crate::{Command, LeaseId, Store};

/// The samples of a member as of its last read, from which it tells the time that a lease has left.
#[derive(Clone, Default)]
pub(crate) struct Ages(Arc<Mutex<VecDeque<Sample>>>);

impl Ages {
    /// Returns for how long the lease number `number` has existed at least.
    pub(crate) fn of(&self, number: u64) -> Duration {
        let samples = self.0.lock();
        let first = samples.iter().find(|sample| sample.last_number >= number);
        match (first, samples.back()) {
            (Some(first), Some(last)) => last.at.saturating_duration_since(first.at),
            _ => Duration::ZERO,
        }
    }
}

/// An observation: all lease numbers up to `last_number` were given out before the time `at`.
#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    last_number: u64,
}

/// The result of one read of the store.
struct Scan {
    last_number: u64,
    /// The leases for which `Expire` is due, each with its number.
    due: Vec<(LeaseId, u64)>,
}

/// Reads the store once a second, and writes `Expire` for the leases that are due. Never ends.
pub(crate) async fn expire_leases(node: &Node<Store>, timer: &impl Timer, ages: &Ages) {
    // Oldest first.
    let mut samples: VecDeque<Sample> = VecDeque::new();
    loop {
        ages.0.lock().clone_from(&samples);
        timer.sleep_until(timer.now() + INTERVAL).await;
        let earlier_samples = samples.clone();
        let asked_at = timer.now();
        let read = move |store: &Store| scan_leases(store, &earlier_samples, asked_at);
        let result = node.read_stale(AGE_MAX, read).await;
        // A busy member is not cut off, so it keeps its samples. If it stays busy, they get a gap.
        if matches!(result, Err(ReadError::Full { .. })) {
            continue;
        }
        // The time is taken after the read, so that all renewals in the sample are older than it.
        let now = timer.now();
        let has_gap = samples.back().is_some_and(|last| now > last.at + AGE_MAX);
        let scan = match result {
            Ok(scan) if !has_gap => scan,
            // An outage or a suspension: the holders get the whole ttl to renew their leases.
            _ => {
                samples.clear();
                continue;
            }
        };
        samples.push_back(Sample { at: now, last_number: scan.last_number });
        // No step is longer than `STEP`, so one sample of that age is enough.
        while samples.get(1).is_some_and(|second| now >= second.at + STEP) {
            samples.pop_front();
        }
        if !scan.due.is_empty() {
            // After an error, the next round finds the same leases.
            _ = node.write(Command::Expire(scan.due)).await;
        }
    }
}

/// Finds the leases that have had their number for their whole step.
fn scan_leases(store: &Store, samples: &VecDeque<Sample>, now: Instant) -> Scan {
    let mut due = Vec::new();
    for step in store.expiry_steps() {
        // The lease got its number before the first sample that includes the number.
        let first = samples.partition_point(|sample| sample.last_number < step.number);
        if samples.get(first).is_some_and(|sample| now >= sample.at + step.duration) {
            due.push((step.lease, step.number));
        }
        if due.len() == LEASES_MAX {
            break;
        }
    }
    Scan { last_number: store.last_number(), due }
}

/// The time between two reads.
const INTERVAL: Duration = Duration::from_secs(1);

/// The number of leases in one command, which must stay below 1 MiB.
const LEASES_MAX: usize = 10_000;
