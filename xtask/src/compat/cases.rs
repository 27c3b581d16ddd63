//! Chooses the cases, runs them, and collects their failures.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use super::build::Builder;
use super::cluster::Cluster;
use super::entry_point::EntryPoint;
use super::files;

/// The outcomes of the cases so far.
pub(super) struct Report<'a> {
    /// The text that the name of a case must contain.
    only: &'a str,
    outcomes: Mutex<Outcomes>,
}

#[derive(Default)]
struct Outcomes {
    passed: usize,
    failed: Vec<String>,
}

/// One check of one entry point.
pub(super) struct Case {
    pub(super) name: String,
    pub(super) entry_point: EntryPoint,
}

impl<'a> Report<'a> {
    pub(super) fn new(only: Option<&'a str>) -> Self {
        Self { only: only.unwrap_or_default(), outcomes: Mutex::default() }
    }

    /// Returns whether the case with this name is chosen.
    pub(super) fn wants(&self, name: &str) -> bool {
        name.contains(self.only)
    }

    /// Runs a case if it is chosen. `check` returns what it has seen.
    pub(super) fn run(&self, name: &str, check: impl FnOnce() -> Result<String, String>) {
        if !self.wants(name) {
            return;
        }
        match check() {
            Ok(seen) => {
                println!("compat: {name}: {seen}");
                self.outcomes().passed += 1;
            }
            Err(why) => {
                println!("compat: {name}: FAILED: {why}");
                self.outcomes().failed.push(name.to_owned());
            }
        }
    }

    /// Runs `check` with a new cluster for each case, several at a time.
    pub(super) fn run_clusters<'b>(
        &self,
        builder: &Builder<'_>,
        cases: &[Case],
        check: impl Fn(&Case, &mut Cluster<'b>) -> Result<String, String> + Sync,
    ) {
        let run = |case: &Case| {
            let directory =
                builder.target.join("compat/clusters").join(case.name.replace(' ', "-"));
            files::remove_directory(&directory)?;
            let Some(mut cluster) = Cluster::new(&directory, case.entry_point)? else {
                return Ok("SKIPPED, because PostgreSQL is not installed".to_owned());
            };

            // After a failure, the directory stays.
            let seen = check(case, &mut cluster)?;
            drop(cluster);
            files::remove_directory(&directory)?;
            Ok(seen)
        };

        let queue = Mutex::new(cases.iter());
        let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
        thread::scope(|scope| {
            for _ in 0..CONCURRENT_CLUSTERS {
                scope.spawn(|| {
                    while let Some(case) = next() {
                        self.run(&case.name, || run(case));
                    }
                });
            }
        });
    }

    pub(super) fn finish(self) -> Result<(), String> {
        let outcomes = self.outcomes();
        if !outcomes.failed.is_empty() {
            return Err(format!("these cases have failed: {}", outcomes.failed.join(", ")));
        }
        if outcomes.passed == 0 {
            return Err("no case matches the arguments".to_owned());
        }
        Ok(())
    }

    fn outcomes(&self) -> MutexGuard<'_, Outcomes> {
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A cluster spends most of its time waiting for elections.
const CONCURRENT_CLUSTERS: usize = 5;
