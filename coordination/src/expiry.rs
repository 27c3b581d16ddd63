//! Ends the leases that are not renewed. Each member does this, so none has to know the leader.
//!
//! ```text
//! time            1 s   2 s   3 s  ..  12 s
//! newest number    7     9     9   ..   12     a lease of 10 s whose number is at most 9 is due
//! ```
//!
//! `Expire` names the number, so it has no effect if a renewal overtakes it.

use std::collections::VecDeque;
use std::time::Duration;

use quorate::{Node, ReadError};
use quorate_core::{Instant, Timer};

use crate::cut_off::AGE_MAX;
use crate::store::STEP;
use crate::{Command, LeaseId, Store};

/// The newest number of the store at some times, oldest first.
type Notes = VecDeque<(Instant, u64)>;

/// Reads the store once a second, and writes `Expire` for the leases that are due. Never ends.
pub(crate) async fn expire_leases(node: &Node<Store>, timer: &impl Timer) {
    let mut notes = Notes::new();
    loop {
        timer.sleep_until(timer.now() + INTERVAL).await;
        let (earlier, asked_at) = (notes.clone(), timer.now());
        let read = move |store: &Store| (store.last_number(), due(store, &earlier, asked_at));
        let read = node.read_stale(AGE_MAX, read).await;
        // A busy member is not cut off. If it stays busy, its notes get a gap.
        if matches!(read, Err(ReadError::Full { .. })) {
            continue;
        }
        // The time is taken after the read, so that all noted renewals are older than it.
        let now = timer.now();
        // After an outage or a suspension, the holders get the whole ttl to renew their leases.
        let has_gap = notes.back().is_some_and(|(at, _)| *at + AGE_MAX < now);
        let Some((number, due)) = read.ok().filter(|_| !has_gap) else {
            notes.clear();
            continue;
        };
        notes.push_back((now, number));
        while notes.get(1).is_some_and(|(at, _)| *at + STEP <= now) {
            notes.pop_front();
        }
        if !due.is_empty() {
            // After an error, the next round finds the same leases.
            _ = node.write(Command::Expire(due)).await;
        }
    }
}

/// Returns the leases that have had their number for their whole step.
fn due(store: &Store, notes: &Notes, now: Instant) -> Vec<(LeaseId, u64)> {
    let due = store.lease_steps().filter(|(_, number, step)| {
        let first_note = notes.get(notes.partition_point(|(_, newest)| newest < number));
        first_note.is_some_and(|(at, _)| *at + *step <= now)
    });
    due.map(|(id, number, _)| (id, number)).take(LEASES_MAX).collect()
}

const INTERVAL: Duration = Duration::from_secs(1);

/// The number of leases in one command, which must stay below 1 MiB.
const LEASES_MAX: usize = 10_000;
