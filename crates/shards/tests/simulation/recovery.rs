//! Recoveries under load, after two nodes were lost at a random moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::StopError;
use quorate_consensus::groups::ReplicaId;
use quorate_core::SplitMix64;
use quorate_harness::campaign;
use quorate_shards::simulated::{Core, Options};
use quorate_shards::{KeyRange, Layout, RecoveryPlan};
use quorate_sim::{FaultKind, Plan, World};

use super::cluster::Cluster;
use super::counter::KEYS;
use super::scene::{CATALOG, RANGE, Scene, id};

/// Ranges split, merge and move, some nodes lag, and survivors crash during the recovery.
#[test]
fn a_recovery_loses_only_writes_of_the_keys_that_it_has_listed() {
    for seed in campaign::seeds(96) {
        let mut run = Run::new(seed);
        run.work_with_partitions();
        let lost = run.lose_two_nodes();
        let is_recovered = run.recover_with_crashes();

        for node in lost {
            run.scene.restart(node);
        }
        run.work(40);
        if is_recovered {
            for node in lost.into_iter().filter(|node| run.joined.contains(node)) {
                assert_replaced(&mut run.scene, node);
            }
        }
        for node in lost.into_iter().filter(|_| is_recovered) {
            wipe(&mut run.scene, node);
        }

        run.scene.run_for(3000);
        run.scene.run_to_rest();
        run.check_counts();
    }
}

#[test]
fn the_survivor_with_the_longest_log_continues_with_all_of_it() {
    let cluster = Cluster { founders: 5, ..Cluster::of(Layout::hashed(1).with_replicas(5)) };
    let mut scene = scene_of(cluster, Plan::calm(5));
    let mut nodes = [1, 2, 3, 4, 5];
    nodes.sort_by_key(|node| scene.leads(*node, RANGE));
    let [ahead, follower, down, behind, leader] = nodes;
    scene.write(leader, b"a").unwrap();

    // One survivor misses the write. The other has its entry, but never learns of the commit.
    scene.crash(behind);
    scene.crash(down);
    assert_eq!(scene.write(leader, b"a"), Ok(2));
    for node in [leader, follower, ahead] {
        scene.crash(node);
    }
    scene.restart(ahead);
    scene.restart(behind);

    let plan = recover(&mut scene, behind);
    assert_eq!(plan.keys_at_risk, [KeyRange::default()]);
    assert_eq!(plan.survivors, [ahead, behind].map(id));
    assert_eq!(scene.write(behind, b"a"), Ok(3));
}

#[test]
fn a_survivor_replays_a_merge_whose_source_lags_on_its_node() {
    let tune = |options: &mut Options| options.config.max_range_bytes = 40;
    let mut scene = scene_of(Cluster { tune, ..Cluster::of(Layout::ordered()) }, Plan::calm(3));
    for key in [b"a", b"z"].repeat(10) {
        scene.write(1, key).unwrap();
    }
    scene.run_until(|scene| scene.ranges(3).len() == 2);
    scene.run_to_rest();
    let source = u32::try_from(scene.ranges(3)[1].id.0).unwrap();
    for number in [CATALOG, RANGE, source] {
        scene.elect(number, 1);
    }

    // Node 3 logs the merge, but learns neither that the source freezes nor that it is retired.
    for number in [CATALOG, source] {
        scene.with(3, |core| core.groups_mut().remove(ReplicaId { node: 3, number }));
    }
    // The first attempt may only raise the cluster version.
    for _ in 0..2 {
        scene.run_for(100);
        scene.with(1, |core| core.merge(b"a"));
    }
    scene.run_until(|scene| scene.ranges(1).len() == 1);
    assert_eq!(scene.write(1, b"z"), Ok(11));
    scene.run_for(20);
    for node in 1..=3 {
        scene.crash(node);
    }

    scene.restart(3);
    recover(&mut scene, 3);
    assert_eq!([scene.write(3, b"a"), scene.write(3, b"z")], [Ok(11), Ok(12)]);
}

#[test]
fn a_write_that_is_open_during_a_recovery_is_applied_once() {
    let tune = |options: &mut Options| {
        options.config.request_timeout = Duration::from_secs(20);
        options.limits.memory_millis = 300_000;
    };
    let mut scene = scene_of(Cluster { tune, ..Cluster::of(Layout::hashed(1)) }, Plan::calm(3));
    scene.elect(RANGE, 3);
    scene.crash(1);
    scene.crash(2);

    let request = scene.begin_write(3, b"a");
    recover(&mut scene, 3);
    assert_eq!(scene.result(3, request), Ok(1));
    assert_eq!(scene.write(3, b"a"), Ok(2));
}

#[test]
fn a_lost_majority_that_returns_serves_no_request_of_a_survivor() {
    let mut scene = scene_of(Cluster::of(Layout::hashed(1)), Plan::calm(3));
    scene.write(1, b"a").unwrap();
    scene.run_to_rest();

    scene.world.isolate(id(3));
    recover(&mut scene, 3);
    for count in 2..5 {
        assert_eq!(scene.write(1, b"a"), Ok(count));
    }

    scene.world.heal();
    assert_replaced(&mut scene, 1);
    assert_replaced(&mut scene, 2);
    assert_eq!(scene.write(3, b"a"), Ok(2));
}

#[test]
fn a_frozen_node_serves_nothing_after_a_restart_until_the_recovery_is_repeated() {
    let cluster = Cluster { founders: 5, ..Cluster::of(Layout::hashed(10)) };
    let mut scene = scene_of(cluster, Plan::calm(5));
    let nodes = scene.ranges(1)[0].nodes.clone();
    let (lost, survivors): (Vec<_>, Vec<_>) = (1..=5).partition(|it| nodes[..2].contains(&id(*it)));
    for node in lost {
        scene.crash(node);
    }
    scene.run_for(1000);

    let [coordinator, other, _] = survivors[..] else { unreachable!() };
    assert!(survey(&mut scene, coordinator).unwrap().is_needed());
    scene.run_until(|scene| is_frozen(scene, other));
    scene.crash(coordinator);
    scene.run_for(1000);
    scene.crash(other);
    scene.restart(other);
    scene.restart(coordinator);

    scene.run_for(1000);
    assert!(is_frozen(&scene, other));
    scene.write(other, b"a").unwrap_err();
    assert!(recover(&mut scene, other).to_string().contains("interrupted"));
    assert_eq!(scene.write(coordinator, b"a"), Ok(1));
}

struct Run {
    seed: u64,
    scene: Scene,
    random: SplitMix64,
    nodes: u32,
    has_merges: bool,
    /// The nodes that get writes.
    survivors: Vec<u32>,
    /// The nodes that had a copy of the catalog at the loss.
    joined: Vec<u32>,
    /// The key of each open write, by its node and its id.
    open: BTreeMap<(u32, u64), &'static [u8]>,
    attempts: BTreeMap<&'static [u8], usize>,
    acknowledged: BTreeMap<&'static [u8], Vec<usize>>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let nodes = if seed.is_multiple_of(4) { 3 } else { 5 };
        let mut plan = Plan::calm(nodes as usize);
        plan.seed = seed;
        Self {
            seed,
            scene: scene_of(Cluster::of(Layout::ordered()), plan),
            random: SplitMix64::new(seed),
            nodes,
            has_merges: !seed.is_multiple_of(3),
            survivors: (1..=nodes).collect(),
            joined: Vec::new(),
            open: BTreeMap::new(),
            attempts: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
        }
    }

    fn work_with_partitions(&mut self) {
        for _ in 0..=self.random.below(6) {
            self.scene.world.heal();
            for node in 4..=self.nodes {
                self.scene.with(1, |core| core.add(node));
            }
            self.work(10);

            let lagging = self.any_survivor();
            self.scene.world.isolate(id(lagging));
            let steps = self.random.below(60);
            self.work(steps);
        }
    }

    fn lose_two_nodes(&mut self) -> [u32; 2] {
        self.joined = (1..=self.nodes).filter(|it| !self.scene.ranges(*it).is_empty()).collect();
        let lost = [(); 2].map(|()| {
            let node = self.any_survivor();
            self.survivors.retain(|other| *other != node);
            self.scene.crash(node);
            node
        });
        self.scene.world.heal();
        self.work(30);
        lost
    }

    /// Returns whether the ranges have the ids of a new generation. They may have regained their
    /// quorums by themselves.
    fn recover_with_crashes(&mut self) -> bool {
        let mut listed = BTreeSet::<&[u8]>::new();
        let mut crashes = self.random.below(4);
        for _ in 0..100 {
            let coordinator = self.any_survivor();
            match survey(&mut self.scene, coordinator) {
                Some(plan) if !plan.is_needed() => {
                    self.acknowledged.retain(|key, _| !listed.contains(key));
                    return self.scene.ranges(coordinator)[0].id.0 > 1 << 20;
                }
                // The operator confirms nothing while a recovery runs.
                Some(plan) if !plan.to_string().contains("is running") => {
                    for keys in plan.keys_at_risk.iter().chain(&plan.lost_keys) {
                        listed.extend(KEYS.iter().filter(|key| keys.contains(key)));
                    }
                }
                _ => {}
            }

            let steps = self.random.below(30);
            self.work(steps);
            if crashes > 0 {
                crashes -= 1;
                let node = self.any_survivor();
                self.scene.crash(node);
                self.scene.restart(node);
                self.work(20);
            }
        }
        panic!("seed {}: the recovery does not end", self.seed);
    }

    fn check_counts(&mut self) {
        self.collect_results();
        let node = self.survivors.iter().find(|node| self.joined.contains(node)).unwrap();
        for key in KEYS {
            let count = self.scene.write(*node, key).unwrap();
            let mut counts = self.acknowledged.remove(key).unwrap_or_default();
            counts.sort_unstable();
            counts.push(count);

            let seed = self.seed;
            assert!(counts.is_sorted_by(|a, b| a < b), "seed {seed}: {key:?} has lost: {counts:?}");
            assert!(count <= self.attempts.get(key).unwrap_or(&0) + 1, "seed {seed}: a repeat");
        }
    }

    fn work(&mut self, steps: u64) {
        for _ in 0..steps {
            let node = self.any_survivor();
            let key = KEYS[usize::try_from(self.random.below(KEYS.len() as u64)).unwrap()];
            self.open.insert((node, self.scene.begin_write(node, key)), key);
            *self.attempts.entry(key).or_default() += 1;

            if self.has_merges && self.random.below(4) == 0 {
                self.scene.with(node, |core| core.merge(key));
            }
            self.scene.run_for(self.random.below(50));
            self.collect_results();
        }
    }

    fn collect_results(&mut self) {
        self.open.retain(|&(node, request), key| {
            let Some(node) = self.scene.world.node(id(node)) else { return false };
            let Some(result) = node.application.results.get(&request) else { return true };
            self.acknowledged.entry(key).or_default().extend(result);
            false
        });
    }

    fn any_survivor(&mut self) -> u32 {
        self.survivors[usize::try_from(self.random.below(self.survivors.len() as u64)).unwrap()]
    }
}

/// The world has no laws, because they allow neither a lost write nor a fenced node.
fn scene_of(cluster: Cluster, mut plan: Plan) -> Scene {
    plan.max_down = 5;
    let mut scene = Scene { world: World::new(cluster, plan).without_story() };
    scene.run_for(2000);
    scene.run_to_rest();
    scene
}

/// Surveys the cluster, and confirms the plan.
fn survey(scene: &mut Scene, node: u32) -> Option<RecoveryPlan> {
    if scene.ranges(node).is_empty() {
        return None;
    }
    let round = scene.with(node, Core::begin_survey);
    scene.run_for(50);
    scene.with(node, |core| core.recover(round))
}

fn recover(scene: &mut Scene, node: u32) -> RecoveryPlan {
    scene.run_for(1000);
    let plan = survey(scene, node).unwrap();
    scene.run_for(3000);
    assert!(plan.is_needed() && !survey(scene, node).unwrap().is_needed());
    plan
}

fn is_frozen(scene: &Scene, node: u32) -> bool {
    scene.core(node).status().warnings.iter().any(|it| it.contains("a recovery has stopped"))
}

#[track_caller]
fn assert_replaced(scene: &mut Scene, node: u32) {
    scene.run_until(|scene| scene.core(node).failure.is_some());
    let failure = &scene.core(node).failure;
    assert!(matches!(failure, Some(StopError::Replaced)), "{failure:?}");
}

fn wipe(scene: &mut Scene, node: u32) {
    let kind = FaultKind::Wipe { node: id(node) };
    scene.world.after(Duration::ZERO, Duration::from_millis(10), kind);
}
