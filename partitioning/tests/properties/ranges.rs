//! Compares `RangeMap` with a plain map of first keys, and checks that clients find ranges although
//! their caches and the servers are outdated.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_partitioning::quorate_core::Instant;
use quorate_partitioning::range_map::{Descriptor, KeyRange, MergeError};
use quorate_partitioning::{
    Advice, Lookup, RangeId, RangeMap, RouteCache, RouteConfig, RouteRefusal, Split, SplitConfig,
    SplitDecider, SplitError,
};

use super::*;

#[derive(Clone, Debug)]
pub(crate) enum Change {
    Split(u64, u8),
    /// Merges a range with the given one, or with the next one.
    Merge(u64, Option<u64>),
    Nodes(u64, u64),
}

fn change() -> impl Strategy<Value = Change> {
    let id = || 1..12_u64;
    prop_oneof![
        3 => (id(), 0..30_u8).prop_map(|(id, key)| Change::Split(id, key)),
        4 => (id(), prop::option::weighted(0.2, id()))
            .prop_map(|(left, right)| Change::Merge(left, right)),
        1 => (id(), 1..9_u64).prop_map(|(id, node)| Change::Nodes(id, node)),
    ]
}

fn nodes(first: u64) -> quorate_partitioning::placement::PreferenceList {
    [NodeId(first), NodeId(first + 1)].into_iter().collect()
}

/// Returns the range after `left`, or the id 0, which no range has.
fn next_to(ranges: &RangeMap, left: u64) -> RangeId {
    let mut after = ranges.iter().skip_while(|it| it.id != RangeId(left)).skip(1);
    after.next().map_or(RangeId(0), |it| it.id)
}

/// Changes a map, if the change is valid. `next` is the id of the next new range.
fn apply(ranges: &mut RangeMap, change: &Change, next: &mut u64) {
    match change {
        Change::Split(id, key) => {
            if ranges.split(RangeId(*id), &[*key], RangeId(*next)).is_ok() {
                *next += 1;
            }
        }
        Change::Merge(left, right) => {
            let right = right.map_or_else(|| next_to(ranges, *left), RangeId);
            let _ = ranges.merge(RangeId(*left), right);
        }
        Change::Nodes(id, node) => drop(ranges.set_nodes(RangeId(*id), nodes(*node))),
    }
}

proptest! {
    #[test]
    fn ranges_have_no_gap_and_no_overlap(case in ranges_cases()) {
        ranges(case);
    }

    #[test]
    fn clients_find_ranges_although_servers_are_outdated(case in routes_cases()) {
        routes(case);
    }
}

fn second(number: u64) -> Instant {
    Instant::default() + Duration::from_secs(number)
}

/// Sends 100 requests in each of 12 seconds.
fn busy(decider: &mut SplitDecider, from: u64, key: impl Fn(u8) -> u8) {
    for time in 0..12 {
        for request in 0..100 {
            decider.observe(second(from + time), &[key(request)]);
        }
    }
}

#[test]
fn a_fetch_that_fails_is_not_repeated_at_once() {
    let mut routes = RouteCache::new(RouteConfig::default(), 7);
    let mut now = Instant::default();
    for millis in [100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000] {
        let then = routes.fetch_failed(now, b"k");
        assert_eq!(then, now + Duration::from_millis(millis));
        assert_eq!(routes.locate(now, b"k"), Lookup::Wait(then));
        assert_eq!(routes.locate(now, b"l"), Lookup::Miss);
        now = then;
    }
    assert_eq!(routes.locate(now, b"k"), Lookup::Miss);
}

#[test]
fn a_busy_range_is_split_where_load_is_even() {
    let config = SplitConfig { max_rate: 50, ..Default::default() };
    let mut decider = SplitDecider::new(config, 7);
    busy(&mut decider, 0, |number| if number < 50 { 3 } else { 100 + number });
    let Some(Split::At(key)) = decider.decide(second(12), 0) else { panic!("it is busy") };
    assert!((100..180).contains(&key[0]), "{key:?}");

    // It is not merged soon after the split, nor while it has half of the maximum load.
    decider.was_split(second(12));
    assert!(!decider.may_merge(second(20), 0));
    busy(&mut decider, 320, |number| number);
    assert!(!decider.may_merge(second(332), 0));
    assert!(decider.may_merge(second(340), 0) && !decider.may_merge(second(341), 300 << 20));
}

#[test]
fn a_single_hot_key_or_wide_spans_cause_no_split() {
    let config = SplitConfig { max_rate: 50, ..Default::default() };
    let mut decider = SplitDecider::new(config, 7);
    busy(&mut decider, 0, |_| 3);
    assert_eq!(decider.decide(second(12), 0), None);
    for time in 0..12 {
        for request in 0..100 {
            let span = KeyRange::new(vec![request % 10], vec![200]);
            decider.observe_span(second(20 + time), &span);
        }
    }
    assert_eq!(decider.decide(second(32), 0), None);
    assert_eq!(decider.decide(second(32), 1 << 30), Some(Split::InTheMiddle));
}

pub(crate) fn ranges_cases() -> impl Strategy<Value = Vec<Change>> {
    prop::collection::vec(change(), 0..60)
}

pub(crate) fn ranges(changes: Vec<Change>) {
    let mut ranges = RangeMap::new(RangeId(1), nodes(1));
    // The first key of each range, and its id.
    let mut model: BTreeMap<Vec<u8>, u64> = BTreeMap::from([(vec![], 1)]);
    let mut next = 2;
    for change in changes {
        let before = ranges.clone();
        let start = |id: u64| model.iter().find(|it| *it.1 == id).map(|it| it.0.clone());
        match change {
            Change::Split(id, key) => {
                let range = model.range(..=vec![key]).next_back().expect("the first key is empty");
                let fits = *range.1 == id && *range.0 != [key];
                let is_known = start(id).is_some();
                let result = ranges.split(RangeId(id), &[key], RangeId(next));
                assert_eq!(result.is_ok(), fits);
                assert!(is_known != matches!(result, Err(SplitError::Unknown(_))));
                if fits {
                    model.insert(vec![key], next);
                    next += 1;
                }
            }
            Change::Merge(left, right) => {
                let right = right.unwrap_or_else(|| next_to(&ranges, left).0);
                let after = start(left).and_then(|start| {
                    model.iter().find(|it| start < *it.0).map(|(key, id)| (key.clone(), *id))
                });
                let after = after.filter(|(_, id)| *id == right);
                match ranges.merge(RangeId(left), RangeId(right)) {
                    Ok(()) => drop(model.remove(&after.expect("they are neighbors").0)),
                    Err(MergeError::NodesDiffer) => assert!(after.is_some()),
                    Err(_) => assert!(after.is_none()),
                }
            }
            Change::Nodes(id, node) => {
                let result = ranges.set_nodes(RangeId(id), nodes(node));
                assert_eq!(result.is_ok(), start(id).is_some());
            }
        }
        let mut end = Some(Bytes::new());
        for (found, (start, id)) in ranges.iter().zip(&model) {
            assert_eq!(&found.range.start, start);
            assert_eq!(end.as_ref(), Some(&found.range.start));
            assert_eq!(found.id, RangeId(*id));
            assert_eq!(ranges.get(found.id), Some(found));
            end.clone_from(&found.range.end);
            // A changed range is newer than all earlier ranges with the same keys.
            let mut old = before.scan(&found.range).filter(|old| *old != found);
            let is_newer = |old: &Descriptor| {
                found.epoch.is_newer(old.epoch) || old.epoch.version < found.epoch.version
            };
            assert!(old.all(is_newer));
        }
        assert_eq!((end, ranges.iter().count()), (None, model.len()));
        for key in 0..30 {
            assert!(ranges.locate(&[key]).range.contains(&[key]));
        }
    }
}

/// The size of a cache, and steps. Each step has a change, a key that the client then looks up, and
/// the number of changes that the servers do not know yet.
pub(crate) fn routes_cases() -> impl Strategy<Value = (usize, Vec<(Change, u8, usize)>)> {
    let steps = prop::collection::vec((change(), 0..30_u8, 0..4_usize), 1..60);
    (prop::sample::select(vec![6, 100]), steps)
}

pub(crate) fn routes((max_routes, changes): (usize, Vec<(Change, u8, usize)>)) {
    let mut history = vec![RangeMap::new(RangeId(1), nodes(1))];
    let mut routes = RouteCache::new(RouteConfig { max_routes, ..Default::default() }, 7);
    let mut now = Instant::default();
    let mut next = 2;
    let mut seen: BTreeMap<u8, u64> = BTreeMap::new();
    for (change, key, mut lag) in changes {
        let mut ranges = history.last().expect("it is not empty").clone();
        apply(&mut ranges, &change, &mut next);
        history.push(ranges);
        let mut tries = 0;
        loop {
            tries += 1;
            assert!(tries < 12, "the range of {key} was not found");
            // With each try, the servers learn one more change.
            let known = &history[history.len().saturating_sub(lag + 1)];
            lag = lag.saturating_sub(1);
            let route = match routes.locate(now, &[key]) {
                Lookup::Hit(route) => route.descriptor.clone(),
                Lookup::Wait(then) => {
                    now = then;
                    continue;
                }
                _ => {
                    routes.insert(now, known.locate(&[key]).clone());
                    continue;
                }
            };
            // The large cache removes no range, so a key never gets an older one.
            let version = route.epoch.version;
            let last = seen.insert(key, version).filter(|_| max_routes == 100);
            assert!(last <= Some(version), "{key} goes from {last:?} back to {version}");
            if route == *known.locate(&[key]) {
                break;
            }
            let current: Vec<Descriptor> = known.scan(&route.range).cloned().collect();
            match routes.report(now, route.id, RouteRefusal::Stale { current }) {
                Advice::RetryAt(then) => now = then,
                _ => now = now + Duration::from_millis(1),
            }
        }
        assert!(routes.len() <= max_routes);
        for key in 0..30 {
            let Lookup::Hit(route) = routes.locate(now, &[key]) else { continue };
            // The cached range of a key contains the key.
            assert!(route.descriptor.range.contains(&[key]));
        }
    }
}

#[test]
fn a_range_of_a_prefix_has_exactly_the_keys_that_begin_with_it() {
    let bytes = [0, 1, 0xfe, 0xff];
    let mut keys = vec![Vec::new()];
    for length in 0..3 {
        let shorter = Vec::from_iter(keys.iter().filter(|key| key.len() == length).cloned());
        keys.extend(shorter.iter().flat_map(|key| bytes.map(|byte| [&key[..], &[byte]].concat())));
    }
    for prefix in &keys {
        let range = KeyRange::prefix(prefix.clone());
        for key in &keys {
            assert_eq!(range.contains(key), key.starts_with(prefix), "{prefix:?} {key:?}");
        }
    }
}
