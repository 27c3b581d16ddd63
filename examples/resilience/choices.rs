//! Load Balancing: five balancers distribute calls to ten nodes, and one of the nodes is ten times
//! slower than the others. A table shows how many calls the slow node gets, and the latencies.
//!
//! ```text
//! cargo example resilience_choices
//! ```

use std::cell::RefCell;
use std::error::Error;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::{SplitMix64, Timer as _};
use quorate_resilience::balance::{
    EwmaConfig, LeastRequests, PeakEwma, PowerOfTwo, Random, RoundRobin,
};
use quorate_resilience::{Balancer, Endpoint, Endpoints, Instant, Outcome};
use quorate_sim::{VirtualTime, VirtualTimer};

const MILLI: Duration = Duration::from_millis(1);
const CALLS: u32 = 20_000;

struct Fleet {
    timer: VirtualTimer,
    endpoints: Endpoints,
    /// The time when each node has finished its calls. A node handles one call at a time, in 10 ms;
    /// the slow one needs 100 ms.
    nodes: RefCell<[Instant; 10]>,
}

impl Fleet {
    /// Makes a call at `start`. Returns the node that handled it, and the latency.
    async fn call(&self, balancer: &dyn Balancer, start: Instant) -> (u64, Duration) {
        self.timer.sleep_until(start).await;
        let pick = balancer.pick(&self.endpoints, start, None).expect("all are healthy");
        let node = pick.node().0;
        let end = {
            let nodes =
                &mut self.nodes.borrow_mut()[usize::try_from(node).expect("ids are below 10")];
            *nodes = start.max(*nodes) + if node == 0 { 100 * MILLI } else { 10 * MILLI };
            *nodes
        };
        self.timer.sleep_until(end).await;
        balancer.complete(pick, end, Outcome::Success);
        (node, end.saturating_duration_since(start))
    }
}

/// Returns how many of 1,000 calls the slow node got, and the p50 and p99 of all latencies.
fn run(balancer: &dyn Balancer) -> (usize, [Duration; 2]) {
    let time = VirtualTime::new();
    let endpoints = Endpoints::new((0..10).map(Endpoint::new));
    let fleet = Fleet { timer: time.timer(), endpoints, nodes: RefCell::default() };
    // One call per 2 ms is slightly more than half of the capacity of all nodes.
    let mut random = SplitMix64::new(7);
    let starts = (0..CALLS).map(|_| Duration::from_micros(random.below(2_000 * u64::from(CALLS))));
    let calls = starts.map(|start| fleet.call(balancer, Instant::default() + start));
    let mut calls = time.run(join_all(calls));
    calls.sort_unstable_by_key(|(_, took)| *took);
    let slow = calls.iter().filter(|(node, _)| *node == 0).count() * 1_000 / calls.len();
    (slow, [50, 99].map(|percent| calls[calls.len() * percent / 100].1))
}

/// Makes two concurrent calls to two nodes.
fn choose(now: Instant, seed: u64) -> Result<(), Box<dyn Error>> {
    // book: load-balancing
    let endpoints = Endpoints::new([1, 2].map(Endpoint::new));
    let balancer = PowerOfTwo::new(seed);

    // A pick counts as a call in progress, so the second call goes to the other node.
    let first = balancer.pick(&endpoints, now, None).ok_or("no endpoint")?;
    let second = balancer.pick(&endpoints, now, None).ok_or("no endpoint")?;
    assert_ne!(first.node(), second.node());
    balancer.complete(first, now, Outcome::Success);
    balancer.complete(second, now, Outcome::Success);
    // book: end
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let ewma = PeakEwma::new(EwmaConfig { default_rtt: 10 * MILLI, ..Default::default() }, 7)?;
    println!("                calls to the slow node      p50      p99");
    for (name, is_adaptive, balancer) in [
        ("round robin", false, &RoundRobin::new(7) as &dyn Balancer),
        ("random", false, &Random::new(7)),
        ("two choices", true, &PowerOfTwo::new(7)),
        ("least requests", true, &LeastRequests::new(7)),
        ("peak EWMA", true, &ewma),
    ] {
        let (slow, [p50, p99]) = run(balancer);
        println!("{name:14}  {slow:8} of 1,000       {p50:6.1?}  {p99:6.1?}");
        // The first two balancers ignore pending calls. The slow node gets as many calls as the
        // others, and they wait for minutes.
        assert_eq!((slow < 50, p99 < 500 * MILLI), (is_adaptive, is_adaptive));
    }
    choose(Instant::default(), 7)?;
    println!("ok");
    Ok(())
}
