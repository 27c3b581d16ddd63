//! Operations on interval tree clocks and siblings, compared with sets of events.
//!
//! Each step has two bytes: the operation, and the clocks or replicas.

#![no_main]

use std::cmp::Ordering;
use std::collections::BTreeSet;

use libfuzzer_sys::fuzz_target;
use quorate_clocks::{DvvSet, IntervalTreeClock};

type Events = BTreeSet<usize>;

fuzz_target!(|input: &[u8]| {
    let steps = input.chunks_exact(2).take(200).map(|step| (step[0], usize::from(step[1])));
    let steps: Vec<(u8, usize)> = steps.collect();
    trees(&steps);
    siblings(&steps);
});

fn trees(steps: &[(u8, usize)]) {
    let mut clocks = vec![(IntervalTreeClock::seed(), Events::new())];
    for (number, (kind, places)) in steps.iter().enumerate() {
        let one = places % clocks.len();
        let other = places / 16 % clocks.len();
        match kind % 4 {
            0 => {
                clocks[one].0.event().expect("the clock is not exhausted");
                clocks[one].1.insert(number);
            }
            1 if clocks.len() < 16 => {
                let fork = (clocks[one].0.fork(), clocks[one].1.clone());
                clocks.push(fork);
            }
            _ if one == other => {}
            kind => {
                let (clock, events) = clocks[other].clone();
                let clock = if kind == 3 { clock } else { clock.peek() };
                clocks[one].0.join(&clock);
                clocks[one].1.extend(events);
                if kind == 3 {
                    clocks.remove(other);
                }
            }
        }
    }
    for (one, events) in &clocks {
        for (other, other_events) in &clocks {
            let expected = match (events.is_subset(other_events), other_events.is_subset(events)) {
                (true, true) => Some(Ordering::Equal),
                (true, false) => Some(Ordering::Less),
                (false, true) => Some(Ordering::Greater),
                (false, false) => None,
            };
            assert_eq!(one.compare(other), expected, "{one} {other}");
        }
    }
}

/// Synchronizes replicas, and writes to them. A write replaces the siblings that a client has read
/// from any replica.
fn siblings(steps: &[(u8, usize)]) {
    // Each replica has its siblings, and all writes that it knows.
    let mut replicas = vec![(DvvSet::<usize, u8>::default(), Events::new()); 4];
    // For each write, the writes that its client knew.
    let mut pasts: Vec<Events> = Vec::new();
    for (kind, places) in steps {
        let one = places % 4;
        let other = places / 4 % 4;
        let (other_siblings, other_writes) = replicas[other].clone();
        let (siblings, writes) = &mut replicas[one];
        if kind % 2 == 0 {
            siblings.sync(&other_siblings);
        } else {
            let node = u8::try_from(one).expect("there are four replicas");
            let context = other_siblings.context();
            siblings.update(&context, pasts.len(), node).expect("the counters are small");
            writes.insert(pasts.len());
            pasts.push(other_writes.clone());
        }
        writes.extend(other_writes);
    }
    for (siblings, writes) in &replicas {
        let is_current = |write: &usize| !writes.iter().any(|it| pasts[*it].contains(write));
        let current: Events = writes.iter().copied().filter(is_current).collect();
        assert_eq!(siblings.values().copied().collect::<Events>(), current);
    }
}
