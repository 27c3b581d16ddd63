//! Runs in which a zone is lost again and again, and an operator calls `set_zones`.
//!
//! ```text
//! zone 1   n1 n3    a majority, which is never lost
//! zone 0   n2       lost in each round; in one of the rounds, n4 replaces it
//! ```
//!
//! [`RaftLaws`] demands that each commit is in as many zones as the operator has set at its leader.
//! The runs demand that writes go on whenever that many zones work.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_consensus::NodeId;
use quorate_consensus::raft::{Change, ChangeError};
use quorate_core::SplitMix64;
use quorate_sim::{Ratio, Violation, ViolationKind, World};

use super::bridges::{busy, last_index, wait_for, write_or_read};
use super::hunts::{Played, acknowledged, leading};
use super::{Cluster, Power, RaftLaws, RaftStorage, zone_of};

/// A cluster, and the values that its operator has last passed to `set_zones`.
struct Run<S: RaftStorage> {
    world: World<Cluster<S>>,
    random: SplitMix64,
    zones: BTreeMap<NodeId, u32>,
    min_zones: usize,
}

/// Loses the smaller zone, lowers `min_zones`, gives the zone a voter again, and raises the number.
/// Nodes of the other zone restart meanwhile, so the leader changes.
pub(crate) fn lost_and_replaced<S: RaftStorage>(seed: u64) -> Played<S> {
    let mut run = Run::new(seed, Ratio::percent(2));
    let mut remote = REMOTE;
    let replaced_in = run.random.below(ROUNDS - 1);
    for round in 0..ROUNDS {
        run.demand_a_write("in two zones")?;
        run.world.crash(remote)?;
        run.pass_time(600)?;
        run.set_zones_everywhere(1)?;
        run.demand_a_write("in one zone")?;
        if round == replaced_in {
            run.replace(remote, NEW)?;
            remote = NEW;
        } else {
            run.restart(remote)?;
        }
        // The voter of the second zone may still be catching up.
        run.set_zones_everywhere(2)?;
    }
    run.demand_a_write("in two zones")?;
    Ok(run.world)
}

/// Cuts only the leader off from the smaller zone, so that another node must take over.
pub(crate) fn cut_off_from_the_leader<S: RaftStorage>(seed: u64) -> Played<S> {
    let mut run = Run::new(seed, Ratio::percent(2));
    let leader = run.elect_in_larger_zone()?;
    run.world.cut(leader, REMOTE);
    run.world.cut(REMOTE, leader);
    run.demand_a_write("through the other node of the zone")?;
    Ok(run.world)
}

/// Lets the smaller zone send, but receive nothing. A new leader would only end the reads.
pub(crate) fn deaf<S: RaftStorage>(seed: u64) -> Played<S> {
    let mut run = Run::new(seed, Ratio::percent(0));
    let leader = run.elect_in_larger_zone()?;
    let term_of = |run: &Run<S>| run.world.node(leader).map(|node| node.core.status().term);
    let term = term_of(&run);

    run.world.cut(NodeId(1), REMOTE);
    run.world.cut(NodeId(3), REMOTE);
    run.world.run_for(Duration::from_secs(10))?;
    if term_of(&run) != term {
        return Err(run.stalled(format!("{leader} has handed over in vain")));
    }
    Ok(run.world)
}

impl<S: RaftStorage> Run<S> {
    fn new(seed: u64, loss: Ratio) -> Self {
        let mut plan = busy(4, seed);
        plan.knobs.think = Duration::from_millis(40);
        plan.knobs.loss = loss;
        let world = World::new(Cluster::<S>::new(Power::Zoned), plan).with_law(RaftLaws::default());
        Self {
            world: world.with_workload(write_or_read),
            random: SplitMix64::new(seed),
            zones: [NodeId(1), REMOTE, NodeId(3)].map(|id| (id, zone_of(id))).into(),
            min_zones: 2,
        }
    }

    /// Returns a leader other than `REMOTE` that has committed an entry.
    fn elect_in_larger_zone(&mut self) -> Result<NodeId, Violation> {
        loop {
            self.demand_a_write("in two zones")?;
            if let [leader] = leading(&self.world)[..]
                && leader != REMOTE
            {
                return Ok(leader);
            }
            self.world.crash(REMOTE)?;
            self.world.restart(REMOTE)?;
        }
    }

    /// Names the zone of `new`, makes it a voter, and removes `old`. Returns once the
    /// removal is committed.
    fn replace(&mut self, old: NodeId, new: NodeId) -> Result<(), Violation> {
        self.zones.insert(new, zone_of(new));
        self.set_zones_everywhere(self.min_zones)?;
        let expected = BTreeSet::from([NodeId(1), NodeId(3), new]);
        let end = self.world.now() + PATIENCE;
        while self.world.now() < end {
            for leader in leading(&self.world) {
                let is_replaced = self.world.with(leader, |node| {
                    let voters = node.core.membership().voters.clone();
                    let is_added = voters.contains(&new);
                    let change = if is_added { Change::Remove(old) } else { Change::Add(new) };
                    let changed = node.core.change_membership(node.now(), change);
                    let is_pending = matches!(
                        changed,
                        Err(ChangeError::InFlight { .. } | ChangeError::NotReady)
                    );
                    voters == expected && !is_pending
                })?;
                if is_replaced {
                    return Ok(());
                }
            }
            self.world.run_for(Duration::from_millis(10))?;
        }
        Err(self.stalled(format!("{new} does not replace {old}")))
    }

    /// Calls `set_zones` at one running node after the other, so their values differ for a while.
    fn set_zones_everywhere(&mut self, min_zones: usize) -> Result<(), Violation> {
        self.min_zones = min_zones;
        let running: Vec<NodeId> = self.world.nodes().iter().map(|node| node.id).collect();
        for id in running {
            self.set_zones(id)?;
            self.pass_time(50)?;
        }
        Ok(())
    }

    fn set_zones(&mut self, id: NodeId) -> Result<(), Violation> {
        let zones = self.zones.clone();
        let min_zones = self.min_zones;
        let laws = self.world.law_mut::<RaftLaws>().expect("the world has the laws");
        laws.expect_min_zones(id, min_zones);
        let set = self.world.with(id, |node| node.core.set_zones(node.now(), zones, min_zones))?;
        set.map_err(|error| self.stalled(format!("{id} refuses its zones: {error}")))
    }

    /// Runs for less than `max_millis`. Sometimes restarts a node of the larger zone first.
    fn pass_time(&mut self, max_millis: u64) -> Result<(), Violation> {
        if self.random.below(8) == 0 {
            let id = NodeId(1 + 2 * self.random.below(2));
            self.world.crash(id)?;
            self.restart(id)?;
        }
        self.world.run_for(Duration::from_millis(self.random.below(max_millis)))
    }

    /// Starts a node. It uses its `Config` for a while, until the operator repeats the last call.
    fn restart(&mut self, id: NodeId) -> Result<(), Violation> {
        self.world.restart(id)?;
        self.world.run_for(Duration::from_millis(self.random.below(400)))?;
        self.set_zones(id)
    }

    /// Runs until a client knows of an entry that no log has yet.
    fn demand_a_write(&mut self, situation: &str) -> Result<(), Violation> {
        let before = last_index(&self.world);
        if wait_for(&mut self.world, PATIENCE, |world| before < acknowledged(world))? {
            return Ok(());
        }
        Err(self.stalled(format!("no entry after {before} is acknowledged {situation}")))
    }

    fn stalled(&self, why: String) -> Violation {
        self.world.violation(ViolationKind::Progress, "writes go on", why)
    }
}

/// The founder in the smaller zone.
const REMOTE: NodeId = NodeId(2);

/// The node that is no founder.
const NEW: NodeId = NodeId(4);

/// The number of times that a run loses the zone.
const ROUNDS: u64 = 8;

/// The time for several elections, and for a node to catch up with the lowest limits.
const PATIENCE: Duration = Duration::from_secs(60);
