//! The event loop of a simulation.

mod clients;
mod deletions;
mod drain;
mod faults;
mod hand;
mod queue;
mod restores;
mod sessions;
mod site;
mod start;
mod stats;

pub(crate) use self::clients::Workload;
pub use self::drain::ready;
pub use self::sessions::{Guard, Remedy};
pub use self::stats::Stats;
use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_core::{Instant, NodeId, Protocol as _};

use self::clients::Clients;
use self::faults::Chaos;
use self::queue::Queue;
use self::restores::Restores;
use self::sessions::Sessions;
use self::site::{Event, NEVER, Site};
use crate::client::{Done, OpId};
use crate::history::History;
use crate::law::{Broken, Law, ViolationKind};
use crate::links::Links;
use crate::mistake::Mistake;
use crate::plan::Plan;
use crate::system::{Node, Nodes, RecordOf, System};
use crate::trace::{Noted, Trace, TraceEvent};
use crate::violation::{Phase, Violation, panic_message};

/// The simulated nodes of a [`System`], with their clients, network, disks and clocks.
///
/// The nodes start with the first call that runs the world. After a [`Violation`], the world keeps
/// the state in which the violation was found, for inspection. Do not run it any further.
///
/// A world takes one event at a time, in virtual time, and carries out everything that follows from
/// it before the next one:
///
/// ```text
///   queue --pop--> handle_message, handle_persisted, handle_fetched, handle_timeout, invoke
///     ^                                   |
///     |                             poll_output, one by one; the power may fail before each
///     |                                   |
///     +--- Send: network      Persist: storage, sync      Fetch: later, in any order
///                             Deliver, Event: System      then: Law::check
/// ```
///
/// Source: Zhou et al., "`FoundationDB`" (SIGMOD 2021), section 4, for simulation as a method of
/// development. Unlike in that simulator, each random decision has a key of its own instead of
/// taking the next number of one stream: see [`mix`](crate::mix).
///
/// # Determinism
///
/// Equal systems, plans and calls give equal runs. Compare their [`Trace::digest`] to check this.
///
/// # Examples
///
/// A number that was durable survives a power cut:
///
/// ```
/// use std::time::Duration;
///
/// use quorate_sim::{Plan, Violation, World};
///
/// fn main() -> Result<(), Violation> {
///     let id = NodeId(1);
///     let mut world = World::<Tickets>::new(Tickets, Plan::calm(1));
///     assert_eq!(world.with(id, |node| node.core.issue())?, 1);
///     world.run_for(Duration::from_secs(1))?; // the sync ends
///
///     world.crash(id)?;
///     world.restart(id)?;
///     assert_eq!(world.with(id, |node| node.core.issue())?, 2);
///     Ok(())
/// }
///
#[doc = include_str!("../docs/tickets.txt")]
/// ```
///
/// # Invariants
///
/// - A run depends only on the code and on its plan, which includes the seed.
/// - Each random decision has its own key, so removing a fault changes no unrelated decision.
/// - Durable data survives every crash. Any part of the other data may survive.
pub struct World<S: System> {
    system: Arc<S>,
    laws: Vec<Box<dyn Law<S>>>,
    nodes: Nodes<S>,
    sites: Vec<Site<S::Core, S::Return>>,
    clients: Clients<S>,
    done: Done<S::Return>,
    links: Links,
    queue: Queue<Event<S::Core, S::Return>>,
    chaos: Chaos,
    restores: Restores<RecordOf<S::Core>>,
    sessions: Sessions,
    /// Nanoseconds since the start.
    now: u64,
    /// Nanoseconds since the start, shared with the wall clocks.
    elapsed: Arc<AtomicU64>,
    plan: Plan,
    mistake: Mistake,
    is_started: bool,
    phase: Phase,
    /// The number of events since virtual time last advanced.
    at_this_instant: u64,
    trace: Trace<S>,
    stats: Stats,
}

impl<S: System> World<S> {
    /// Makes a world at time 0. No node is started yet.
    ///
    /// # Panics
    ///
    /// If the plan breaks an invariant of [`Plan`].
    #[must_use]
    pub fn new(system: impl Into<Arc<S>>, plan: Plan) -> Self {
        plan.validate().unwrap_or_else(|error| panic!("{error}"));
        let ids: Vec<NodeId> = plan.ids().collect();
        let slots = ids.iter().map(|_| None).collect();
        let elapsed = Arc::default();
        let site = |node| Site::new(plan.seed, node, &plan.knobs, &elapsed);
        Self {
            system: system.into(),
            laws: Vec::new(),
            sites: (0..ids.len()).map(site).collect(),
            clients: Clients::new(&plan),
            done: Done::new(),
            links: Links::new(plan.seed, ids.len(), &plan.knobs),
            queue: Queue::new(plan.knobs.shuffle_ties.then_some(plan.seed)),
            chaos: Chaos::new(plan.faults.len()),
            restores: Restores::new(),
            sessions: Sessions::default(),
            nodes: Nodes { ids, slots },
            now: 0,
            elapsed,
            plan,
            mistake: Mistake::None,
            is_started: false,
            phase: Phase::Faulty,
            at_this_instant: 0,
            trace: Trace::new(),
            stats: Stats::default(),
        }
    }

    /// Adds a law that is checked during the run.
    #[must_use]
    pub fn with_law(mut self, law: impl Law<S>) -> Self {
        self.laws.push(Box::new(law));
        self
    }

    pub(crate) fn with_boxed_law(mut self, law: Box<dyn Law<S>>) -> Self {
        self.laws.push(law);
        self
    }

    /// Makes the driver of the nodes break its contract in one way, to test that a law detects it.
    #[must_use]
    pub fn with_mistake(mut self, mistake: Mistake) -> Self {
        self.mistake = mistake;
        self
    }

    /// Keeps only the digest of the trace, not its events. Use this for benchmarks, and for runs
    /// that are repeated with a trace if they fail.
    #[must_use]
    pub fn without_story(mut self) -> Self {
        self.trace.turn_off();
        self
    }

    /// Processes the next event. Returns `false` if no event is left.
    ///
    /// # Errors
    ///
    /// The law that the event broke.
    pub fn step(&mut self) -> Result<bool, Violation> {
        self.guard(|world| {
            world.start()?;
            let Some((at, event)) = world.queue.pop() else { return Ok(false) };
            world.advance_to(at)?;
            world.perform(event).map(|()| true)
        })
    }

    /// Runs the world for `time`, measured on its own clock.
    ///
    /// # Errors
    ///
    /// The first law that is broken. The run stops there.
    pub fn run_for(&mut self, time: Duration) -> Result<(), Violation> {
        self.run_until(Instant::from_nanos(self.now) + time)
    }

    /// Runs until the clock of the world shows `at`, including the events due at `at`.
    ///
    /// # Errors
    ///
    /// The first law that is broken. The run stops there.
    pub fn run_until(&mut self, at: Instant) -> Result<(), Violation> {
        self.guard(|world| {
            world.start()?;
            while world.queue.peek().is_some_and(|next| next <= at.as_nanos()) {
                let Some((now, event)) = world.queue.pop() else { break };
                world.advance_to(now)?;
                world.perform(event)?;
            }
            let end = world.now.max(at.as_nanos());
            world.advance_to(end)
        })
    }

    /// Returns the true time. The clocks of the nodes may differ from it.
    #[must_use]
    pub const fn now(&self) -> Instant {
        Instant::from_nanos(self.now)
    }

    /// Returns the node `id`, or `None` if it is down or does not exist.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Node<S>> {
        self.nodes.get(id)
    }

    /// Returns the nodes.
    #[must_use]
    pub const fn nodes(&self) -> &Nodes<S> {
        &self.nodes
    }

    /// Returns the system.
    #[must_use]
    pub fn system(&self) -> &S {
        &self.system
    }

    /// Returns the system. The caller can keep it while the world runs.
    pub(crate) const fn shared_system(&self) -> &Arc<S> {
        &self.system
    }

    /// Returns the law of the type `L` with its state, or `None` if no such law was added.
    #[must_use]
    pub fn law<L: Law<S>>(&self) -> Option<&L> {
        self.laws.iter().find_map(|law| (law.as_ref() as &dyn Any).downcast_ref())
    }

    /// Returns the law of the type `L`, so that the caller can change its state.
    #[must_use]
    pub fn law_mut<L: Law<S>>(&mut self) -> Option<&mut L> {
        self.laws.iter_mut().find_map(|law| (law.as_mut() as &mut dyn Any).downcast_mut())
    }

    /// Returns the operations of the clients so far, with their results.
    #[must_use]
    pub const fn history(&self) -> &History<S::Operation, S::Return> {
        self.clients.history()
    }

    /// Returns the plan.
    #[must_use]
    pub const fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns the event counts of the run.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    /// Returns the trace of the run.
    #[must_use]
    pub const fn trace(&self) -> &Trace<S> {
        &self.trace
    }

    /// Returns the trace of the run, and drops the world.
    #[must_use]
    pub fn into_trace(self) -> Trace<S> {
        self.trace
    }

    /// Returns the operations that clients started. Operations that the plan skips are not
    /// included.
    #[must_use]
    pub fn operations(&self) -> Vec<OpId> {
        let is_done = |id: &OpId| !self.plan.skipped.contains(id);
        self.clients.started().filter(is_done).collect()
    }

    /// Returns whether a fault has damaged durable data of the node `id`.
    #[must_use]
    pub fn is_spoiled(&self, id: NodeId) -> bool {
        self.nodes.index(id).is_some_and(|node| self.sites[node].is_spoiled)
    }

    /// Returns what the laws observed, and the names of all faults that occurred at least once.
    #[must_use]
    pub fn seen(&self) -> Vec<&'static str> {
        let stats = &self.stats;
        let counts = [
            ("loss", stats.lost),
            ("repeat", stats.repeated),
            ("crash", stats.crashes),
            ("power cut", stats.power_cuts),
            ("pause", stats.pauses),
            ("partition", stats.partitions),
            ("refused start", stats.refused),
            ("completed", stats.completed),
            ("old copy refused", self.sessions.refusals),
            ("old copy repaired", self.sessions.remedies),
            ("deleted log", self.sessions.deletions.checks),
            ("fork", self.may_have_forked().into()),
        ];
        let counted = counts.into_iter().filter(|(_, count)| 0 < *count).map(|(name, _)| name);
        counted.chain(self.laws.iter().flat_map(|law| law.seen())).collect()
    }

    /// Makes a violation of a law that the caller checked itself. It contains the trace of this
    /// world.
    #[must_use]
    pub fn violation(
        &self,
        kind: ViolationKind,
        law: impl Into<String>,
        why: impl Into<String>,
    ) -> Violation {
        self.report(Broken::new(kind, law, why))
    }

    fn report(&self, broken: Broken) -> Violation {
        let story = self.trace.to_string();
        Violation::new(broken, self.phase, self.now(), &self.plan, story)
    }

    /// Runs `run`, and turns its error or panic into a violation with the trace so far.
    fn guard<T>(
        &mut self,
        run: impl FnOnce(&mut Self) -> Result<T, Broken>,
    ) -> Result<T, Violation> {
        let result = catch_unwind(AssertUnwindSafe(|| run(self))).unwrap_or_else(|panic| {
            Err(Broken::new(ViolationKind::Panic, "panicked", panic_message(&*panic)))
        });
        result.map_err(|broken| self.report(broken))
    }

    /// Advances the virtual time to `at`.
    #[inline]
    fn advance_to(&mut self, at: u64) -> Result<(), Broken> {
        if self.now < at {
            self.now = at;
            self.elapsed.store(at, Ordering::Relaxed);
            self.at_this_instant = 0;
        }
        self.count_at_this_instant()
    }

    /// Counts an event that takes no virtual time.
    #[inline]
    fn count_at_this_instant(&mut self) -> Result<(), Broken> {
        self.at_this_instant += 1;
        if self.at_this_instant <= EVENTS_PER_INSTANT_MAX {
            return Ok(());
        }
        let why = format!("{EVENTS_PER_INSTANT_MAX} events at {}, and no end", self.now());
        Err(Broken::new(ViolationKind::Livelock, "livelock", why))
    }

    /// Processes one event, and everything that follows from it at the same instant.
    fn perform(&mut self, event: Event<S::Core, S::Return>) -> Result<(), Broken> {
        let Some(event) = self.wait_for_resume(event) else { return Ok(()) };
        match event {
            Event::Arrival { from, to, message, id, connection } => {
                self.arrive(from, to, message, id, connection)
            }
            Event::Timer { node, number } => self.wake(node, number),
            Event::Synced { node, epoch } if self.is_current(node, epoch) => self.synced(node),
            Event::Fetched { node, epoch, fetch, query } if self.is_current(node, epoch) => {
                self.fetched(node, fetch, query)
            }
            Event::Upkeep { node, epoch } if self.is_current(node, epoch) => self.run_upkeep(node),
            Event::Synced { .. } | Event::Fetched { .. } | Event::Upkeep { .. } => Ok(()),
            Event::Restart { node, epoch } => self.restart_if_due(node, epoch),
            Event::Fault { index } => self.begin_fault(index),
            Event::FaultEnds { index } => self.end_fault(index),
            Event::Client { client, step } => self.run_client(client, step),
        }
    }

    /// Queues an event for a paused node until the node resumes.
    #[inline]
    fn wait_for_resume(
        &mut self,
        event: Event<S::Core, S::Return>,
    ) -> Option<Event<S::Core, S::Return>> {
        let node = match event {
            Event::Arrival { to, .. } => to,
            Event::Timer { node, .. }
            | Event::Synced { node, .. }
            | Event::Fetched { node, .. }
            | Event::Upkeep { node, .. }
            | Event::Client { step: site::ClientStep::RequestArrives { node, .. }, .. } => node,
            _ => return Some(event),
        };
        let site = &mut self.sites[node];
        if site.pauses == 0 {
            return Some(event);
        }
        site.waiting.push_back(event);
        None
    }

    fn is_current(&self, node: usize, epoch: u32) -> bool {
        self.sites[node].epoch == epoch && self.nodes.slots[node].is_some()
    }

    fn wake(&mut self, node: usize, number: u32) -> Result<(), Broken> {
        let site = &mut self.sites[node];
        if site.timer.number != number {
            return Ok(());
        }
        site.timer.at = NEVER;
        let (Some(deadline), Some(live)) = (site.timer.deadline, &mut self.nodes.slots[node])
        else {
            return Ok(());
        };
        if site.timer.is_forgotten {
            return Ok(());
        }
        live.now = site.clock.local(self.now);
        let is_early = live.now < deadline;
        let is_passed_on = self.chaos.is_on && site.chance.wake.is_hit(self.plan.knobs.early_wake);
        if is_early && !is_passed_on {
            self.set_timer(node);
            return Ok(());
        }
        live.core.handle_timeout(live.now);
        if live.core.poll_timeout().is_some_and(|deadline| deadline <= live.now) {
            let why = format!("{} leaves a deadline that has passed after handle_timeout", live.id);
            return Err(Broken::new(ViolationKind::Contract, "contract", why));
        }
        self.system.after_timeout(live);
        self.stats.timeouts += 1;
        self.stats.events += 1;
        self.note(Kind::Timeout, node, || TraceEvent::TimedOut);
        self.settle(node)
    }

    /// Adds an event of `node` to the trace.
    #[inline]
    fn note(&mut self, kind: Kind, node: usize, what: impl FnOnce() -> TraceEvent<S>) {
        let id = self.nodes.ids[node];
        self.trace.push(self.now, kind as u64, node as u64, || -> Noted<S> { (Some(id), what()) });
    }

    /// Adds an event that belongs to no node to the trace.
    fn note_all(&mut self, kind: Kind, what: impl FnOnce() -> TraceEvent<S>) {
        self.trace.push(self.now, kind as u64, u64::from(u16::MAX), || (None, what()));
    }
}

/// The kind of an event, as the digest contains it. Never change a number: digests would change.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Boot = 1,
    Received,
    Lost,
    Output,
    Persisted,
    Fetched,
    Timeout,
    Client,
    Crash,
    Pause,
    Resume,
    Fault,
    Command,
    Full,
}

impl<S: System> fmt::Debug for World<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("seed", &self.plan.seed)
            .field("now", &self.now())
            .field("stats", &self.stats)
            .finish_non_exhaustive()
    }
}

/// The limit that detects a livelock: above any burst that a correct core makes.
const EVENTS_PER_INSTANT_MAX: u64 = 1_000_000;
