//! Counts comparisons and allocations: no operation costs more than O(n log n).

#[expect(dead_code, reason = "the other test program uses the rest")]
mod cluster;

use std::cell::Cell;
use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};
use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::{DecodeError, Wire};
use quorate_crdt::{CausalLog, Crdt, Delta, GCounter, OrMap, OrSet, PnCounter, ReplicaId, RwSet};

use crate::cluster::{Cluster, Traffic, encode};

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

/// Returns the comparisons and the allocated bytes of `operation`.
fn work(operation: impl FnOnce()) -> [u64; 2] {
    COMPARISONS.set(0);
    let bytes = allocation_counter::measure(operation).bytes_total;
    [COMPARISONS.get(), bytes]
}

/// Asserts that the same job costs at most twice as much in the large case.
#[track_caller]
fn assert_about_equal(small: [u64; 2], large: [u64; 2]) {
    assert!(large[0] <= 2 * small[0] && large[1] <= 2 * small[1], "{small:?}, {large:?}");
}

/// Returns a set of `count` elements, each from another writer.
fn with_writers(count: u64) -> OrSet<Counted> {
    let mut set = OrSet::new(ReplicaId(0));
    for id in 1..=count {
        let mut other = OrSet::new(ReplicaId(id));
        let ((), delta) = other.mutate(|other| other.add(Counted(id)));
        assert!(set.apply(delta));
    }
    set
}

#[test]
fn the_delta_of_a_write_does_not_depend_on_the_elements_or_the_writers() {
    let cost = |count| {
        let mut set = with_writers(count);
        set.add(Counted(0));
        let mut copy = OrSet::new(ReplicaId(count + 1));
        copy.merge(&set);
        work(|| {
            let (_, delta) = set.mutate(|set| set.remove(&Counted(count / 2)));
            assert!(encode(&delta).len() < 50);
            assert!(copy.apply(delta));
        })
    };
    assert_about_equal(cost(1000), cost(10_000));
}

#[test]
fn additions_to_a_counter_allocate_nothing_and_share_one_entry() {
    let mut counter = PnCounter::new(ReplicaId(50));
    counter.add(1);
    for id in (1..=100).filter(|id| *id != 50) {
        let mut other = PnCounter::new(ReplicaId(id));
        other.add(1);
        counter.merge(&other);
    }

    let allocated = allocation_counter::measure(|| (0..1000).for_each(|_| counter.add(1)));
    assert_eq!(allocated.count_total, 0);
    assert_eq!(counter.value(), 1100);

    let ((), delta) = counter.mutate(|counter| (0..1000).for_each(|_| counter.add(1)));
    assert_eq!(encode(&delta).len(), 38);
}

#[test]
fn a_replicated_addition_costs_one_write_on_each_node() {
    let mut cluster = Cluster::<PnCounter>::new(3, |_| {});
    cluster.write(0, |counter| counter.add(1));
    cluster.run_for(2);
    cluster.traffic = Traffic::default();
    cluster.nodes.iter_mut().for_each(|node| node.log.clear());

    cluster.write(0, |counter| counter.add(1));
    (0..20).for_each(|_| cluster.step());

    assert!(cluster.are_equal());
    let records: Vec<Bytes> = cluster.nodes.iter().flat_map(|node| &node.log).map(encode).collect();
    let Traffic { messages, bytes, .. } = cluster.traffic;
    assert_eq!((messages, bytes), (6, 292), "messages and their bytes");
    assert_eq!((records.len(), records.concat().len()), (3, 78), "records and their bytes");
}

#[test]
fn the_keys_of_a_path_do_not_depend_on_the_entries_below_them() {
    let cost = |count| {
        let mut map: OrMap<Counted, u64> = OrMap::new(ReplicaId(1));
        for number in 0..count {
            map.add([Counted(number % 10), Counted(number)], number);
        }
        work(|| assert_eq!(map.keys([Counted(0); 0]).count(), 10))
    };
    assert_about_equal(cost(1000), cost(10_000));
}

#[test]
fn an_append_does_not_depend_on_the_length() {
    let cost = |count| {
        let mut log = CausalLog::new(ReplicaId(1));
        for number in 0..count {
            log.append(number);
        }
        // The index may double its capacity for one of them.
        [0, 1].map(|_| work(|| log.append(0))).into_iter().min().unwrap_or_default()
    };
    assert!(cost(10_000)[1] <= 2000 + cost(1000)[1]);
}

/// Returns the cost of `count` writes of node 0, ten in each step.
fn writes<T: Crdt>(cluster: &mut Cluster<T>, count: u64, change: impl Fn(&mut T, u64)) -> [u64; 2]
where
    Delta<T>: Wire,
{
    work(|| {
        for number in 0..count {
            cluster.write(0, |value| change(value, number));
            if number % 10 == 0 {
                cluster.step();
                cluster.nodes.iter_mut().for_each(|node| node.log.clear());
            }
        }
        cluster.run_for(2);
    })
}

#[test]
#[ignore = "campaign"]
fn a_member_that_is_down_does_not_make_writes_expensive() {
    let cost = |is_down| {
        let mut cluster = Cluster::<GCounter>::new(3, |_| {});
        cluster.run_for(1);
        if is_down {
            cluster.isolate(2);
        }
        writes(&mut cluster, 20_000, |counter, _| counter.add(1))
    };
    assert_about_equal(cost(false), cost(true));
}

#[test]
fn collecting_a_mark_does_not_depend_on_the_elements() {
    let cost = |count| {
        let mut cluster = Cluster::<RwSet<Counted>>::new(2, |_| {});
        cluster.write(0, |set| (0..count).for_each(|it| set.add(Counted(it))));
        cluster.run_for(2);
        let cost = writes(&mut cluster, 10, |set, it| _ = set.remove(&Counted(count / 2 + it)));
        let entries = format!("entries: {}", count - 10);
        assert!(format!("{:?}", cluster.value(1).diff(&Digest::default())).contains(&entries));
        // The index of the dots may double its capacity.
        [cost[0], 0]
    };
    assert_about_equal(cost(1000), cost(10_000));
}

#[test]
#[ignore = "campaign"]
fn former_starts_do_not_make_writes_expensive() {
    let cost = |restarts| {
        let mut cluster = Cluster::<OrSet<Counted>>::new(3, |_| {});
        for number in 0..restarts {
            cluster.restart(0);
            cluster.write(0, |set| set.add(Counted(number)));
            (0..10).for_each(|_| cluster.step());
        }
        cluster.run_for(61);
        writes(&mut cluster, 1000, |set, it| set.add(Counted(1000 + it)))
    };
    assert_about_equal(cost(1), cost(500));
}
