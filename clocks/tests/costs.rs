//! The costs of clocks, as counts of bytes, allocations and comparisons instead of times.

#![expect(clippy::print_stdout, reason = "it says what it counted")]

use std::cell::Cell;
use std::cmp::Ordering;
use std::mem::size_of;

use allocation_counter::measure;
use quorate_clocks::{
    CausalContext, ClockBound, Dot, HybridClock, IntervalTreeClock, ManualSource, NodeId, Stamp,
    TimeSource, Timestamp, Unbounded, VersionVector, VersionedStore, Wall,
};

thread_local! {
    static COMPARED: Cell<u64> = const { Cell::new(0) };
    static TIME_READS: Cell<u64> = const { Cell::new(0) };
}

/// An id that counts its comparisons.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Counted(u64);

impl Ord for Counted {
    fn cmp(&self, other: &Self) -> Ordering {
        COMPARED.set(COMPARED.get() + 1);
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Counted {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

fn at(millis: u64) -> Timestamp {
    Timestamp::from_parts(millis, 0).expect("the value is in its range")
}

/// Checks twice that doubling the input costs at most 2.3 times as much.
fn check(what: &str, cost: impl Fn(u64) -> u64) {
    let [one, two, four] = [1_000, 2_000, 4_000].map(cost);
    println!("{what}: {one}, {two}, {four}");
    assert!(0 < one && two * 10 <= one * 23 && four * 10 <= two * 23, "{what}");
}

fn compared(work: impl FnOnce()) -> u64 {
    let before = COMPARED.get();
    work();
    COMPARED.get() - before
}

#[test]
fn costs_are_linear() {
    let vector = |ids: u64, from: u64| -> VersionVector<Counted> {
        (0..ids).map(|id| (Counted(2 * id + from), 1)).collect()
    };
    check("merge", |count| {
        let mut one = vector(count, 0);
        let other = vector(count, 1);
        compared(|| one.merge(&other))
    });
    check("union", |count| {
        let dots = |from| (0..count).map(move |id| Dot { by: Counted(id), counter: from + id % 5 });
        let mut one: CausalContext<Counted> = dots(1).collect();
        let other: CausalContext<Counted> = dots(3).collect();
        compared(|| one.union(&other))
    });
    check("join", |count| {
        let mut clocks = vec![IntervalTreeClock::seed()];
        while (clocks.len() as u64) < count {
            let forks: Vec<_> = clocks.iter_mut().map(IntervalTreeClock::fork).collect();
            clocks.extend(forks);
            clocks
                .iter_mut()
                .step_by(3)
                .for_each(|clock| clock.event().expect("the counter is small"));
        }
        let mut all = clocks.remove(0);
        clocks.truncate(usize::try_from(count).expect("the number is small") / 100);
        clocks.iter().for_each(|clock| all.join(&clock.peek()));
        let other = all.clone();
        measure(|| all.join(&other)).bytes_total
    });
    check("collect", |count| {
        let mut store = VersionedStore::default();
        for time in 1..=3 {
            (0..count).for_each(|key| {
                store.put_at(Counted(key), at(time), key).expect("the times are in order");
            });
        }
        compared(|| assert_eq!(store.collect(at(3)).versions as u64, 2 * count))
    });
}

#[test]
fn the_cost_of_a_collection_depends_only_on_the_garbage() {
    let mut store = VersionedStore::default();
    (0..10_000)
        .for_each(|key| store.put_at(Counted(key), at(1), key).expect("the times are in order"));
    store.put_at(Counted(7), at(2), 0).expect("the times are in order");
    let cost = compared(|| assert_eq!(store.collect(at(2)).versions, 1));
    assert!(cost < 100, "{cost} keys were compared for one that has garbage");
}

#[test]
fn frequent_operations_do_not_allocate() {
    let clock = HybridClock::builder(ManualSource::new(Wall(0)))
        .build()
        .expect("the default settings are valid");
    let vector: VersionVector = (0..20).map(|id| (NodeId(id), 1)).collect();
    let mut other = vector.clone();
    other.increment(NodeId(3)).expect("the counter is small");
    let mut store = VersionedStore::default();
    store.put_at("k", at(1), 1).expect("this is the first call");
    let allocated = measure(|| {
        clock.now().expect("the clock can issue a stamp");
        clock.observe(at(10)).expect("the clocks agree");
        assert!(vector < other);
        other.merge(&vector);
        assert!(store.get_at("k", at(1)).is_ok_and(|found| found.is_some()));
    });
    assert_eq!(allocated.count_total, 0);
}

/// A source that counts its reads, which take most of the time of a timestamp.
struct CountedSource(ManualSource);

impl TimeSource for CountedSource {
    fn wall(&self) -> Wall {
        TIME_READS.set(TIME_READS.get() + 1);
        self.0.wall()
    }

    fn bound(&self) -> Result<ClockBound, Unbounded> {
        TIME_READS.set(TIME_READS.get() + 1);
        self.0.bound()
    }
}

#[test]
fn a_timestamp_reads_the_time_once_and_allocates_nothing() {
    let source = CountedSource(ManualSource::new(Wall(0)));
    let clock = HybridClock::builder(source).build().expect("the default settings are valid");
    TIME_READS.set(0);
    let allocated = measure(|| {
        for _ in 0..1_000 {
            clock.now().expect("the clock can issue a stamp");
        }
    });
    assert_eq!((TIME_READS.get(), allocated.count_total), (1_000, 0));
}

#[test]
fn the_next_dot_of_a_hinted_id_needs_no_search() {
    let dot = |id, counter| Dot { by: Counted(id), counter };
    let mut seen: CausalContext<Counted> = (0..100).map(|id| dot(id, 1)).collect();
    let mut hint = 0;
    assert!(seen.insert_hinted(dot(50, 2), &mut hint));
    assert_eq!(compared(|| assert!(seen.insert_hinted(dot(50, 3), &mut hint))), 0);
}

/// Returns the overhead in bytes of a version, for 10,000 keys with `versions` versions each.
fn beside<V>(versions: u64, value: impl Fn() -> V) -> u64 {
    let keys = 10_000;
    let mut store = None;
    let allocated = measure(|| {
        let mut filled = VersionedStore::default();
        for time in 0..versions {
            (0..keys).for_each(|key: u64| {
                filled.put_at(key, at(time), value()).expect("the times are in order");
            });
        }
        store = Some(filled);
    });
    // Memory that values own elsewhere is not overhead.
    let mut kept = None;
    let held = measure(|| kept = Some(value())).bytes_current.unsigned_abs();
    let known = keys * (8 + versions * (size_of::<V>() as u64 + held));
    (allocated.bytes_current.unsigned_abs() - known).div_ceil(keys * versions)
}

#[test]
fn a_version_takes_at_most_24_bytes_beside_key_and_value() {
    assert_eq!((size_of::<Timestamp>(), size_of::<Stamp>()), (8, 16));
    for (versions, most) in [(1, 80), (10, 24), (50, 16)] {
        let found = beside(versions, || Box::new(7_u64));
        println!("{versions} versions of each key: {found} bytes beside key and value");
        assert!(found <= most, "{versions} versions of each key: {found} bytes");
    }
    // An `Option` of a number needs room for its tag.
    assert!(beside(20, || 7_u64) <= 24);
}
