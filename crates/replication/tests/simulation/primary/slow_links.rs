//! Links that need longer for one entry than a failover takes.

use std::time::Duration;

use quorate_replication::primary::Index;
use quorate_replication::{Bytes, Copies, Generation, NodeId};
use quorate_sim::{Bandwidth, Plan, World};

use super::laws::{Ledger, converged};
use super::system::{Replicas, Scenario};

#[test]
fn a_slow_link_causes_no_failover_and_carries_no_entry_twice() {
    for (count, bytes) in [(1, 600_000), (600, 1_000)] {
        let scenario = Scenario::Defaults;
        let mut world =
            World::new(Replicas { scenario }, Plan::calm(3)).with_law(Ledger::new(scenario));
        world.run_for(Duration::from_secs(5)).unwrap();
        for backup in [2, 3] {
            world.throttle(NodeId(1), NodeId(backup), Bandwidth::new(20_000));
        }
        let data: Bytes = (0..251).cycle().take(bytes).collect();
        for _ in 0..count {
            let appended = world.with(NodeId(1), |node| {
                let now = node.now();
                node.core.replica.append(now, data.clone(), Copies::One)
            });
            appended.unwrap().unwrap();
        }
        // The link needs 30 s.
        world.run_for(Duration::from_secs(34)).unwrap();
        converged(&world).unwrap();
        let status = world.node(NodeId(3)).unwrap().core.replica.status();
        assert_eq!(status.generation, Generation(1));
        assert_eq!(status.commit_index, Index(count));
    }
}
