//! Runs in which only one node reaches a quorum, and its log is often behind.

use std::time::Duration;

use quorate_consensus::raft::Role;
use quorate_consensus::{Index, NodeId};
use quorate_core::SplitMix64;
use quorate_sim::{Delay, Draw, FaultKind, Plan, Ratio, Violation, ViolationKind, World};

use super::hunts::{Played, acknowledged, change, leading, propose};
use super::{Cluster, Operation, Power, RaftLaws, RaftStorage};

/// Keeps `n1` as the only bridge between all other nodes for the whole run, and crashes it again
/// and again. Its disk is slow, so it loses entries that the others have. After each restart,
/// clients must get new entries committed.
pub(crate) fn lasting<S: RaftStorage>(seed: u64, has_paxos_elections: bool) -> Played<S> {
    let mut plan = busy(5, seed);
    plan.knobs.loss = Ratio::percent(2);
    let cluster = Cluster::<S>::new(Power::Bridged).with_paxos_elections(has_paxos_elections);
    let world = World::new(cluster, plan).with_law(RaftLaws::default());
    let mut world = world.with_workload(write_or_read);
    let bridge = NodeId(1);
    for node in (2..=4).map(NodeId) {
        let kind = FaultKind::Bridge { node: bridge, half: vec![node] };
        world.after(Duration::ZERO, Duration::from_secs(3_600), kind);
    }
    let mut random = SplitMix64::new(seed);
    for _ in 0..ROUNDS {
        let before = last_index(&world);
        if !wait_for(&mut world, Duration::from_secs(20), |world| before < acknowledged(world))? {
            let why = format!("no entry after {before} is acknowledged across the bridge");
            return Err(world.violation(ViolationKind::Progress, "writes go on", why));
        }
        assert!(leading(&world).iter().all(|id| *id == bridge), "no other node reaches a quorum");
        world.run_for(Duration::from_micros(random.below(50_000)))?;
        world.crash(bridge)?;
        world.restart(bridge)?;
    }
    Ok(world)
}

/// Lets a node fall behind or diverge, makes it the only bridge between the others, and interrupts
/// it while it takes their log. Depending on the seed, members change, one voter is a witness, or
/// one disk is damaged.
pub(crate) fn interrupted<S: RaftStorage>(seed: u64) -> Played<S> {
    let power = match seed % 4 {
        0 | 2 => Power::Bridged,
        1 => Power::Witnessed,
        _ => Power::Good,
    };
    let cluster = Cluster::<S>::new(power).with_paxos_elections(true);
    let mut plan = busy(5, seed);
    plan.knobs.think = Duration::from_millis(40);
    plan.knobs.loss = Ratio::percent(5);
    let world = World::new(cluster, plan).with_law(RaftLaws::default());
    let mut world = world.with_workload(write_or_read);
    let mut random = SplitMix64::new(seed);
    for _ in 0..ROUNDS {
        let bridge = draw_node(&mut random);
        world.heal();
        world.isolate(bridge);
        wait_for(&mut world, PATIENCE, |world| leading(world).iter().any(|id| *id != bridge))?;
        for _ in 0..random.below(8) {
            for leader in leading(&world) {
                world.with(leader, propose)?;
                if power == Power::Bridged {
                    let changed = draw_node(&mut random);
                    world.with(leader, |node| change(node, changed))?;
                }
            }
            world.run_for(Duration::from_millis(random.below(20)))?;
        }
        leave_only(&mut world, bridge);
        let is_candidate = |world: &World<Cluster<S>>| {
            world.node(bridge).is_some_and(|node| node.core.status().role == Role::Candidate)
        };
        wait_for(&mut world, PATIENCE, is_candidate)?;
        world.run_for(Duration::from_micros(random.below(40_000)))?;
        let crashed = match random.below(4) {
            0 => bridge,
            1 => draw_node(&mut random),
            2 => continue,
            _ => {
                world.run_for(Duration::from_millis(200))?;
                continue;
            }
        };
        world.crash(crashed)?;
        world.restart(crashed)?;
    }
    world.heal_all()?;
    let before = acknowledged(&world);
    if !wait_for(&mut world, Duration::from_secs(60), |world| before < acknowledged(world))? {
        let why = format!("no entry after {before} is acknowledged without faults");
        return Err(world.violation(ViolationKind::Progress, "writes go on", why));
    }
    Ok(world)
}

/// Returns a plan for `nodes` with slow disks, whose clients never stop.
pub(super) fn busy(nodes: usize, seed: u64) -> Plan {
    let mut plan = Plan::calm(nodes).with_seed(seed);
    plan.clients = 4;
    plan.operations = u64::MAX;
    plan.max_down = nodes;
    plan.knobs.is_tuned = true;
    plan.knobs.think = Duration::from_millis(5);
    plan.knobs.client_timeout = Duration::from_millis(200);
    plan.knobs.sync_latency = Delay::exponential(Duration::ZERO, Duration::from_millis(4));
    plan
}

/// Returns a proposal, or sometimes a read by lease. [`Operation::draw`] leaves proposals out of
/// some runs.
pub(super) fn write_or_read(draw: &mut Draw) -> Operation {
    match draw.below(4) {
        0 => Operation::Read { by_lease: true },
        _ => Operation::propose(draw.id()),
    }
}

/// Leaves only the links between `bridge` and the nodes that do not lead.
fn leave_only<S: RaftStorage>(world: &mut World<Cluster<S>>, bridge: NodeId) {
    world.heal();
    let others: Vec<NodeId> = (1..=5).map(NodeId).filter(|id| *id != bridge).collect();
    for from in &others {
        others.iter().filter(|to| *to != from).for_each(|to| world.cut(*from, *to));
    }
    for leader in leading(world).into_iter().filter(|id| *id != bridge) {
        world.isolate(leader);
    }
}

/// Runs until `is_reached` returns `true`, but at most for `limit`. Returns whether it did.
pub(super) fn wait_for<S: RaftStorage>(
    world: &mut World<Cluster<S>>,
    limit: Duration,
    is_reached: impl Fn(&World<Cluster<S>>) -> bool,
) -> Result<bool, Violation> {
    let end = world.now() + limit;
    while !is_reached(world) && world.now() < end {
        world.run_for(Duration::from_millis(1))?;
    }
    Ok(is_reached(world))
}

/// Returns the greatest index in the log of any running node.
pub(super) fn last_index<S: RaftStorage>(world: &World<Cluster<S>>) -> Index {
    world.nodes().iter().map(|node| node.core.status().last_index).max().unwrap_or_default()
}

fn draw_node(random: &mut SplitMix64) -> NodeId {
    NodeId(1 + random.below(5))
}

/// The number of elections that a run provokes.
const ROUNDS: u32 = 30;

/// The time for three of the longest election timeouts.
const PATIENCE: Duration = Duration::from_millis(1_200);
