//! Counts comparisons and allocations: no operation costs more than O(n log n).

use std::cell::Cell;
use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};
use quorate_crdt::quorate_core::{DecodeError, Wire};
use quorate_crdt::{Crdt, Delta, Digest, OrSet, ReplicaId, RwSet};

thread_local! {
    static COMPARISONS: Cell<u64> = const { Cell::new(0) };
}

/// An element that counts how often it is compared.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Counted(u64);

impl Ord for Counted {
    fn cmp(&self, other: &Self) -> Ordering {
        COMPARISONS.set(COMPARISONS.get() + 1);
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Counted {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Wire for Counted {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        u64::decode(input).map(Self)
    }
}

/// Two sets of about `count` elements, which differ in a tenth of them.
struct Pair {
    one: RwSet<Counted>,
    other: RwSet<Counted>,
    whole: Bytes,
}

impl Pair {
    fn new(count: u64) -> Self {
        let mut one = RwSet::new(ReplicaId(1));
        // The order of the elements is not that of their names.
        (0..count).for_each(|it| one.add(Counted(it * 7919 % count)));
        let mut other = RwSet::new(ReplicaId(2));
        other.merge(&one);
        (0..count / 10).for_each(|it| _ = one.remove(&Counted(it * 3)));
        (0..count / 10).for_each(|it| other.add(Counted(count + it)));
        let mut whole = BytesMut::new();
        one.diff(&Digest::default()).encode(&mut whole);
        Self { one, other, whole: whole.freeze() }
    }
}

/// Returns the number of comparisons and of allocations.
fn cost(operation: &dyn Fn(&mut Pair), count: u64) -> [u64; 2] {
    let mut pair = Pair::new(count);
    COMPARISONS.set(0);
    let allocations = allocation_counter::measure(|| operation(&mut pair)).count_total;
    [COMPARISONS.get(), allocations]
}

#[track_caller]
fn check(operation: &dyn Fn(&mut Pair)) {
    let costs = [4096, 8192, 16_384].map(|count| cost(operation, count));
    for [before, after] in [[costs[0], costs[1]], [costs[1], costs[2]]] {
        for (before, after) in before.into_iter().zip(after) {
            // Small numbers of allocations do not depend on the size.
            assert!(after <= 40 + before * 23 / 10, "{costs:?}");
        }
    }
}

#[test]
fn merging_takes_linear_time() {
    check(&|pair| pair.one.merge(&pair.other));
}

#[test]
fn a_difference_takes_linear_time() {
    check(&|pair| drop(pair.one.diff(&pair.other.digest())));
    check(&|pair| {
        let delta = pair.one.diff(&pair.other.digest());
        assert!(pair.other.apply(delta));
    });
}

#[test]
fn collecting_takes_linear_time() {
    check(&|pair| {
        pair.other.merge(&pair.one);
        pair.one.merge(&pair.other);
        let digest = pair.other.digest();
        pair.one.collect(&[digest]);
    });
}

#[test]
fn decoding_takes_linear_time() {
    check(&|pair| {
        let delta = Delta::<RwSet<Counted>>::decode(&mut pair.whole.clone());
        assert!(delta.is_ok());
    });
}

#[test]
fn a_single_change_does_not_depend_on_the_size() {
    let cost = |count: u64| {
        let mut set = OrSet::new(ReplicaId(1));
        (0..count).for_each(|it| set.add(Counted(it)));
        let mut writer = OrSet::new(ReplicaId(2));
        writer.merge(&set);
        let before = writer.digest();
        writer.add(Counted(count / 2));
        let delta = writer.diff(&before);
        COMPARISONS.set(0);
        let used = allocation_counter::measure(|| assert!(set.apply(delta)));
        [COMPARISONS.get(), used.count_total]
    };
    let (small, large) = (cost(1000), cost(100_000));
    assert!(large[0] <= 3 * small[0] && large[1] <= small[1] + 5, "{small:?} {large:?}");
}

#[test]
fn a_few_changes_do_not_copy_the_index() {
    let mut writer = OrSet::new(ReplicaId(1));
    (0..10_000).for_each(|it| writer.add(it));
    let mut set = OrSet::new(ReplicaId(2));
    set.merge(&writer);
    let bytes = [10_000, 10_002].map(|first| {
        writer.add(first);
        writer.add(first + 1);
        let delta = writer.diff(&set.digest());
        allocation_counter::measure(|| assert!(set.apply(delta))).bytes_total
    });
    // The index may double its capacity for one of the deltas.
    assert!(bytes[0].min(bytes[1]) < 4096, "{bytes:?}");
}
