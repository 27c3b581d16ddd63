//! Health Check: one of eight nodes is down for a while, and another one fails a tenth of its calls
//! although it answers all probes. Probes detect the first node, and outlier detection the second.
//!
//! ```text
//! cargo example resilience_health
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_core::{NodeId, Output, Protocol as _, SplitMix64};
use quorate_resilience::balance::{RoundRobin, Rules};
use quorate_resilience::health::{OutlierConfig, Outliers, ProbeConfig, Prober};
use quorate_resilience::{Balancer as _, Endpoint, Endpoints, Instant, Outcome};

const NODES: u64 = 8;
const DEAD: NodeId = NodeId(2);
const FLAKY: NodeId = NodeId(5);

/// Returns whether `node` answers probes and calls.
fn is_alive(node: NodeId, second: u64) -> bool {
    node != DEAD || !(20..60).contains(&second)
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut random = SplitMix64::new(7);
    let all = || (0..NODES).map(Endpoint::new);
    let interval = Duration::from_secs(2);
    let mut prober = Prober::new(ProbeConfig { interval, ..ProbeConfig::default() }, 7)?;
    (0..NODES).for_each(|node| prober.insert(Instant::default(), NodeId(node)));
    let outliers = Outliers::new(OutlierConfig::default())?;
    outliers.set_nodes((0..NODES).map(NodeId));
    let balancer = RoundRobin::default();
    let mut endpoints = Endpoints::new(all());

    println!("seconds   calls of n0 to n7                                 failed");
    let mut calls = [0; 8];
    let mut failed = 0;
    let mut rows = Vec::new();
    for second in 0..120 {
        let now = Instant::default() + Duration::from_secs(second);
        prober.handle_timeout(now);
        while let Some(output) = prober.poll_output() {
            match output {
                // A dead node does not answer, and the probe times out after a second.
                Output::Deliver(probe) if is_alive(probe.node, second) => {
                    prober.answered(now, probe, true);
                }
                Output::Event(event) if 0 < second => println!("{second:7}   {event}"),
                _ => {}
            }
        }
        let mut ejected = if second % 10 == 0 { outliers.sweep(now) } else { Vec::new() };
        let is_well = |node| prober.is_up(node) && !outliers.is_ejected(now, node);
        endpoints = endpoints.successor(now, &Rules::default(), all(), is_well);
        for _ in 0..800 {
            let pick = balancer.pick(&endpoints, now, None).ok_or("no node is left")?;
            let node = pick.node();
            let is_lost = node == FLAKY && second < 80 && random.below(10) == 0;
            let is_answered = is_alive(node, second) && !is_lost;
            let outcome = if is_answered { Outcome::Success } else { Outcome::Failure };
            balancer.complete(pick, now, outcome);
            ejected.extend(outliers.record(now, node, outcome));
            calls[usize::try_from(node.0)?] += 1;
            failed += u32::from(!is_answered);
        }
        for ejection in ejected {
            println!(
                "{second:7}   {} fails more often than others, and is ejected until {}",
                ejection.node, ejection.until
            );
        }
        if second % 10 == 9 {
            println!("{:3} - {second:3} {calls:5?}  {failed:5}", second - 9);
            rows.push((std::mem::take(&mut calls), std::mem::take(&mut failed)));
        }
    }
    assert!(rows[3..6].iter().all(|(calls, _)| calls[2] == 0), "a dead node gets no calls");
    assert_eq!(rows[11].0, [1_000; 8], "a node that has recovered gets its full share");
    let failed: u32 = rows.iter().map(|(_, failed)| failed).sum();
    assert!(failed < 96_000 / 200, "fewer than one in 200 calls fail");
    println!("ok");
    Ok(())
}
