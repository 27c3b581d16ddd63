//! A suite: runs one system with many seeds, and checks in each run that its laws hold.

mod judge;
mod report;
mod runner;

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::NodeId;

pub use self::judge::Judge;
pub use self::report::Failure;
use crate::client::Draw;
use crate::decision::mix;
use crate::law::{Law, ViolationKind};
use crate::mistake::Mistake;
use crate::plan::{Faults, Plan, Setting};
use crate::shrink::Failed;
use crate::system::System;
use crate::violation::Violation;
use crate::world::{Workload, World};

/// A system with the laws that it must keep, and the faults under which it must keep them.
///
/// ```text
/// seed --Setting--> Plan --World--> faults --> heal --> progress --> agreement --> judges
///                    ^                 |          |          |            |           |
///                    |                 +----------+----------+---- Violation ---------+
///                    +--- shrink, as long as the fingerprint is equal ---+
/// ```
///
/// # Examples
///
/// A [`Law`] checks that no ticket is issued twice, whenever the node crashes. The
/// [front page](crate) has a suite that checks linearizability.
///
/// ```
/// use std::collections::BTreeSet;
///
/// use quorate_sim::{Law, Reply, Suite};
///
/// #[derive(Clone, Default)]
/// struct Unique {
///     issued: BTreeSet<u64>,
/// }
///
/// impl Law<Tickets> for Unique {
///     fn name(&self) -> &'static str {
///         "unique tickets"
///     }
///
///     fn completed(
///         &mut self,
///         _: OpId,
///         _: &&'static str,
///         reply: &Reply<u64>,
///     ) -> Result<(), String> {
///         let Reply::Ok(number) = reply else { return Ok(()) };
///         let is_new = self.issued.insert(*number);
///         if is_new { Ok(()) } else { Err(format!("ticket {number} was issued twice")) }
///     }
/// }
///
/// Suite::new("tickets_are_unique", Tickets)
///     .nodes(1..=1)
///     .spare(|_| 0) // clients need all nodes,
///     .adjust(|plan| plan.max_down = 1) // but the only one may crash for a while
///     .clients(4)
///     .operations(25)
///     .workload(|_| "take a ticket")
///     .law(Unique::default())
///     .seeds(0..10)
///     .run(); // panics if a law is broken
///
#[doc = include_str!("../docs/tickets.txt")]
/// ```
///
/// After the faults, half of the runs heal all nodes, and the others heal only as many as the
/// system needs. Clients must then make progress, and the nodes must agree.
///
/// To verify that the system is deterministic, a suite runs its first seed and one in a hundred
/// others twice, and compares the traces. To keep a failure as a regression test, copy its plan
/// into `tests/simulation/plans`: see [`run`](Self::run).
pub struct Suite<S: System> {
    name: &'static str,
    system: Arc<S>,
    setting: Setting,
    seeds: Range<u64>,
    workload: Option<Workload<S::Operation>>,
    laws: Vec<MakeLaw<S>>,
    judges: Vec<Box<dyn Judge<S::Operation, S::Return>>>,
    within: Duration,
    agrees: Option<Agrees<S>>,
    adjust: Option<Adjust>,
    is_impaired: fn(&World<S>, NodeId) -> bool,
    must_see: Vec<&'static str>,
    mistake: Mistake,
    max_shrink_runs: u32,
    is_deterministic: bool,
}

/// Makes the law of one run.
type MakeLaw<S> = Box<dyn Fn() -> Box<dyn Law<S>> + Send + Sync>;
/// Checks whether the nodes of a healed world agree.
type Agrees<S> = Box<dyn Fn(&World<S>) -> Result<(), String> + Send + Sync>;
/// Changes a plan after it was drawn.
type Adjust = Box<dyn Fn(&mut Plan) + Send + Sync>;

impl<S: System + Send> Suite<S> {
    /// Makes a suite for three nodes without clients. It runs 100 seeds with 20 seconds of virtual
    /// time each, under [`Faults::all`].
    ///
    /// `name` must be the name of the test function: the command that replays a failure contains
    /// it.
    #[must_use]
    pub fn new(name: &'static str, system: S) -> Self {
        Self {
            name,
            system: Arc::new(system),
            setting: Setting::new(3..=3),
            seeds: 0..100,
            workload: None,
            laws: Vec::new(),
            judges: Vec::new(),
            within: Duration::from_secs(60),
            agrees: None,
            adjust: None,
            is_impaired: |_, _| false,
            must_see: Vec::new(),
            mistake: Mistake::None,
            max_shrink_runs: SHRINK_RUNS_MAX,
            is_deterministic: true,
        }
    }

    /// Sets the possible numbers of nodes. Each run draws one of them.
    #[must_use]
    pub fn nodes(mut self, nodes: RangeInclusive<usize>) -> Self {
        self.setting.nodes = nodes;
        self
    }

    /// Sets the number of clients. Default: 0.
    #[must_use]
    pub fn clients(mut self, clients: usize) -> Self {
        self.setting.clients = clients;
        self
    }

    /// Sets the maximum number of operations that each client starts while faults occur. Default:
    /// no limit.
    #[must_use]
    pub fn operations(mut self, operations: u64) -> Self {
        self.setting.operations = operations;
        self
    }

    /// Sets for how long faults occur, in virtual time. Default: 20 s.
    #[must_use]
    pub fn time(mut self, time: Duration) -> Self {
        self.setting.time = time;
        self
    }

    /// Sets the faults that the system must tolerate.
    #[must_use]
    pub fn faults(mut self, faults: Faults) -> Self {
        self.setting.faults = faults;
        self
    }

    /// Sets the fault budget: `spare` returns how many of the given number of nodes may be impaired
    /// at the same time. Default: the largest minority.
    #[must_use]
    pub fn spare(mut self, spare: fn(usize) -> usize) -> Self {
        self.setting.spare = spare;
        self
    }

    /// Names the nodes that cannot count towards a quorum when the faults end, although their disks
    /// are good: for example, a node that must be filled by a leader before it votes.
    ///
    /// Half of the runs heal only as many nodes as the system needs. These runs choose other nodes,
    /// and heal all nodes if there are too few others. If a chosen node was down and starts
    /// impaired, all nodes are healed once the chosen ones have failed to make progress.
    #[must_use]
    pub fn impaired(mut self, is_impaired: fn(&World<S>, NodeId) -> bool) -> Self {
        self.is_impaired = is_impaired;
        self
    }

    /// Sets the seeds to run. The environment variables `SEED` and `SEEDS` override them.
    #[must_use]
    pub fn seeds(mut self, seeds: Range<u64>) -> Self {
        self.seeds = seeds;
        self
    }

    /// Sets a function that changes each plan after it was drawn.
    #[must_use]
    pub fn adjust(mut self, adjust: impl Fn(&mut Plan) + Send + Sync + 'static) -> Self {
        self.adjust = Some(Box::new(adjust));
        self
    }

    /// Sets the operations of the clients: `workload` draws each one.
    #[must_use]
    pub fn workload(
        mut self,
        workload: impl Fn(&mut Draw) -> S::Operation + Send + Sync + 'static,
    ) -> Self {
        self.workload = Some(Arc::new(workload));
        self
    }

    /// Adds a law that is checked during each run. Each run starts with a clone of it.
    #[must_use]
    pub fn law(mut self, law: impl Law<S> + Clone + Send + Sync) -> Self {
        self.laws.push(Box::new(move || Box::new(law.clone())));
        self
    }

    /// Adds a judge, which checks the history of each run at its end.
    #[must_use]
    pub fn judge(mut self, judge: impl Judge<S::Operation, S::Return> + 'static) -> Self {
        self.judges.push(Box::new(judge));
        self
    }

    /// Sets what must happen after the faults end, and how soon. Default: 60 s, without `agrees`.
    ///
    /// Clients must make progress, then all open operations must end, and then `agrees` must
    /// succeed. Each of these steps may take the time `within`.
    #[must_use]
    pub fn converges(
        mut self,
        within: Duration,
        agrees: impl Fn(&World<S>) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.within = within;
        self.agrees = Some(Box::new(agrees));
        self
    }

    /// Names situations that must occur in at least one run. A suite that never reaches them proves
    /// nothing about them.
    ///
    /// The possible names are those of [`Law::seen`] and [`World::seen`]. They are only checked if
    /// at least 50 seeds run.
    #[must_use]
    pub fn must_see(mut self, names: impl IntoIterator<Item = &'static str>) -> Self {
        self.must_see.extend(names);
        self
    }

    /// Makes the driver of the nodes break its contract in one way, to test that a law detects it.
    #[must_use]
    pub fn mistake(mut self, mistake: Mistake) -> Self {
        self.mistake = mistake;
        self
    }

    /// Sets how many runs may be used to shrink a failure. Default: 2,000. With fewer runs, the
    /// report comes sooner, but its plan is longer. Shrinking also ends after 30 s, or after
    /// the time in the variable `SHRINK_SECONDS`.
    #[must_use]
    pub fn max_shrink_runs(mut self, runs: u32) -> Self {
        self.max_shrink_runs = runs;
        self
    }

    /// Declares that two runs of one plan may differ, for example because the laws look for code
    /// that reads the real clock. The suite then compares no traces, and runs a shrunk or replayed
    /// plan up to 20 times until it fails.
    #[must_use]
    pub fn nondeterministic(mut self) -> Self {
        self.is_deterministic = false;
        self
    }

    /// Returns the plan for a seed.
    #[must_use]
    pub fn plan(&self, seed: u64) -> Plan {
        let mut plan = Plan::draw(seed, &self.setting);
        if let Some(adjust) = &self.adjust {
            adjust(&mut plan);
        }
        plan
    }

    /// Returns a world for a plan. It has not been run yet.
    #[must_use]
    pub fn world(&self, plan: Plan) -> World<S> {
        let mut world = World::new(Arc::clone(&self.system), plan).with_mistake(self.mistake);
        if let Some(workload) = &self.workload {
            world = world.with_shared_workload(Arc::clone(workload));
        }
        self.laws.iter().fold(world, |world, make| world.with_boxed_law(make()))
    }

    /// Runs a plan to its end: the faults, the healing, and the checks after it. Returns the final
    /// world.
    ///
    /// # Errors
    ///
    /// The first law that is broken.
    pub fn play(&self, plan: Plan) -> Result<World<S>, Violation> {
        self.run_world(self.world(plan)).map_err(|failed| failed.violation)
    }

    fn run_world(&self, mut world: World<S>) -> Result<World<S>, Box<Failed>> {
        match self.run_phases(&mut world) {
            Ok(()) => Ok(world),
            Err(violation) => Err(Box::new(Failed {
                plan: world.plan().clone(),
                operations: world.operations(),
                events: world.stats().events,
                recording: world.trace().is_on().then(|| {
                    Box::new(world.trace().record(self.name, world.plan(), Some(&violation)))
                }),
                violation,
            })),
        }
    }

    fn run_phases(&self, world: &mut World<S>) -> Result<(), Violation> {
        world.run_for(world.plan().time)?;
        let seed = world.plan().seed;
        let mut may_need_all_nodes = false;
        // Half of the runs heal all nodes. The others heal only as many as the system needs.
        if world.has_restores() {
            // All witnesses return, and the old copies are repaired.
            world.heal_all()?;
            world.run_for(REPAIR_TIME)?;
        } else if mix(seed, HEAL, 0).is_multiple_of(2) {
            world.heal_all()?;
        } else {
            let core = self.core(world);
            world.heal_core(&core)?;

            // A node that was down shows only now that it is impaired, as by a torn log.
            let is_partial = core.len() < world.nodes().ids().len();
            may_need_all_nodes = is_partial && core.iter().any(|id| (self.is_impaired)(world, *id));
        }

        if !world.may_need_operator()
            && let Err(violation) = self.wait_for_agreement(world, may_need_all_nodes)
            && !(violation.kind == ViolationKind::Progress && self.has_lost_quorum(world))
        {
            return Err(violation);
        }
        if world.may_have_forked() {
            return Ok(());
        }
        for judge in &self.judges {
            if let Err(why) = judge.judge(world.history()) {
                return Err(world.violation(ViolationKind::Judge, judge.name(), why));
            }
        }
        Ok(())
    }

    /// Returns whether restores, which no budget limits, have left too few nodes that count.
    fn has_lost_quorum(&self, world: &World<S>) -> bool {
        let ids = world.nodes().ids();
        let impaired = ids.iter().filter(|id| (self.is_impaired)(world, **id)).count();
        world.has_restores() && impaired > (self.setting.spare)(ids.len())
    }

    /// Waits for progress, for the end of all operations, and for the agreement of the nodes.
    fn wait_for_agreement(
        &self,
        world: &mut World<S>,
        may_need_all_nodes: bool,
    ) -> Result<(), Violation> {
        match self.wait_for_progress(world) {
            Err(violation) if may_need_all_nodes && violation.kind == ViolationKind::Progress => {
                world.heal_all()?;
                self.wait_for_progress(world)?;
            }
            outcome => outcome?,
        }

        world.stop_clients();
        self.wait(world, ViolationKind::Progress, "clients end", |world| {
            match world.open_operations() {
                0 => Ok(()),
                count => Err(format!("{count} operations never end")),
            }
        })?;
        if let Some(agrees) = &self.agrees {
            self.wait(world, ViolationKind::Convergence, "agreement", agrees)?;
        }
        Ok(())
    }

    /// Waits until one more operation succeeds, if there are clients.
    fn wait_for_progress(&self, world: &mut World<S>) -> Result<(), Violation> {
        if self.workload.is_none() || world.plan().clients == 0 {
            return Ok(());
        }

        let before = world.stats().completed;
        let why = "no operation succeeded after the faults ended";
        self.wait(world, ViolationKind::Progress, "progress", |world| {
            if before < world.stats().completed { Ok(()) } else { Err(why.into()) }
        })
    }

    /// Returns the nodes to heal: as few as the system needs, and undamaged ones if there are
    /// enough.
    fn core(&self, world: &World<S>) -> Vec<NodeId> {
        let mut ids = world.nodes().ids().to_vec();
        let plan = world.plan();
        let is_impaired = |id: &NodeId| (self.is_impaired)(world, *id);
        ids.sort_by_key(|id| (is_impaired(id), world.is_spoiled(*id), mix(plan.seed, HEAL, id.0)));
        let needed = (plan.nodes - (self.setting.spare)(plan.nodes)).max(1);
        if !ids.iter().take(needed).any(is_impaired) {
            ids.truncate(needed);
        }
        ids
    }

    /// Runs the world until `check` succeeds, or the time for convergence has passed.
    fn wait(
        &self,
        world: &mut World<S>,
        kind: ViolationKind,
        law: &str,
        check: impl Fn(&World<S>) -> Result<(), String>,
    ) -> Result<(), Violation> {
        let end = world.now() + self.within;
        loop {
            match check(world) {
                Ok(()) => return Ok(()),
                Err(why) if end <= world.now() => return Err(world.violation(kind, law, why)),
                Err(_) => world.run_for(STEP)?,
            }
        }
    }
}

impl<S: System> fmt::Debug for Suite<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Suite")
            .field("name", &self.name)
            .field("setting", &self.setting)
            .finish_non_exhaustive()
    }
}

/// With this number of runs, most plans become as short as they can.
const SHRINK_RUNS_MAX: u32 = 2_000;

/// The random stream that decides which nodes are healed.
const HEAL: u64 = 0x6865_616c;

/// The virtual time between two checks of a condition.
const STEP: Duration = Duration::from_millis(100);

/// Long enough for an old copy to meet all peers, and to restart.
const REPAIR_TIME: Duration = Duration::from_secs(3);
