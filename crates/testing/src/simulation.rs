//! The test of a user's state.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::StateMachine;
use quorate_sim::{Draw, Failure, Suite};
use serde::Serialize;

use crate::cluster::{self, Cluster};
use crate::model::{Rules, Totals};
use crate::replicas::States;
use crate::tree::Tree;

/// A test of the state `S` on three nodes, under simulated faults.
///
/// ```text
/// clients --> Raft, on disks and links that fail --> commands, snapshots and restarts
///                |                                                |
///                | the log                                        v
///                +--> the model: an `S` that never fails  ==  the `S` of each node
/// ```
///
/// Source: Herlihy and Wing, "Linearizability" (1990).
///
/// # Failures
///
/// | name | usual causes |
/// |---|---|
/// | `snapshots keep the state` | the state does not round-trip, or its clones share data |
/// | `apply is deterministic` | a clock, a random number, a static, or the order of a `HashMap` |
/// | `commands and answers read back` | a command or an answer does not round-trip |
/// | `no panic` | a panic such as an overflow, reported with its file and line |
///
/// A `HashMap` or a `HashSet` is fine as long as its order has no effect. Lists in the result of a
/// [`query`](Self::query) must be sorted, and a clone of the state must be able to apply commands.
///
/// # Examples
///
/// ```
/// use quorate::StateMachine;
/// use quorate_testing::Simulation;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Deserialize, Serialize)]
/// struct Total(u64);
///
/// impl StateMachine for Total {
///     type Command = u64;
///     type Answer = ();
///
///     fn apply(&mut self, amount: u64) {
///         self.0 += 2 * amount;
///     }
/// }
///
/// Simulation::<Total>::new("totals_survive_faults", |draw, _| draw.below(100))
///     .invariant("the total is even", |total| total.0 % 2 == 0)
///     .seeds(0..4)
///     .run();
/// ```
#[must_use = "a simulation checks nothing before `run` is called"]
pub struct Simulation<S: StateMachine> {
    name: &'static str,
    rules: Rules<S>,
    seeds: Range<u64>,
    time: Duration,
}

impl<S: StateMachine> Simulation<S> {
    /// Makes a test whose clients write the commands that `command` draws.
    ///
    /// `command` also gets the state of the node that the client has called. As in production, that
    /// state may be outdated when the command is applied. `name` is the name of the test function,
    /// for the files of a failure and the command that replays it.
    pub fn new(
        name: &'static str,
        command: impl Fn(&mut Draw, &S) -> S::Command + Send + Sync + 'static,
    ) -> Self {
        let rules =
            Rules { command: Box::new(command), invariants: Vec::new(), queries: Vec::new() };
        Self { name, rules, seeds: 0..50, time: Duration::from_secs(5) }
    }

    /// Adds a condition that must hold at the start, and after each command and each snapshot.
    pub fn invariant(
        mut self,
        name: &'static str,
        holds: impl Fn(&S) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.rules.invariants.push((name, Box::new(holds)));
        self
    }

    /// Adds a read whose result must be equal on all nodes. Use it for fields that serde skips and
    /// that no answer shows, such as an index.
    pub fn query<R: Serialize>(
        mut self,
        name: &'static str,
        read: impl Fn(&S) -> R + Send + Sync + 'static,
    ) -> Self {
        self.rules.queries.push((name, Box::new(move |state| Tree::of(&read(state)))));
        self
    }

    /// Sets the seeds, each of which is one run. Default: `0..50`.
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        Self { seeds, ..self }
    }

    /// Sets the virtual time for which each run has faults. Default: 5 s. Clients write up to 100
    /// commands in a second, so raise it for a mistake that needs a long history.
    pub fn time(self, time: Duration) -> Self {
        Self { time, ..self }
    }

    /// Runs all seeds, on all cores, and prints how much was checked. The environment variables of
    /// [`Suite::run`] apply, such as `SEEDS=0..1000`.
    ///
    /// # Panics
    ///
    /// If a run fails: the message has the cause, the shrunk run, the path of its picture, and the
    /// command that replays it. Also if nothing was checked.
    #[expect(clippy::print_stdout, reason = "users must see how much a passing test has checked")]
    pub fn run(self) {
        let campaign = self.into_campaign();
        campaign.suite.run();
        if std::env::var_os("PLAN").is_some() {
            wait_for_another_second();
            campaign.suite.run();
            return;
        }
        // A single seed is a replay, which need not reach everything.
        if std::env::var_os("SEED").is_none() {
            campaign.assert_coverage();
        }
        if let Some(failure) = campaign.repeat_later() {
            panic!("{failure}");
        }
        println!("{}: {}", campaign.name, campaign.totals.lock());
    }

    /// Runs the seeds on this thread until one fails, and returns that failure, shrunk and drawn.
    /// Use it to test that a planted bug is found. It reads no environment variables.
    ///
    /// # Panics
    ///
    /// If nothing was checked.
    #[must_use]
    pub fn first_failure(self) -> Option<Failure> {
        let seeds = self.seeds.clone();
        let campaign = self.into_campaign();
        campaign.suite.first_failure(seeds).or_else(|| {
            campaign.assert_coverage();
            campaign.repeat_later()
        })
    }

    fn into_campaign(self) -> Campaign {
        let rules = Arc::new(self.rules);
        let totals = Arc::new(Mutex::new(Totals::default()));
        let for_runs = Arc::clone(&totals);
        let for_plans = Arc::clone(&totals);
        let make = move || Box::new(States::new(Arc::clone(&rules), Arc::clone(&for_runs))) as _;
        let suite = cluster::suite(self.name, Arc::new(make));
        let suite = suite.seeds(self.seeds).time(self.time).adjust(move |plan| {
            cluster::adjust(plan);
            for_plans.lock().note_seed(plan.seed);
        });
        Campaign { name: self.name, suite, totals }
    }
}

impl<S: StateMachine> fmt::Debug for Simulation<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation").field("name", &self.name).finish_non_exhaustive()
    }
}

/// All runs of one test.
struct Campaign {
    name: &'static str,
    suite: Suite<Cluster>,
    totals: Arc<Mutex<Totals>>,
}

impl Campaign {
    fn assert_coverage(&self) {
        if let Some(gap) = self.totals.lock().gap() {
            panic!("{}: nothing was checked, because {gap}", self.name);
        }
    }

    /// Repeats the first runs. Their models compare each result with the earlier one.
    fn repeat_later(&self) -> Option<Failure> {
        wait_for_another_second();
        let seeds = self.totals.lock().first_seeds.clone();
        seeds.into_iter().find_map(|seed| self.suite.failure_of(self.suite.plan(seed)))
    }
}

#[expect(clippy::disallowed_methods, reason = "the real clock must show another second")]
fn wait_for_another_second() {
    std::thread::sleep(Duration::from_secs(1));
}
