//! Runs in which a follower catches up over a slow link, under the law of bytes.

mod system;

use std::time::Duration;

use quorate_consensus::raft::{Message, Role, Status};
use quorate_consensus::{NodeId, Term};
use quorate_core::SplitMix64;
use quorate_sim::{
    Bandwidth, ByteLimit, Delay, FaultKind, Plan, Ratio, Violation, ViolationKind, World,
};

use self::system::{Bulky, Part, parts, zeros};

type Played = Result<World<Bulky>, Violation>;

/// Sends a snapshot or entries to a follower over a link that stalls, but loses nothing. The
/// follower must catch up at nearly the speed of the link, and n1 must stay the leader.
pub(crate) fn catch_up(seed: u64) -> Played {
    let mut run = Run::new(seed, |_| {});
    let job_bytes = run.rate * (4 + run.random.below(8));
    let needs_snapshot = run.random.below(2) == 0;
    let is_emptied = run.random.below(2) == 0;
    // The leader then needs the slow follower to confirm its rounds, so the link must not stall.
    let is_needed = run.random.below(4) == 0;
    let stalls = if is_needed { 0 } else { run.random.below(4) };

    let mut world = run.start(Bulky { state_bytes: size(job_bytes), ..run.system })?;
    run.fall_behind(&mut world, is_emptied, if needs_snapshot { 1 } else { job_bytes })?;
    if needs_snapshot {
        let system = *world.system();
        world.with(LEADER, |node| system.take_snapshot(node))?;
        world.run_for(SECOND)?;
    }
    world.throttle(LEADER, SLOW, Bandwidth::new(run.rate));
    // The first messages may follow some that were sent while the follower was down.
    let law = ByteLimit::new(120, parts).with_slack(run.entry_bytes + (32 << 10));
    let mut world = world.with_law(law);
    world.restart(SLOW)?;
    if is_needed {
        world.run_for(SECOND)?;
        world.crash(OTHER)?;
    }

    // The window holds 250 ms of the link, and a message may wait for two syncs.
    let slowdown = 1 + 2 * run.sync_millis / 250;
    let mut limit = run.time_for(job_bytes * slowdown) * 3 / 2 + 8 * SECOND;
    for _ in 0..stalls {
        let sent_bytes = run.random.below(job_bytes);
        let at = run.time_for(sent_bytes);
        let lasts = Duration::from_millis(200 + run.random.below(3000));
        let [from, to] = if run.random.below(3) == 0 { [SLOW, LEADER] } else { [LEADER, SLOW] };
        world.after(at, lasts, FaultKind::Clog { from, to });
        limit += lasts + 3 * SECOND;
    }
    let is_deposed = |world: &World<Bulky>| status(world, LEADER).role != Role::Leader;
    wait(&mut world, limit, |world| has_caught_up(world) || is_deposed(world))?;

    let leader = status(&world, LEADER);
    expect(&world, leader.role == Role::Leader && leader.term == Term(1), "n1 stays the leader")?;
    let campaigns = world.node(SLOW).map_or(0, |node| node.core.stats().campaigns);
    expect(&world, stalls > 0 || campaigns == 0, "the follower keeps its leader")?;
    let law = world.law::<ByteLimit<Message, Part>>().expect("it was added");
    expect(&world, law.sent_bytes(LEADER, SLOW) > job_bytes / 2, "the law sees the transfer")?;
    Ok(world)
}

/// Writes all the time, at two thirds of the speed of an emptied follower's link. Snapshots are due
/// more often than one takes to send. The follower must catch up from the first one.
pub(crate) fn steady_writes(seed: u64) -> Played {
    // A disk that limits the transfer would make the link slower than it is meant to be.
    let mut run = Run::new(seed, |plan| plan.knobs.sync_latency = up_to_millis(10));
    run.entry_bytes = run.rate * 2 / 3 / STEPS_PER_SECOND - 32;
    let state_bytes = run.rate * (4 + run.random.below(5));
    let snapshot_after_bytes = state_bytes / (2 + run.random.below(3));
    let system = Bulky {
        state_bytes: size(state_bytes),
        snapshot_after_bytes: size(snapshot_after_bytes),
        ..run.system
    };
    let mut world = run.start(system)?;
    run.fall_behind(&mut world, true, snapshot_after_bytes)?;
    world.throttle(LEADER, SLOW, Bandwidth::new(run.rate));
    let law = ByteLimit::new(120, parts).with_slack(run.entry_bytes + (32 << 10));
    let mut world = world.with_law(law);
    world.restart(SLOW)?;

    let end = world.now() + run.time_for(state_bytes) * 10;
    let is_close = |world: &World<Bulky>| {
        let lag = status(world, LEADER).last_index.0 - status(world, SLOW).last_index.0;
        lag <= STEPS_PER_SECOND / 2 && !status(world, SLOW).is_log_lost
    };
    while !is_close(&world) {
        expect(&world, world.now() < end, "the follower catches up with the writes")?;
        run.propose(&mut world)?;
        world.run_for(STEP)?;
    }
    let installed = world.node(SLOW).map_or(0, |node| node.application.0);
    expect(&world, installed == 1, "the follower needs one snapshot")?;
    Ok(world)
}

/// Returns how many times its usual limit the log of the leader reaches before the next snapshot,
/// while a follower receives the last one very slowly. The follower may crash after a second.
pub(crate) fn postponed_log_limits(follower_crashes: bool) -> Result<u64, Violation> {
    const ENTRIES_PER_LIMIT: u64 = 100;
    let mut run = Run::new(0, |plan| plan.knobs.sync_latency = up_to_millis(1));
    run.entry_bytes = 100_000 - 32;
    let system = Bulky { state_bytes: 50 << 20, snapshot_after_bytes: 10_000_000, ..run.system };
    let mut world = run.start(system)?;
    run.fall_behind(&mut world, true, run.entry_bytes * ENTRIES_PER_LIMIT)?;
    world.throttle(LEADER, SLOW, Bandwidth::new(30_000));
    world.restart(SLOW)?;
    world.run_for(SECOND)?;
    if follower_crashes {
        world.crash(SLOW)?;
    }
    let first = status(&world, LEADER).snapshot_index;
    for _ in 0..20 * ENTRIES_PER_LIMIT {
        run.propose(&mut world)?;
        world.run_for(STEP)?;
        if status(&world, LEADER).snapshot_index > first {
            break;
        }
    }
    Ok((status(&world, LEADER).last_index.0 - first.0) / ENTRIES_PER_LIMIT)
}

/// Sends a snapshot and entries over a slow link that loses, repeats and reorders messages, and
/// whose queue overflows.
pub(crate) fn lossy(seed: u64) -> Played {
    let mut run = Run::new(seed, |plan| {
        plan.knobs.loss = Ratio::percent(10);
        plan.knobs.repeat = Ratio::percent(5);
        plan.knobs.reorder = Ratio::percent(5);
    });
    run.rate = run.rate.min(200_000);
    run.entry_bytes = run.entry_bytes.min(run.rate / 8);
    let mut world = run.start(Bulky { state_bytes: size(run.rate * 2), ..run.system })?;
    // With losses, any node may win the first election.
    world.run_for(10 * SECOND)?;
    if status(&world, LEADER).role != Role::Leader || status(&world, LEADER).term != Term(1) {
        return Ok(world);
    }
    world.crash(SLOW)?;
    run.propose(&mut world)?;
    world.run_for(2 * SECOND)?;
    let system = *world.system();
    for node in [LEADER, OTHER] {
        world.with(node, |node| system.take_snapshot(node))?;
        world.throttle(node, SLOW, Bandwidth::new(run.rate).with_queue(run.rate / 10));
    }
    for _ in 0..8 {
        // The proposal fails if the losses have ended the term.
        _ = world
            .with(LEADER, |node| node.core.propose(node.now(), zeros(size(run.entry_bytes))))?;
    }
    world.restart(SLOW)?;
    wait(&mut world, 300 * SECOND, has_caught_up)?;
    Ok(world)
}

/// Lets a candidate pull its log from a voter over a slow link.
pub(crate) fn pull(seed: u64) -> Played {
    let mut run = Run::new(seed, |plan| plan.knobs.sync_latency = up_to_millis(10));
    // One answer must arrive within an election timeout.
    run.rate = run.rate.max(100_000);
    let job_bytes = run.rate * 4;
    let mut world = run.start(Bulky { passive_voter: Some(OTHER), ..run.system })?;
    run.fall_behind(&mut world, false, job_bytes)?;
    world.crash(LEADER)?;
    world.crash(OTHER)?;
    world.run_for(SECOND)?;
    world.throttle(OTHER, SLOW, Bandwidth::new(run.rate));
    let mut world = world.with_law(ByteLimit::new(120, parts));
    world.restart(OTHER)?;
    world.restart(SLOW)?;
    wait(&mut world, 120 * SECOND, |world| status(world, SLOW).role == Role::Leader)?;
    Ok(world)
}

/// The settings that a seed draws for all kinds of runs.
struct Run {
    random: SplitMix64,
    plan: Plan,
    system: Bulky,
    /// The bandwidth of the slow link, in bytes per second.
    rate: u64,
    entry_bytes: u64,
    /// The longest sync, unless a run chooses its own.
    sync_millis: u64,
}

impl Run {
    fn new(seed: u64, adjust: fn(&mut Plan)) -> Self {
        let mut random = SplitMix64::new(seed);
        let rate = (20_000 + random.below(20_000)) << random.below(7);
        let entry_bytes = rate / (4 << random.below(6));
        let mut plan = Plan::calm(3).with_seed(seed);
        plan.max_down = 3;
        plan.knobs.delay = up_to_millis(1 << random.below(5));
        let sync_millis = 1 << random.below(9);
        plan.knobs.sync_latency = up_to_millis(sync_millis);
        adjust(&mut plan);
        let system = Bulky {
            state_bytes: 0,
            snapshot_after_bytes: usize::MAX / 2,
            cached_bytes: if random.below(2) == 0 { 0 } else { 64 << 20 },
            passive_voter: None,
        };
        Self { random, plan, system, rate, entry_bytes, sync_millis }
    }

    /// Starts the nodes, and lets n1 campaign first.
    fn start(&self, system: Bulky) -> Played {
        let mut world = World::new(system, self.plan.clone());
        world.run_for(Duration::ZERO)?;
        world.with(LEADER, |node| node.core.campaign(node.now()))?;
        world.run_for(3 * SECOND)?;
        Ok(world)
    }

    /// Stops the slow follower, and commits at least `bytes` without it.
    fn fall_behind(
        &self,
        world: &mut World<Bulky>,
        is_emptied: bool,
        bytes: u64,
    ) -> Result<(), Violation> {
        if is_emptied {
            world.after(Duration::ZERO, 3600 * SECOND, FaultKind::Wipe { node: SLOW });
            world.run_for(STEP)?;
        } else {
            world.crash(SLOW)?;
        }
        for _ in 0..bytes.div_ceil(self.entry_bytes) {
            self.propose(world)?;
        }
        wait(world, 60 * SECOND, |world| {
            status(world, OTHER).last_delivered == status(world, LEADER).last_index
        })?;
        world.run_for(SECOND)
    }

    fn propose(&self, world: &mut World<Bulky>) -> Result<(), Violation> {
        let payload = zeros(size(self.entry_bytes));
        let proposed = world.with(LEADER, |node| node.core.propose(node.now(), payload))?;
        expect(world, proposed.is_ok(), "n1 accepts proposals")
    }

    /// Returns how long the slow link takes for `bytes`.
    const fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_millis(bytes * 1000 / self.rate)
    }
}

fn has_caught_up(world: &World<Bulky>) -> bool {
    let last_indexes = world.nodes().iter().map(|node| node.core.status().last_index);
    last_indexes.max() == Some(status(world, SLOW).last_delivered)
}

fn wait(
    world: &mut World<Bulky>,
    limit: Duration,
    is_done: impl Fn(&World<Bulky>) -> bool,
) -> Result<(), Violation> {
    let end = world.now() + limit;
    while !is_done(world) {
        expect(world, world.now() < end, "the follower catches up in time")?;
        world.run_for(STEP)?;
    }
    Ok(())
}

fn expect(world: &World<Bulky>, holds: bool, law: &str) -> Result<(), Violation> {
    if holds {
        return Ok(());
    }
    Err(world.violation(ViolationKind::Progress, law, format!("not so at {}", world.now())))
}

fn status(world: &World<Bulky>, node: NodeId) -> Status {
    world.node(node).expect("the node runs").core.status()
}

const fn up_to_millis(millis: u64) -> Delay {
    Delay::Uniform { min_nanos: millis * 500_000, end_nanos: millis * 1_000_000 }
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).expect("the size fits into memory")
}

const LEADER: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const SLOW: NodeId = NodeId(3);

const SECOND: Duration = Duration::from_secs(1);
const STEPS_PER_SECOND: u64 = 10;
const STEP: Duration = Duration::from_millis(1000 / STEPS_PER_SECOND);
