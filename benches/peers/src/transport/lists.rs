//! A list stays full, while random entries are completed and new ones are inserted.

use std::collections::HashMap;
use std::hint::black_box;
use std::time::Duration;

use quorate_core::{Instant, SplitMix64};
use quorate_transport::WaitingList;
use tokio_util::time::DelayQueue;

use super::FAMILY;
use crate::report::{Peer, Row, peer, time};

pub fn rows(rounds: usize) -> Vec<Row> {
    let queue = peer("DelayQueue and HashMap", "of tokio-util 0.7", 5.0);
    let row = |name, peer, is_mixed| {
        FAMILY.row(name, peer, rounds, || ours(10_000, is_mixed), || theirs(10_000, is_mixed))
    };
    vec![
        row("waiting list, 10,000 entries", queue, false),
        row("waiting list, 10,000 entries, random timeouts", Peer { target: None, ..queue }, true),
    ]
}

/// Returns the nanoseconds for one completion and one insertion.
pub fn ours(count: usize, is_mixed: bool) -> f64 {
    let mut list = WaitingList::new(count);
    let now = Instant::default();
    measure(count, is_mixed, |completed, within| {
        black_box(completed.map(|id| list.complete(id).expect("it waits")));
        list.insert(now, within, 7_u64).expect("there is room")
    })
}

/// The map finds the entry of an id from the network, because a key of the queue is not a number.
fn theirs(count: usize, is_mixed: bool) -> f64 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.expect("there is room for a runtime");
    let _guard = runtime.enter();
    let mut queue = DelayQueue::new();
    let mut values = HashMap::new();
    let mut last_id = 0;
    let now = tokio::time::Instant::now();
    measure(count, is_mixed, |completed, within| {
        if let Some((key, value)) = completed.map(|id| values.remove(&id).expect("it waits")) {
            black_box((queue.remove(&key), value));
        }
        last_id += 1;
        values.insert(last_id, (queue.insert_at(last_id, now + within), 7_u64));
        last_id
    })
}

/// `replace` completes the entry with an id, inserts one with a timeout, and returns its id.
fn measure(
    count: usize,
    is_mixed: bool,
    mut replace: impl FnMut(Option<u64>, Duration) -> u64,
) -> f64 {
    let mut random = SplitMix64::new(1);
    let mut step = || {
        let within = if is_mixed { 1000 + random.below(30_000) } else { 10_000 };
        (random.below(count as u64) as usize, Duration::from_millis(within))
    };
    let mut ids: Vec<u64> = (0..count).map(|_| replace(None, step().1)).collect();
    let mut steps =
        std::iter::repeat_with(step).take(STEPS as usize).collect::<Vec<_>>().into_iter();
    time(STEPS, || {
        let (index, within) = steps.next().expect("there is one for each call");
        ids[index] = replace(Some(ids[index]), within);
    })
}

const STEPS: u32 = 500_000;
