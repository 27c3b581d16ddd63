//! Properties of the clocks, for any history.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use quorate_clocks::{
    CausalContext, Dot, DottedVersion, DvvSet, IntervalTreeClock, Revision, RevisionStore,
    Timestamp, VersionVector, VersionedStore,
};

mod stores;

type Model = BTreeMap<u8, u64>;

fn vector(model: &Model) -> VersionVector<u8> {
    model.iter().map(|(id, counter)| (*id, *counter)).collect()
}

fn counters() -> impl Strategy<Value = Model> {
    prop::collection::btree_map(0..12_u8, 1..4_u64, 0..10)
}

/// Compares two models as plain sets of events.
fn order<T: Ord>(one: &BTreeSet<T>, other: &BTreeSet<T>) -> Option<Ordering> {
    match (one.is_subset(other), other.is_subset(one)) {
        (true, true) => Some(Ordering::Equal),
        (true, false) => Some(Ordering::Less),
        (false, true) => Some(Ordering::Greater),
        (false, false) => None,
    }
}

fn events(model: &Model) -> BTreeSet<(u8, u64)> {
    model.iter().flat_map(|(id, counter)| (1..=*counter).map(|it| (*id, it))).collect()
}

proptest! {
    #[test]
    fn a_vector_behaves_like_a_set_of_events(a in counters(), b in counters()) {
        let one = vector(&a);
        let other = vector(&b);
        prop_assert_eq!(one.partial_cmp(&other), order(&events(&a), &events(&b)));
        prop_assert_eq!(one.partial_cmp(&vector(&a)), Some(Ordering::Equal));
        prop_assert_eq!(one.is_concurrent(&other), one.partial_cmp(&other).is_none());
        let mut both = one.clone();
        both.merge(&other);
        let all: BTreeSet<_> = events(&a).union(&events(&b)).copied().collect();
        prop_assert_eq!(dots_of(&CausalContext::from(&both)), all);
        let common: BTreeSet<_> = events(&a).intersection(&events(&b)).copied().collect();
        prop_assert_eq!(dots_of(&CausalContext::from(&one.intersect(&other))), common);
        prop_assert!(both.dominates(&one) && both.dominates(&other));
    }

    #[test]
    fn a_context_behaves_like_a_set_of_dots(a in dots(), b in dots()) {
        let (one, other): (CausalContext<u8>, CausalContext<u8>) =
            (a.iter().copied().map(dot).collect(), b.iter().copied().map(dot).collect());
        prop_assert_eq!(&dots_of(&one), &a);
        for id in 0..4 {
            for counter in 0..12 {
                let is_there = a.contains(&(id, counter));
                prop_assert_eq!(one.contains(&dot((id, counter))), is_there);
            }
        }
        let mut both = one.clone();
        both.union(&other);
        prop_assert_eq!(dots_of(&both), a.union(&b).copied().collect());
        prop_assert_eq!(dots_of(&one.difference(&other)), a.difference(&b).copied().collect());
        // Contexts with the same dots are equal, regardless of the order of insertion.
        prop_assert_eq!(both, a.union(&b).copied().map(dot).collect());
        let follows = |(id, counter): &(u8, u64)| *counter == 1 || a.contains(&(*id, counter - 1));
        let is_whole = a.iter().all(follows);
        prop_assert_eq!(one.vector().is_some(), is_whole);
    }

    #[test]
    fn a_hint_never_changes_the_result_of_an_insertion(
        steps in prop::collection::vec((0..4_u8, 0..8_u64, 0..6_usize), 0..60),
    ) {
        let mut plain = CausalContext::default();
        let mut hinted = CausalContext::default();
        for (by, counter, mut hint) in steps {
            let is_new = plain.insert(Dot { by, counter });
            prop_assert_eq!(hinted.insert_hinted(Dot { by, counter }, &mut hint), is_new);
            prop_assert_eq!(&hinted, &plain);
        }
    }
}

fn dots() -> impl Strategy<Value = BTreeSet<(u8, u64)>> {
    prop::collection::btree_set((0..4_u8, 1..12_u64), 0..30)
}

fn dot((by, counter): (u8, u64)) -> Dot<u8> {
    Dot { by, counter }
}

fn dots_of(context: &CausalContext<u8>) -> BTreeSet<(u8, u64)> {
    context.ranges().flat_map(|(id, range)| range.map(|counter| (*id, counter))).collect()
}

/// A step of several replicas that store one key.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A write at one replica, by a client that has read an earlier state of another one.
    Write {
        at: u8,
        read: u8,
        steps_ago: u8,
    },
    Sync {
        to: u8,
        from: u8,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        (0..4_u8, 0..4_u8, 0..4_u8).prop_map(|(at, read, steps_ago)| Step::Write {
            at,
            read,
            steps_ago
        }),
        (0..4_u8, 0..4_u8).prop_map(|(to, from)| Step::Sync { to, from }),
    ];
    prop::collection::vec(step, 0..40)
}

/// The complete history of a key at one replica.
#[derive(Clone, Debug, Default)]
struct History {
    /// The numbers of the known writes.
    known: BTreeSet<usize>,
}

impl History {
    /// Returns the writes that no known write replaces.
    fn live(&self, pasts: &[BTreeSet<usize>]) -> BTreeSet<usize> {
        let is_live = |write: &usize| !self.known.iter().any(|it| pasts[*it].contains(write));
        self.known.iter().copied().filter(is_live).collect()
    }
}

/// The result of some steps.
struct Played {
    replicas: Vec<DvvSet<usize, u8>>,
    /// For each replica, the writes that it knows and that were not replaced.
    live: Vec<BTreeSet<usize>>,
    /// For each write, all writes that its writer had seen.
    versions: Vec<DottedVersion<u8>>,
    pasts: Vec<BTreeSet<usize>>,
}

/// Applies `steps` to sets of siblings and to complete histories. Calls `prune` after each step.
fn play(
    steps: &[Step],
    prune: impl Fn(&mut DvvSet<usize, u8>, u8),
) -> Result<Played, TestCaseError> {
    let mut replicas = vec![(DvvSet::default(), History::default()); 4];
    let mut before = vec![replicas.clone()];
    let (mut pasts, mut versions): (Vec<BTreeSet<usize>>, _) = (Vec::new(), Vec::new());
    for step in steps {
        match *step {
            Step::Write { at, read, steps_ago } => {
                let then = &before[before.len().saturating_sub(1 + usize::from(steps_ago))];
                let (seen, history) = &then[usize::from(read)];
                let (siblings, known) = &mut replicas[usize::from(at)];
                let write = pasts.len();
                let dot = siblings.update(&seen.context(), write, at).expect("the count is small");
                versions.push(DottedVersion::new(dot, seen.context()));
                // A reader has seen the live values, and the ones that they replaced.
                pasts.push(history.known.clone());
                known.known.extend(history.known.iter().copied());
                known.known.insert(write);
            }
            Step::Sync { to, from } => {
                let (other, known) = replicas[usize::from(from)].clone();
                let (siblings, own) = &mut replicas[usize::from(to)];
                siblings.sync(&other);
                let once = siblings.clone();
                siblings.sync(&other);
                prop_assert_eq!(&once, siblings, "a repeated merge has no effect");
                own.known.extend(known.known);
            }
        }
        for (me, (siblings, _)) in (0..).zip(&mut replicas) {
            prune(siblings, me);
        }
        before.push(replicas.clone());
    }
    let live = replicas.iter().map(|(_, history)| history.live(&pasts)).collect();
    let replicas = replicas.into_iter().map(|(siblings, _)| siblings).collect();
    Ok(Played { replicas, live, versions, pasts })
}

fn values(siblings: &DvvSet<usize, u8>) -> BTreeSet<usize> {
    siblings.values().copied().collect()
}

proptest! {
    #[test]
    fn siblings_are_the_writes_that_were_not_replaced(steps in steps()) {
        let Played { replicas, live, .. } = play(&steps, |_, _| {})?;
        for (siblings, live) in replicas.iter().zip(live) {
            prop_assert_eq!(values(siblings), live);
        }
    }

    #[test]
    fn the_order_of_merges_makes_no_difference(steps in steps()) {
        let Played { replicas, .. } = play(&steps, |_, _| {})?;
        let in_order = |order: [usize; 4]| {
            let mut all = DvvSet::default();
            order.iter().for_each(|at| all.sync(&replicas[*at]));
            all
        };
        prop_assert_eq!(in_order([0, 1, 2, 3]), in_order([3, 1, 0, 2]));
        let mut left = replicas[0].clone();
        let mut right = replicas[1].clone();
        left.sync(&replicas[1]);
        right.sync(&replicas[2]);
        left.sync(&replicas[2]);
        let mut other = replicas[0].clone();
        other.sync(&right);
        prop_assert_eq!(left, other);
    }

    #[test]
    fn pruning_loses_no_write(steps in steps(), limit in 0..3_usize) {
        let prune = |siblings: &mut DvvSet<usize, u8>, me| _ = siblings.prune(limit, &me);
        let Played { replicas, live, .. } = play(&steps, prune)?;
        for (siblings, live) in replicas.iter().zip(live) {
            let values = values(siblings);
            prop_assert!(live.is_subset(&values), "{live:?} are live, {values:?} are there");
        }
    }

    /// Pruned versions are never ordered wrongly. Without pruning, every order is found.
    #[test]
    fn a_version_that_compares_as_newer_is_newer(steps in steps(), limit in 0..4_usize) {
        let prune = |siblings: &mut DvvSet<usize, u8>, me| {
            if limit < 3 {
                siblings.prune(limit, &me);
            }
        };
        let Played { mut versions, pasts, .. } = play(&steps, prune)?;
        if limit < 3 {
            versions.iter_mut().for_each(|version| _ = version.prune(limit));
        }
        for (one, first) in versions.iter().enumerate() {
            for (other, second) in versions.iter().enumerate() {
                let is_older = pasts[other].contains(&one);
                let is_told = first < second;
                prop_assert!(is_older || !is_told, "{first} is not before {second}");
                prop_assert!(is_told || !is_older || limit < 3, "{first} is before {second}");
            }
        }
    }
}

/// This is why `VersionVector` has no method for pruning.
#[test]
fn a_pruned_version_vector_makes_new_values_look_old() {
    let newer: VersionVector<char> = [('a', 5), ('b', 1)].into_iter().collect();
    let older: VersionVector<char> = [('a', 3), ('b', 1)].into_iter().collect();
    assert!(older < newer);
    let pruned = newer.iter().filter(|(id, _)| **id != 'a').map(|(id, counter)| (*id, counter));
    assert!(pruned.collect::<VersionVector<_>>() < older, "the newer value looks old");
}

/// Pruned version vectors without a dot break the property above.
#[test]
fn histories_with_pruned_version_vectors_lose_values() {
    let mut runner = TestRunner::deterministic();
    let mut lies = 0;
    for _ in 0..500 {
        let steps = steps().new_tree(&mut runner).expect("it makes histories").current();
        let Played { versions, pasts, .. } = play(&steps, |_, _| {}).expect("its laws hold");
        let vector = |version: &DottedVersion<u8>| {
            let all = DottedVersion::context([version]);
            let mut counters: Vec<_> = all.iter().map(|(id, counter)| (counter, *id)).collect();
            counters.sort_unstable();
            let kept = counters.into_iter().rev().take(2);
            kept.map(|(counter, id)| (id, counter)).collect::<VersionVector<u8>>()
        };
        let vectors: Vec<_> = versions.iter().map(vector).collect();
        for (one, first) in vectors.iter().enumerate() {
            let is_lie = |(other, second): (usize, &VersionVector<u8>)| {
                first < second && !pasts[other].contains(&one)
            };
            lies += vectors.iter().enumerate().filter(|it| is_lie(*it)).count();
        }
    }
    assert!(100 < lies, "{lies} values were lost");
}

/// A step of clocks that join and leave.
#[derive(Clone, Copy, Debug)]
enum Life {
    Event(usize),
    Fork(usize),
    Join(usize, usize),
    Message(usize, usize),
}

fn lives() -> impl Strategy<Value = Vec<Life>> {
    let who = || 0..8_usize;
    let step = prop_oneof![
        3 => who().prop_map(Life::Event),
        2 => who().prop_map(Life::Fork),
        1 => (who(), who()).prop_map(|(to, from)| Life::Join(to, from)),
        2 => (who(), who()).prop_map(|(to, from)| Life::Message(to, from)),
    ];
    prop::collection::vec(step, 0..60)
}

proptest! {
    #[test]
    fn an_interval_tree_clock_behaves_like_a_set_of_events(steps in lives()) {
        let mut clocks = vec![(IntervalTreeClock::seed(), BTreeSet::new())];
        for (number, step) in steps.into_iter().enumerate() {
            let count = clocks.len();
            match step {
                Life::Event(at) => {
                    let (clock, events) = &mut clocks[at % count];
                    clock.event().expect("the counter is small");
                    events.insert(number);
                }
                Life::Fork(at) => {
                    let (clock, events) = &mut clocks[at % count];
                    let fork = (clock.fork(), events.clone());
                    clocks.push(fork);
                }
                Life::Join(to, from) if to % count != from % count => {
                    let (other, events) = clocks[from % count].clone();
                    clocks[to % count].0.join(&other);
                    clocks[to % count].1.extend(events);
                    clocks.remove(from % count);
                }
                Life::Message(to, from) => {
                    let (other, events) = clocks[from % count].clone();
                    let (clock, own) = &mut clocks[to % count];
                    clock.join(&other.peek());
                    own.extend(events);
                }
                Life::Join(..) => {}
            }
            for (one, events) in &clocks {
                for (other, others) in &clocks {
                    prop_assert_eq!(one.compare(other), order(events, others), "{} {}", one, other);
                }
            }
        }
    }
}
