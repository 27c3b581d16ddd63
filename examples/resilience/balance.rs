//! Load Balancing by weight and by key: four endpoints fail and recover. A table shows how many of
//! 1,000 calls each of them gets.
//!
//! ```text
//! cargo example resilience_balance
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_partitioning::{Maglev, Node, Placement as _, Xxh3};
use quorate_resilience::balance::{Rules, StaticStride};
use quorate_resilience::quorate_core::NodeId;
use quorate_resilience::{Balancer, Endpoint, Endpoints, Instant, Pick};

/// A Maglev table of `quorate-partitioning` as a balancer. Calls with the same key go to the same
/// endpoint, as long as it is healthy.
struct Table(Maglev<Xxh3>);

impl Balancer for Table {
    fn pick(&self, endpoints: &Endpoints, now: Instant, key: Option<u64>) -> Option<Pick> {
        let key = key?.to_le_bytes();
        let choices = self.0.preference_list(&key, 4);
        choices.iter().find_map(|node| endpoints.take(*node, now))
    }
}

/// Makes 1,000 calls, and returns how many of them each endpoint gets.
fn share(balancer: &impl Balancer, endpoints: &Endpoints, now: Instant) -> [u32; 4] {
    let mut calls = [0; 4];
    for key in 0..1_000 {
        if let Some(pick) = balancer.pick(endpoints, now, Some(key)) {
            calls[usize::try_from(pick.node().0).expect("ids are below 4")] += 1;
        }
    }
    calls
}

fn main() -> Result<(), Box<dyn Error>> {
    // The last endpoint has twice the weight.
    let all = || (0..4).map(|id| Endpoint::new(id).with_weight(if id == 3 { 2 } else { 1 }));
    let rules = Rules { slow_start: Duration::from_secs(10), ..Rules::default() };
    let nodes: Vec<Node> = (0..4).map(Node::new).collect();
    let stride = StaticStride::default();
    let table = Table(Maglev::new(Xxh3, &nodes, Default::default())?);

    let mut endpoints = Endpoints::new(all());
    let mut shares = Vec::new();
    println!("seconds  healthy   by weight                   by key");
    for (second, healthy, why) in [
        (0, "0123", "all endpoints are healthy"),
        (10, "0 23", "endpoint 1 fails"),
        (20, "0123", "slow start: it gets a tenth of its share"),
        (25, "0123", "then more"),
        (30, "0123", "then its full share"),
        (40, "0   ", "only one is healthy: too few, so all are used"),
        (50, "0123", "all endpoints are healthy"),
    ] {
        let now = Instant::default() + Duration::from_secs(second);
        let is_healthy = |node: NodeId| healthy.contains(&node.0.to_string());
        endpoints = endpoints.successor(now, &rules, all(), is_healthy);
        let calls = share(&stride, &endpoints, now);
        let by_key = share(&table, &endpoints, now);
        println!("{second:7}  {healthy:7}  {calls:4?}  {by_key:4?}  {why}");
        shares.push(calls);
    }
    let near = |found: u32, expected: u32| found.abs_diff(expected) <= 5;
    assert!(near(shares[0][1], 200) && near(shares[0][3], 400), "by weight");
    assert!(shares[1][1] == 0, "a failed endpoint gets no calls");
    assert!(near(shares[2][1], 24) && near(shares[3][1], 111), "slow start");
    assert!(shares[5].iter().all(|calls| 0 < *calls), "one endpoint cannot handle all calls");
    assert!(near(shares[6][0], 200), "endpoints that were used need no slow start");
    println!("ok");
    Ok(())
}
