//! Runs with faults at the most critical moments, which random faults would rarely hit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::raft::{Change, Role};
use quorate_consensus::{Index, NodeId, Term};
use quorate_core::SplitMix64;
use quorate_sim::{Delay, FaultKind, Node, Plan, Ratio, Violation, ViolationKind, World};

use super::{Cluster, Operation, Power, RaftLaws, RaftStorage};

/// The world after a run, or the law that was broken.
pub(super) type Played<S> = Result<World<Cluster<S>>, Violation>;

/// Crashes each new leader soon, and restarts only as many nodes as a quorum needs. This leads to
/// the situation in figure 8 of the paper: entries of old terms are on a majority, but may still be
/// replaced.
pub(crate) fn leaders<S: RaftStorage>(seed: u64) -> Played<S> {
    let mut plan = Plan::calm(5).with_seed(seed);
    plan.knobs.loss = Ratio::percent(40);
    plan.knobs.sync_latency = Delay::Exponential { min_nanos: 0, mean_nanos: 2_000_000 };
    plan.max_down = 5;
    let cluster = Cluster::<S>::new(Power::Hunted);
    let mut world = World::new(cluster, plan).with_law(RaftLaws::default());
    let mut random = SplitMix64::new(seed);
    for _ in 0..HUNTS {
        world.run_for(Duration::from_micros(random.below(60_000)))?;
        let is_small = world.nodes().iter().count() <= 3;
        for leader in leading(&world) {
            world.with(leader, propose)?;
            world.run_for(Duration::from_micros(random.below(8_000)))?;
            world.crash(leader)?;
        }
        let ids = world.nodes().ids().iter().copied();
        let down: Vec<NodeId> = ids.filter(|id| world.node(*id).is_none()).collect();
        if is_small && !down.is_empty() {
            let picked = random.below(down.len() as u64);
            world.restart(down[usize::try_from(picked).expect("the number is small")])?;
        }
    }
    world.heal_all()?;
    world.run_for(Duration::from_secs(5))?;
    Ok(world)
}

/// Splits the nodes into two sides again and again, while each leader changes the members as soon
/// as it can. A change by an isolated leader then competes with the changes of the others.
pub(crate) fn members<S: RaftStorage>(seed: u64, rounds: u32) -> Played<S> {
    let plan = Plan::calm(5).with_seed(seed);
    let mut world =
        World::new(Cluster::<S>::new(Power::Hunted), plan).with_law(RaftLaws::default());
    let mut random = SplitMix64::new(seed);
    let ids = world.nodes().ids().to_vec();
    let mut newest = Term(0);
    for _ in 0..rounds {
        world.heal();
        let sides = random.below(1 << ids.len());
        let side = |id: NodeId| sides >> (id.0 - 1) & 1;
        for from in &ids {
            for to in ids.iter().filter(|to| side(**to) != side(*from)) {
                world.cut(*from, *to);
            }
        }
        // Let a new leader run for only a short time before the next split. Without a new leader,
        // wait longer for an election.
        let mut is_new = false;
        for _ in 0..random.below(60) {
            world.run_for(Duration::from_millis(1))?;
            for leader in leading(&world) {
                let changed = NodeId(1 + random.below(5));
                let leads_since = world.with(leader, |node| {
                    change(node, changed);
                    propose(node);
                    node.core.status().term
                })?;
                is_new |= newest < leads_since;
                newest = newest.max(leads_since);
            }
            if is_new && random.below(4) == 0 {
                break;
            }
        }
    }
    world.heal_all()?;
    world.run_for(Duration::from_secs(5))?;
    assert!(!leading(&world).is_empty(), "all nodes are running, but there is no leader");
    Ok(world)
}

/// Lets two successive leaders change the members of a cluster with four voters, without the entry
/// of the other. One adds a voter, and one removes a voter. Without the rule that a leader first
/// commits an entry of its own term, their quorums may be disjoint.
///
/// Source: Ongaro, "bug in single-server membership changes" (raft-dev, 2015).
pub(crate) fn successors<S: RaftStorage>(seed: u64) -> Played<S> {
    let plan = Plan::calm(5).with_seed(seed);
    let mut world =
        World::new(Cluster::<S>::new(Power::Hunted), plan).with_law(RaftLaws::default());
    let mut random = SplitMix64::new(seed);
    let ids = world.nodes().ids().to_vec();
    for _ in 0..HUNTS / 50 {
        world.heal();
        world.run_for(Duration::from_millis(200))?;
        let [first] = leading(&world)[..] else { continue };
        let is_voter = |id: &NodeId| {
            world.node(first).is_some_and(|node| node.core.membership().voters.contains(id))
        };
        let (voters, learners): (Vec<_>, Vec<_>) = ids.iter().copied().partition(is_voter);
        let followers: Vec<NodeId> = voters.into_iter().filter(|id| *id != first).collect();
        let ([_, _, _], [learner]) = (&followers[..], &learners[..]) else {
            let changed = learners.iter().chain(&followers).copied().next().unwrap_or(first);
            world.with(first, |node| change(node, changed))?;
            continue;
        };
        split(&mut world, &[first, *learner]);
        world.with(first, |node| change(node, *learner))?;
        let mut second = first;
        for _ in 0..1_000 {
            world.run_for(Duration::from_millis(1))?;
            if let Some(id) = leading(&world).into_iter().find(|id| followers.contains(id)) {
                second = id;
                break;
            }
        }
        assert_ne!(second, first, "three of four voters elected no leader");
        let others = followers.iter().copied().filter(|id| *id != second).collect::<Vec<_>>();
        split(&mut world, &[first, *learner, others[usize::from(random.below(2) == 0)]]);
        world.with(second, |node| change(node, first))?;
        world.run_for(Duration::from_millis(150))?;
    }
    Ok(world)
}

/// Cuts all links between the nodes of `side` and the others, and restores the rest.
fn split<S: RaftStorage>(world: &mut World<Cluster<S>>, side: &[NodeId]) {
    world.heal();
    let ids = world.nodes().ids().to_vec();
    for from in &ids {
        for to in ids.iter().filter(|to| side.contains(to) != side.contains(from)) {
            world.cut(*from, *to);
        }
    }
}

/// Isolates a leader with a lease when another node may take over, while clients still read from
/// it.
pub(crate) fn leases<S: RaftStorage>(seed: u64) -> Played<S> {
    let mut plan = Plan::calm(3).with_seed(seed);
    plan.clients = 8;
    plan.operations = u64::MAX;
    plan.max_down = 3;
    plan.knobs.think = Duration::from_millis(1);
    plan.knobs.client_timeout = Duration::from_millis(50);
    let world = World::new(Cluster::<S>::new(Power::Hunted), plan).with_law(RaftLaws::default());
    let mut world = world.with_workload(|draw| match draw.kind(2) {
        0 => Operation::Read { by_lease: true },
        _ => Operation::propose(draw.id()),
    });
    let mut random = SplitMix64::new(seed);
    for _ in 0..HUNTS / 20 {
        world.run_for(Duration::from_millis(100 + random.below(20)))?;
        let [leader] = leading(&world)[..] else { continue };
        let others = world.nodes().ids().iter().copied().filter(|id| *id != leader);
        let [successor, voter] = others.collect::<Vec<_>>()[..] else {
            unreachable!("they are three")
        };
        match random.below(3) {
            0 => {
                world.with(leader, |node| {
                    let transfer = node.core.transfer_leadership(node.now(), Some(successor));
                    node.application.transfers.extend(transfer);
                })?;
                world.run_for(Duration::from_micros(random.below(3_000)))?;
            }
            // The successor has had no contact with the leader for a long time. The voter has,
            // until it restarts or is asked to campaign.
            how => {
                world.cut(leader, successor);
                world.run_for(Duration::from_millis(60))?;
                if how == 1 {
                    world.crash(voter)?;
                    world.restart(voter)?;
                } else {
                    world.with(voter, |node| node.core.campaign(node.now()))?;
                }
            }
        }
        world.isolate(leader);
        world.run_for(Duration::from_millis(random.below(60)))?;
        world.heal();
    }
    Ok(world)
}

/// Isolates a leader after it has sent its entries, so that it is replaced. Later it receives the
/// entries that the others committed meanwhile, often as a snapshot, while its own clients still
/// wait.
pub(crate) fn deposed<S: RaftStorage>(seed: u64) -> Played<S> {
    let mut plan = Plan::calm(3).with_seed(seed);
    plan.clients = 8;
    plan.operations = u64::MAX;
    plan.knobs.is_tuned = true;
    plan.knobs.think = Duration::from_millis(1);
    plan.knobs.client_timeout = Duration::from_secs(5);
    let world = World::new(Cluster::<S>::new(Power::Good), plan).with_law(RaftLaws::default());
    let mut world = world.with_workload(|draw| Operation::propose(draw.id()));
    for _ in 0..HUNTS / 20 {
        world.run_for(Duration::from_millis(300))?;
        let [leader] = leading(&world)[..] else { continue };
        for node in world.nodes().ids().to_vec() {
            if node != leader {
                world.cut(node, leader);
            }
        }
        world.run_for(Duration::from_millis(5))?;
        world.isolate(leader);
        world.run_for(Duration::from_secs(1))?;
        world.heal();
    }
    Ok(world)
}

/// Fills or blocks the disk of the leader, and in clusters of five often that of another node. The
/// other disks work, so writes must continue.
pub(crate) fn disks<S: RaftStorage>(seed: u64) -> Played<S> {
    let nodes = if seed.is_multiple_of(2) { 3 } else { 5 };
    let mut plan = Plan::calm(nodes).with_seed(seed);
    plan.clients = 8;
    plan.operations = u64::MAX;
    plan.knobs.think = Duration::from_millis(1);
    plan.knobs.client_timeout = Duration::from_millis(50);
    let cluster = Cluster::<S>::new(Power::Cramped);
    let world = World::new(cluster, plan).with_law(RaftLaws::default());
    let mut world = world.with_workload(|draw| Operation::propose(draw.id()));
    let mut random = SplitMix64::new(seed);
    for _ in 0..HUNTS / 50 {
        world.run_for(Duration::from_millis(100 + random.below(20)))?;
        let [leader] = leading(&world)[..] else { continue };
        let mut broken = BTreeSet::from([leader]);
        if nodes == 5 {
            broken.insert(NodeId(1 + random.below(5)));
        }
        let mut kinds = Vec::new();
        for node in broken {
            let is_full = random.below(2) == 0;
            let kind =
                if is_full { FaultKind::Full { node } } else { FaultKind::DiskStall { node } };
            kinds.push(kind.to_string());
            world.after(Duration::ZERO, Duration::from_millis(400), kind);
        }
        // A leader waits 80 ms for its disk, and an election takes up to 40 ms.
        world.run_for(Duration::from_millis(250))?;
        let before = acknowledged(&world);
        world.run_for(Duration::from_millis(100))?;
        if acknowledged(&world) <= before {
            let kinds = kinds.join(", ");
            let why = format!("no entry after {before} is acknowledged during {kinds}");
            return Err(world.violation(ViolationKind::Progress, "writes go on", why));
        }
        world.run_for(Duration::from_millis(100))?;
    }
    Ok(world)
}

/// Lets applications fall behind: each holds its deliveries again and again, while clients write,
/// and while nodes crash and receive snapshots. Afterwards, all of them must catch up.
pub(crate) fn slow_applications<S: RaftStorage>(seed: u64) -> Played<S> {
    let mut plan = Plan::calm(3).with_seed(seed);
    plan.clients = 8;
    plan.operations = u64::MAX;
    plan.knobs.is_tuned = true;
    plan.knobs.think = Duration::from_millis(1);
    plan.knobs.client_timeout = Duration::from_secs(1);
    let cluster = Cluster::<S>::new(Power::Churning);
    let world = World::new(cluster, plan).with_law(RaftLaws::default());
    let mut world = world.with_workload(|draw| Operation::propose(draw.id()));
    let mut random = SplitMix64::new(seed);
    // The last entry that each node had delivered when it began to hold.
    let mut held = BTreeMap::new();
    for _ in 0..HUNTS / 5 {
        world.run_for(Duration::from_millis(random.below(80)))?;
        let id = NodeId(1 + random.below(3));
        if let Some(delivered) = held.remove(&id) {
            let now = world.with(id, |node| {
                let now = node.core.status().last_delivered;
                node.core.resume_deliveries(node.now());
                now
            })?;
            assert_eq!(now, delivered, "{id} delivered entries although it should hold them");
        } else if random.below(10) == 0 {
            world.crash(id)?;
            world.run_for(Duration::from_millis(random.below(200)))?;
            world.restart(id)?;
        } else {
            let delivered = world.with(id, |node| {
                node.core.hold_deliveries();
                node.core.status().last_delivered
            })?;
            held.insert(id, delivered);
        }
    }
    for id in held.into_keys() {
        world.with(id, |node| node.core.resume_deliveries(node.now()))?;
    }
    let needed = acknowledged(&world);
    world.run_for(Duration::from_secs(5))?;
    let lags = |node: &Node<Cluster<S>>| node.core.status().last_delivered < needed;
    if let Some(node) = world.nodes().iter().find(|node| lags(node)) {
        let why = format!("{} has not delivered {needed}", node.id);
        return Err(world.violation(ViolationKind::Progress, "deliveries continue", why));
    }
    Ok(world)
}

pub(super) fn acknowledged<S: RaftStorage>(world: &World<Cluster<S>>) -> Index {
    world.law::<RaftLaws>().map_or(Index::ZERO, RaftLaws::acknowledged)
}

pub(super) fn leading<S: RaftStorage>(world: &World<Cluster<S>>) -> Vec<NodeId> {
    let leads = |node: &&Node<Cluster<S>>| node.core.status().role == Role::Leader;
    world.nodes().iter().filter(leads).map(|node| node.id).collect()
}

pub(super) fn propose<S: RaftStorage>(node: &mut Node<Cluster<S>>) {
    _ = node.core.propose(node.now(), Bytes::from_static(b"x"));
}

/// Makes a learner a voter, or a voter a learner if more than three voters are left.
pub(super) fn change<S: RaftStorage>(node: &mut Node<Cluster<S>>, changed: NodeId) {
    let voters = &node.core.membership().voters;
    let is_spare = voters.contains(&changed) && 3 < voters.len();
    let change = if is_spare { Change::Demote(changed) } else { Change::Promote(changed) };
    _ = node.core.change_membership(node.now(), change);
}

/// The number of leaders that are crashed in one run. The other runs are shorter.
const HUNTS: u32 = 1000;
