//! Key-Range Partitions: a range with too much load is split, and merged again later. A client
//! learns of the split when a server rejects a request with an outdated range.
//!
//! ```text
//! cargo example partitioning_ranges
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_partitioning::quorate_core::Instant;
use quorate_partitioning::{
    Advice, Lookup, NamedRangeMap, NodeId, RangeId, RangeMap, RouteCache, RouteConfig,
    RouteRefusal, Split, SplitConfig, SplitDecider,
};

/// Reads a key as a client does. Returns the number of requests that this took.
fn request(routes: &mut RouteCache, ranges: &RangeMap, now: Instant, key: &str) -> u32 {
    for requests in 1.. {
        let Lookup::Hit(route) = routes.locate(now, key.as_bytes()) else {
            routes.insert(now, ranges.locate(key.as_bytes()).clone());
            continue;
        };
        // The server compares the range in the request with the current one.
        let known = route.descriptor.clone();
        if *ranges.locate(key.as_bytes()) == known {
            return requests;
        }
        let current = ranges.scan(&known.range).cloned().collect();
        let advice = routes.report(now, known.id, RouteRefusal::Stale { current });
        println!("  {known} is outdated: {advice:?}");
        assert_eq!(advice, Advice::Retry);
    }
    unreachable!("the loop has no end")
}

fn main() -> Result<(), Box<dyn Error>> {
    assign_ranges()?;

    let nodes = [NodeId(1), NodeId(2), NodeId(3)];
    let mut ranges = RangeMap::new(RangeId(1), nodes.into_iter().collect());
    let mut routes = RouteCache::new(RouteConfig::default(), 7);
    let config = SplitConfig { max_rate: 100, ..Default::default() };
    let mut decider = SplitDecider::new(config, 7);

    // 200 requests per second for 12 seconds, most of them for names from m on.
    let mut now = Instant::default();
    for number in 0..2_400_u32 {
        now = now + Duration::from_millis(5);
        let key =
            if number % 4 == 0 { "anna" } else { ["mary", "nina", "otto"][number as usize % 3] };
        decider.observe(now, key.as_bytes());
    }
    let Some(Split::At(key)) = decider.decide(now, 0) else {
        return Err("a range with too much load must be split".into());
    };
    println!("{} requests in 12 s: split at {key:?}", 2_400);

    // The client caches the only range. Its next request after the split finds out that the range
    // is outdated.
    println!("first: {} requests", request(&mut routes, &ranges, now, "otto"));
    ranges.split(RangeId(1), &key, RangeId(2))?;
    decider.was_split(now);
    for name in ["otto", "anna"] {
        println!("{name}: {} requests", request(&mut routes, &ranges, now, name));
    }
    assert_eq!(request(&mut routes, &ranges, now, "otto"), 1);
    assert_eq!((ranges.iter().count(), routes.len()), (2, 2));

    // Without load, both halves may be merged after five minutes.
    assert!(!decider.may_merge(now, 0));
    assert!(decider.may_merge(now + Duration::from_secs(301), 0));
    ranges.merge(RangeId(1), RangeId(2))?;
    println!("merged: {}", ranges.locate(b"otto"));
    println!("ok");
    Ok(())
}

/// Gives two servers a range of keys each.
fn assign_ranges() -> Result<(), Box<dyn Error>> {
    // book: key-range-partitions
    let mut ranges = NamedRangeMap::new();
    ranges.assign("", ["db-a"])?;

    // The keys from "m" on become a range. Once their data is copied, db-b owns them.
    ranges.assign("m", ["db-b"])?;
    assert_eq!(ranges.get("anna"), Some("db-a"));
    assert_eq!(ranges.get("otto"), Some("db-b"));
    // book: end
    Ok(())
}
