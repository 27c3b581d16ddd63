//! Plays random histories on several replicas, and compares each value with an oracle.
//!
//! The oracle has the events that a replica knows, and for each event those that its author had
//! seen. It knows no dots. Each type has one rule for the meaning of its events: see `models`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::{SplitMix64, Wire};
use quorate_crdt::{Crdt, Delta, ReplicaId};

use crate::models;

/// The meaning of one type of value.
pub(crate) trait Model {
    type Value: Crdt + Debug + Eq;
    type Change: Clone + Debug;

    /// Returns a random change.
    fn change(random: &mut SplitMix64) -> Self::Change;

    /// Makes a change. Returns whether it was accepted.
    fn play(value: &mut Self::Value, change: &Self::Change) -> bool;

    /// Returns the content of the value.
    fn read(value: &Self::Value) -> String;

    /// Returns the content that `events` should have.
    fn expect(events: &Events<'_, Self::Change>) -> String;
}

/// An event: a change, its author, and the events that the author had seen.
#[derive(Clone, Debug)]
pub(crate) struct Event<C> {
    pub(crate) change: C,
    pub(crate) by: u64,
    pub(crate) seen: BTreeSet<usize>,
}

/// The events that one replica knows.
pub(crate) struct Events<'a, C> {
    pub(crate) all: &'a [Event<C>],
    pub(crate) known: &'a BTreeSet<usize>,
}

impl<'a, C> Events<'a, C> {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &'a Event<C>)> {
        self.known.iter().map(|at| (*at, &self.all[*at]))
    }

    /// Returns whether the author of a known event, for which `is_later` holds, had seen `at`.
    pub(crate) fn was_seen_by(&self, at: usize, is_later: impl Fn(&C) -> bool) -> bool {
        self.iter().any(|(_, it)| it.seen.contains(&at) && is_later(&it.change))
    }

    /// Returns whether the author of `later` had seen `earlier`.
    pub(crate) fn is_cause(&self, earlier: usize, later: usize) -> bool {
        self.all[later].seen.contains(&earlier)
    }
}

/// A replica, and the events that it knows.
struct Replica<V> {
    value: V,
    known: BTreeSet<usize>,
    /// The last digests that it has sent, with its events at that time.
    digests: Vec<(Digest, BTreeSet<usize>)>,
}

struct World<M: Model> {
    replicas: Vec<Replica<M::Value>>,
    events: Vec<Event<M::Change>>,
    random: SplitMix64,
}

impl<M: Model> World<M>
where
    Delta<M::Value>: Wire,
{
    fn new(seed: u64) -> Self {
        let replica = |id| Replica {
            value: M::Value::new(ReplicaId(id)),
            known: BTreeSet::new(),
            digests: vec![(Digest::default(), BTreeSet::new())],
        };
        let random = SplitMix64::new(seed);
        Self { replicas: (1..=3).map(replica).collect(), events: Vec::new(), random }
    }

    fn pick(&mut self, count: usize) -> usize {
        usize::try_from(self.random.below(count as u64)).expect("it is below `count`")
    }

    fn step(&mut self) {
        let at = self.pick(self.replicas.len());
        match self.pick(10) {
            0..5 => self.change(at),
            5 => self.merge(at),
            6..9 => self.send_delta(at),
            _ => self.collect(at),
        }
        self.check(at);
    }

    fn change(&mut self, at: usize) {
        let change = M::change(&mut self.random);
        let replica = &mut self.replicas[at];
        if M::play(&mut replica.value, &change) {
            let event = Event { change, by: at as u64 + 1, seen: replica.known.clone() };
            replica.known.insert(self.events.len());
            self.events.push(event);
        }
        let digest = digest(&replica.value);
        replica.digests.push((digest, replica.known.clone()));
    }

    /// Merges the whole value of another replica.
    fn merge(&mut self, to: usize) {
        let from = self.pick(self.replicas.len());
        if from != to {
            let [from, to] = self.replicas.get_disjoint_mut([from, to]).expect("they differ");
            to.value.merge(&from.value);
            to.known.extend(&from.known);
        }
    }

    /// Applies the delta that another replica has made for an old digest of any replica.
    fn send_delta(&mut self, to: usize) {
        let (from, asker) = (self.pick(self.replicas.len()), self.pick(self.replicas.len()));
        let number = self.pick(self.replicas[asker].digests.len());
        let (digest, base) = self.replicas[asker].digests[number].clone();
        let delta = self.replicas[from].value.diff(&digest);
        let events = self.replicas[from].known.clone();
        let to = &mut self.replicas[to];
        let before = M::read(&to.value);
        if to.value.apply(sent(&delta)) {
            to.known.extend(events);
        } else {
            assert!(!base.is_subset(&to.known), "the delta is complete");
            assert_eq!(M::read(&to.value), before, "a refused delta changes nothing");
        }
    }

    /// Removes garbage, by the last digests that the others have sent, or by new ones.
    fn collect(&mut self, at: usize) {
        if self.random.below(2) == 0 {
            for replica in &mut self.replicas {
                replica.digests.push((digest(&replica.value), replica.known.clone()));
            }
        }
        let others = self.replicas.iter().enumerate().filter(|(other, _)| *other != at);
        let digests: Vec<Digest> =
            others.filter_map(|(_, it)| Some(it.digests.last()?.0.clone())).collect();
        self.replicas[at].value.collect(&digests);
    }

    fn check(&self, at: usize) {
        let Replica { value, known, .. } = &self.replicas[at];
        let expected = M::expect(&Events { all: &self.events, known });
        assert_eq!(M::read(value), expected, "replica {}: {:#?}", at + 1, self.events);
    }

    /// Lets all replicas learn everything, each in another way.
    fn converge(&mut self) {
        for at in 1..3 {
            let delta = self.replicas[at].value.diff(&self.replicas[0].value.digest());
            assert!(self.replicas[0].value.apply(sent(&delta)));
            let known = self.replicas[at].known.clone();
            self.replicas[0].known.extend(known);
        }
        let [first, second, third] = &mut self.replicas[..] else {
            unreachable!("there are three")
        };
        second.value.merge(&first.value);
        assert!(third.value.apply(sent(&second.value.diff(&third.value.digest()))));
        second.known.extend(&first.known);
        third.known.extend(&first.known);
        assert_eq!(first.value, second.value);
        assert_eq!(second.value, third.value);
        (0..3).for_each(|at| self.check(at));
        // The whole value, as in a file.
        let mut copy = M::Value::new(ReplicaId(9));
        assert!(copy.apply(sent(&self.replicas[0].value.diff(&Digest::default()))));
        assert_eq!(copy, self.replicas[0].value);
    }
}

fn digest(value: &impl Crdt) -> Digest {
    let digest = value.digest();
    assert_eq!(Digest::decode(&mut encoded(&digest)), Ok(digest.clone()));
    digest
}

/// Encodes and decodes a delta.
fn sent<T: Crdt>(delta: &Delta<T>) -> Delta<T>
where
    Delta<T>: Wire,
{
    let mut bytes = encoded(delta);
    let read = Delta::decode(&mut bytes).expect("the delta was just written");
    assert!(bytes.is_empty() && read == *delta);
    read
}

fn encoded(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

fn check<M: Model>()
where
    Delta<M::Value>: Wire,
{
    for seed in 0..HISTORIES {
        announce(seed);
        let mut world = World::<M>::new(seed);
        (0..1 + seed % 40).for_each(|_| world.step());
        world.converge();
    }
}

#[expect(clippy::print_stdout, reason = "only the output of a failed test is shown")]
fn announce(seed: u64) {
    println!("seed {seed}");
}

const HISTORIES: u64 = 1000;

/// Counts how often each item occurs.
pub(crate) fn sorted<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let counts: BTreeMap<T, ()> = items.into_iter().map(|it| (it, ())).collect();
    counts.into_keys().collect()
}

#[test]
fn an_element_is_present_if_a_removal_has_not_seen_an_add() {
    check::<models::Set>();
}

#[test]
fn a_removal_wins_over_concurrent_adds() {
    check::<models::RemoveWins>();
}

#[test]
fn a_counter_sums_up() {
    check::<models::Growing>();
}

#[test]
fn a_reset_takes_exactly_what_it_has_seen() {
    check::<models::Counter>();
}

#[test]
fn a_quota_is_never_exceeded() {
    check::<models::Quota>();
}

#[test]
fn concurrent_writes_stay_until_a_write_has_seen_them() {
    check::<models::Register>();
}

#[test]
fn the_latest_write_wins() {
    check::<models::Latest>();
}

#[test]
fn the_latest_change_of_each_key_wins() {
    check::<models::LatestOfKeys>();
}

#[test]
fn a_deletion_takes_exactly_what_it_has_seen() {
    check::<models::Document>();
}

#[test]
fn operations_come_after_their_causes() {
    check::<models::Log>();
}
