//! The test systems of the zoo: correct ones, ones with a deliberate mistake, and ones whose driver
//! has a mistake.

use std::ops::Range;

use quorate_sim::{Caught, Mistake, Size, Suite, System};

/// A case of the table, with its expected outcome.
pub(crate) struct Case {
    /// The name of the system.
    pub(crate) system: &'static str,
    /// The name of the suite. Filters and commands that replay a failure use it.
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The laws and judges that may detect the mistake. If another one detects it, the case fails,
    /// because the mistake does something else than its author expected.
    by: &'static [&'static str],
    run: Box<dyn Fn() -> Outcome + Send + Sync>,
    replay: Box<dyn Fn() + Send + Sync>,
}

/// The expected outcome of a case.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kind {
    /// A correct system: no seed fails.
    Sound,
    /// A system with a mistake: one of the seeds fails.
    Bug,
    /// A correct system with a mistake in its driver: one of the first seeds fails.
    Mistake,
}

/// The outcome of a case.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// No seed failed.
    Holds { seeds: u64 },
    /// A law was broken. Has the law, the first such seed, and the size of the shortest run.
    Found { law: String, why: String, seed: u64, size: Option<Size> },
}

impl Case {
    /// Runs the case. Panics if a correct system fails.
    pub(crate) fn run(&self) -> Outcome {
        (self.run)()
    }

    /// Returns the difference from the expected outcome, or `None` if there is none.
    pub(crate) fn mismatch(&self, outcome: &Outcome) -> Option<String> {
        match outcome {
            Outcome::Holds { .. } if self.kind == Kind::Sound => None,
            Outcome::Holds { .. } => Some("no law was broken".to_owned()),
            Outcome::Found { law, why, .. } if self.may_be_found_by(law, why) => None,
            Outcome::Found { law, why, .. } => {
                Some(format!("expected one of {:?}, found {law}: {why}", self.by))
            }
        }
    }

    /// A panic counts only if its message is the expected one.
    fn may_be_found_by(&self, law: &str, why: &str) -> bool {
        self.by.iter().any(|by| match by.split_once("panicked: ") {
            Some((_, text)) => law == "panicked" && why.contains(text),
            None => law == *by,
        })
    }

    /// Runs the seed or plan that the environment selects. Panics with the trace if it fails.
    pub(crate) fn replay(&self) {
        (self.replay)();
    }
}

/// Builds the cases of one system.
pub(crate) struct Zoo<S: System, B> {
    system: &'static str,
    make: fn(&'static str, B) -> Suite<S>,
    cases: Vec<Case>,
}

impl<S: System + Send, B: Copy + Send + Sync + 'static> Zoo<S, B> {
    pub(crate) fn new(system: &'static str, make: fn(&'static str, B) -> Suite<S>) -> Self {
        Self { system, make, cases: Vec::new() }
    }

    /// Adds the correct system. `none` is the value for no mistake.
    pub(crate) fn sound(self, name: &'static str, none: B) -> Self {
        let make = self.make;
        let run = move || {
            make(name, none).seeds(SEEDS).run();
            Outcome::Holds { seeds: count_sound_seeds() }
        };
        self.add((name, Kind::Sound, &[]), none, Mistake::None, run)
    }

    /// Adds a mistake, which the laws or judges in `by` must detect. The failure is shrunk.
    pub(crate) fn bug(self, name: &'static str, bug: B, by: &'static [&'static str]) -> Self {
        let make = self.make;
        let run = move || match make(name, bug).max_shrink_runs(SHRINK_RUNS).first_failure(SEEDS) {
            None => Outcome::Holds { seeds: SEEDS.end },
            Some(failure) => Outcome::Found {
                law: failure.violation.law,
                why: failure.violation.why,
                seed: failure.seed,
                size: Some(failure.after),
            },
        };
        self.add((name, Kind::Bug, by), bug, Mistake::None, run)
    }

    /// Adds a mistake of the driver, which the laws or judges in `by` must detect.
    pub(crate) fn mistake(
        self,
        name: &'static str,
        none: B,
        mistake: Mistake,
        by: &'static [&'static str],
    ) -> Self {
        let make = self.make;
        let run = move || {
            let suite = make(name, none).mistake(mistake);
            let count = |seed: u64| suite.count_caught(seed..seed + 1);
            match MISTAKE_SEEDS.map(count).find_map(|Caught { first, .. }| first) {
                None => Outcome::Holds { seeds: MISTAKE_SEEDS.end },
                Some((seed, headline)) => {
                    let (law, why) = headline.split_once(": ").unwrap_or((&headline, ""));
                    Outcome::Found { law: law.into(), why: why.into(), seed, size: None }
                }
            }
        };
        self.add((name, Kind::Mistake, by), none, mistake, run)
    }

    /// Returns the cases.
    pub(crate) fn cases(self) -> Vec<Case> {
        self.cases
    }

    fn add(
        mut self,
        (name, kind, by): (&'static str, Kind, &'static [&'static str]),
        bug: B,
        mistake: Mistake,
        run: impl Fn() -> Outcome + Send + Sync + 'static,
    ) -> Self {
        let make = self.make;
        let replay = move || make(name, bug).mistake(mistake).seeds(SEEDS).run();
        let run = Box::new(run);
        let replay = Box::new(replay);
        self.cases.push(Case { system: self.system, name, kind, by, run, replay });
        self
    }
}

/// Returns the number of seeds for a correct system. The environment variable `SEEDS` may change
/// it.
fn count_sound_seeds() -> u64 {
    let asked = std::env::var("SEEDS").ok();
    let range = asked.as_deref().and_then(|range| range.split_once(".."));
    let range = range.and_then(|(start, end)| Some(start.parse().ok()?..end.parse().ok()?));
    let Range { start, end } = range.unwrap_or(SEEDS);
    end.saturating_sub(start)
}

/// At least one of these seeds must detect each mistake, and no correct system may fail with any of
/// them.
const SEEDS: Range<u64> = 0..2_000;

/// At least one of these seeds must detect each mistake of a driver.
const MISTAKE_SEEDS: Range<u64> = 0..200;

/// Enough for a short plan, and few enough to shrink all failures within a minute.
const SHRINK_RUNS: u32 = 1_000;
