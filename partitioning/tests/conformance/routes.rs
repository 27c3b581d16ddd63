//! Checks `RouteCache` against `routes.tsv`.

use std::time::Duration;

use bytes::Bytes;
use quorate_partitioning::quorate_core::Instant;
use quorate_partitioning::range_map::{Descriptor, KeyRange, RangeEpoch};
use quorate_partitioning::route_cache::Inserted;
use quorate_partitioning::{
    Advice, Lookup, NodeId, RangeId, RouteCache, RouteConfig, RouteRefusal,
};

use super::{number, pair, rows};

#[test]
fn routes_match_the_table() {
    for (place, row) in rows("routes.tsv") {
        let mut routes = RouteCache::new(RouteConfig::default(), 7);
        let mut now = Instant::default();
        for step in row[1].split(" ; ") {
            let (step, expected) = step.split_once(" => ").unwrap_or((step, ""));
            let words: Vec<&str> = step.split_whitespace().collect();
            let found = run(&mut routes, &mut now, &words);
            assert_eq!(found, expected, "{place}: {step}");
        }
    }
}

fn run(routes: &mut RouteCache, now: &mut Instant, words: &[&str]) -> String {
    match words {
        ["insert", text] => match routes.insert(*now, descriptor(text)) {
            Inserted::New => "inserted".to_owned(),
            _ => "stale".to_owned(),
        },
        ["locate", key] => match routes.locate(*now, key.as_bytes()) {
            Lookup::Hit(route) => route.descriptor.id.0.to_string(),
            Lookup::Wait(_) => "wait".to_owned(),
            _ => "miss".to_owned(),
        },
        ["failed", key] => {
            assert!(*now < routes.fetch_failed(*now, key.as_bytes()));
            "wait".to_owned()
        }
        ["leader", id] => {
            let route = routes.get(RangeId(number(id))).expect("it is known");
            route.leader.expect("it has nodes").0.to_string()
        }
        ["size"] => routes.len().to_string(),
        ["wait", millis] => {
            *now = *now + Duration::from_millis(number(millis));
            String::new()
        }
        ["report", id, refusal @ ..] => {
            match routes.report(*now, RangeId(number(id)), self::refusal(refusal)) {
                Advice::Retry => "retry".to_owned(),
                Advice::RetryAt(then) => {
                    assert!(*now < then);
                    "retry_at".to_owned()
                }
                _ => "refetch".to_owned(),
            }
        }
        _ => panic!("unknown step: {words:?}"),
    }
}

fn refusal(words: &[&str]) -> RouteRefusal {
    match words {
        ["stale", current @ ..] => {
            RouteRefusal::Stale { current: current.iter().map(|it| descriptor(it)).collect() }
        }
        ["leader", id] => RouteRefusal::NotLeader { leader: Some(NodeId(number(id))) },
        ["not_in_range"] => RouteRefusal::NotInRange,
        ["unavailable"] => RouteRefusal::Unavailable,
        _ => panic!("unknown refusal: {words:?}"),
    }
}

/// Reads `1[a,m)@2.1:7,8`.
fn descriptor(text: &str) -> Descriptor {
    let (id, rest) = text.split_once('[').expect("an id and a range");
    let (range, rest) = rest.split_once(")@").expect("a range and an epoch");
    let (start, end) = range.split_once(',').expect("there are two keys");
    let (epoch, nodes) = rest.split_once(':').expect("an epoch and nodes");
    let (version, replicas) = pair(epoch, '.');
    let end = (!end.is_empty()).then(|| Bytes::copy_from_slice(end.as_bytes()));
    Descriptor {
        id: RangeId(number(id)),
        range: KeyRange { start: Bytes::copy_from_slice(start.as_bytes()), end },
        epoch: RangeEpoch { version, replicas },
        nodes: nodes.split(',').map(|id| NodeId(number(id))).collect(),
    }
}
