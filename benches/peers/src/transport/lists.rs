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
    let now = Instant::default();
    measure(count, is_mixed, || {
        let mut list = WaitingList::new(count);
        move |completed: Option<u64>, within| {
            black_box(completed.map(|id| list.complete(id).expect("it waits")));
            list.insert(now, within, 7_u64).expect("there is room")
        }
    })
}

/// The map finds the entry of an id from the network, because a key of the queue is not a number.
fn theirs(count: usize, is_mixed: bool) -> f64 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.expect("there is room for a runtime");
    let _guard = runtime.enter();
    let now = tokio::time::Instant::now();
    measure(count, is_mixed, || {
        let mut queue = DelayQueue::new();
        let mut values = HashMap::new();
        let mut last_id = 0;
        move |completed: Option<u64>, within| {
            if let Some((key, value)) = completed.map(|id| values.remove(&id).expect("it waits")) {
                black_box((queue.remove(&key), value));
            }
            last_id += 1;
            values.insert(last_id, (queue.insert_at(last_id, now + within), 7_u64));
            last_id
        }
    })
}

/// `new_list` returns a function that completes the entry with an id, inserts one with a timeout,
/// and returns its id.
///
/// A first list records the steps, and a second one repeats them. Otherwise the time would include
/// the cache misses of the table `ids`, while a real id arrives in a response. Only the last steps
/// count, because a list takes new memory from the system until it has its final size.
fn measure<L>(count: usize, is_mixed: bool, new_list: impl Fn() -> L) -> f64
where
    L: FnMut(Option<u64>, Duration) -> u64,
{
    let mut random = SplitMix64::new(1);
    let mut replace = new_list();
    let mut ids = vec![None; count];
    let mut steps = Vec::new();
    for step in 0..count + 2 * STEPS as usize {
        let index = if step < count { step } else { random.below(count as u64) as usize };
        let within = if is_mixed { 1000 + random.below(30_000) } else { 10_000 };
        let within = Duration::from_millis(within);
        steps.push((ids[index], within));
        ids[index] = Some(replace(ids[index], within));
    }
    replace = new_list();
    let mut steps = steps.into_iter();
    let mut next_step = || {
        let (completed, within) = steps.next().expect("there is one for each call");
        black_box(replace(completed, within));
    };
    (0..count + STEPS as usize).for_each(|_| next_step());
    time(STEPS, next_step)
}

const STEPS: u32 = 500_000;
