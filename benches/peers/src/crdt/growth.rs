//! The cost of our set at ten times the size. Both sizes run in turns, because the rows with peers
//! are minutes apart, and find the heap and the caches in different states.

use std::hint::black_box;

use quorate_crdt::{Crdt as _, OrSet, ReplicaId};

use super::sets::{CHANGES, fresh};
use crate::report::{growth, in_turns, time};

pub fn table(rounds: usize) -> String {
    let merges = in_turns(rounds, merge(100_000), merge(10_000));
    let changes = in_turns(rounds, change(1_000_000, rounds), change(100_000, rounds));
    growth(&[("set merge, 2 x 100,000", merges, 12.0), ("one change into 1,000,000", changes, 1.3)])
}

fn merge(count: u64) -> impl FnMut() -> f64 {
    let base = filled(count);
    let mut other = copy(&base, 2);
    for number in 0..count / 200 {
        other.remove(&(number * 7));
        other.add(count + number);
    }
    move || {
        let mut target = copy(&base, 1);
        time(1, || target.merge(black_box(&other)))
    }
}

fn change(count: u64, rounds: usize) -> impl FnMut() -> f64 {
    let mut target = filled(count);
    let mut writer = copy(&target, 4);
    let delta = |element| {
        let before = writer.digest();
        writer.add(element);
        writer.diff(&before)
    };
    let deltas: Vec<_> = (count..).take(rounds * CHANGES as usize).map(delta).collect();
    let mut deltas = deltas.into_iter();
    move || {
        let mut deltas = fresh(&mut deltas);
        time(CHANGES, || assert!(deltas.next().is_some_and(|it| target.apply(it))))
    }
}

/// Three replicas have added `count` elements.
fn filled(count: u64) -> OrSet<u64> {
    let mut all = OrSet::new(ReplicaId(5));
    for id in 1..=3 {
        let mut part = OrSet::new(ReplicaId(id));
        (id - 1..count).step_by(3).for_each(|element| part.add(element));
        all.merge(&part);
    }
    all
}

fn copy(set: &OrSet<u64>, id: u64) -> OrSet<u64> {
    let mut copy = OrSet::new(ReplicaId(id));
    copy.merge(set);
    copy
}
