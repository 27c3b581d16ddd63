//! The runs of a directory, and the rule by which they confirm a claim.
//!
//! ```text
//! the directory   run 1 (id a)  |  run 2 (id b)          |  run 3 (id c)
//! position        0            10                       25
//! a copy of it    run 1 (id a)  |  run 2 (id b)  |  run 3 (id x)
//! position        0            10               18
//! ```
//!
//! The copy fails two claims: "run 2 has reached 20" and "run 3 has the id c". It still fails them
//! after writes and after up to [`RUNS_MAX`] restarts, whereas it would soon pass a check of the
//! position alone.

use std::cmp::Ordering;
use std::collections::VecDeque;

use quorate_core::witness::Claim;

/// The synced end of each log of a directory.
pub(super) type Positions = [u64; Claim::LOGS_MAX];

/// The last runs of one directory. Each is stored as the claim that held at its start.
///
/// # Invariants
///
/// There is at least one run, and the numbers and the ids of the runs rise.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct History {
    runs: VecDeque<Claim>,
}

/// The facts about a new run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Start {
    pub(super) directory: u64,
    pub(super) run_id: u64,
    pub(super) positions: Positions,
    /// Set if records may be missing with consent. The new timeline is at least this number.
    pub(super) new_timeline: Option<u64>,
}

impl History {
    /// Continues the `stored` runs, which may be in any order, with a new one.
    pub(super) fn continued(mut stored: Vec<Claim>, start: Start) -> Self {
        // The runs of other directories describe logs that were deleted.
        stored.retain(|run| run.directory == start.directory);
        stored.sort_by_key(|run| run.run);
        let last = stored.last().copied().unwrap_or_default();

        let timeline = match start.new_timeline {
            Some(lowest) => lowest.max(last.timeline.saturating_add(1)),
            None => last.timeline,
        };

        // The clock may have been set back.
        let mut id = start.run_id;
        if id <= last.run_id {
            id = run_id((last.run_id >> RANDOM_BITS) + 1, id);
        }

        let mut runs = VecDeque::from(stored);
        runs.push_back(Claim {
            directory: start.directory,
            timeline,
            run: last.run.saturating_add(1),
            run_id: id,
            positions: start.positions,
        });
        Self { runs }
    }

    /// Returns the start of the present run.
    pub(super) fn current(&self) -> Claim {
        *self.runs.back().expect("there is at least one run")
    }

    /// Returns whether the directory has all that it once stated in `claim`. The present run has
    /// reached `synced`.
    pub(super) fn confirms(&self, claim: Claim, synced: Positions) -> bool {
        let current = self.current();
        if claim.timeline != current.timeline {
            // An accepted loss voids earlier claims. A later timeline is one that this copy missed.
            return claim.timeline < current.timeline;
        }
        if claim.run.saturating_add(RUNS_MAX) <= current.run {
            // The claimed run is too old to be on record, so nothing can refute the claim.
            return true;
        }

        let Some(at) = self.runs.iter().position(|run| run.run == claim.run) else {
            // The copy is older than the start of that run.
            return false;
        };
        if self.runs[at].run_id != claim.run_id {
            // The copy has used the same number for a run of its own.
            return false;
        }

        // Later runs of a copy may pass the claimed position, with other records.
        let reached = self.runs.get(at + 1).map_or(synced, |next| next.positions);
        reaches(reached, claim.positions)
    }

    /// Returns whether the own run with the number `run` has begun after this directory was copied,
    /// given that the directory fails `claim`.
    pub(super) fn is_run_of_copy(&self, run: u64, claim: Claim) -> bool {
        let Some(own) = self.runs.iter().find(|own| own.run == run) else { return false };
        match run.cmp(&claim.run) {
            Ordering::Greater => true,
            Ordering::Equal => own.run_id != claim.run_id,
            // A run that both directories have has begun before the claimed one. With a wrong
            // clock, the copy is still refused: this only decides whether it needs an operator.
            Ordering::Less => own.run_id >> RANDOM_BITS > claim.run_id >> RANDOM_BITS,
        }
    }
}

/// Returns whether the claim `later` comes from a copy that lacks the state in `earlier`. Unlike
/// [`History::confirms`], this needs only the two claims. A wrong clock can hide a copy, but never
/// makes an intact directory look like one.
pub(super) fn is_from_old_copy(later: Claim, earlier: Claim) -> bool {
    if later.directory != earlier.directory || later.timeline != earlier.timeline {
        return false;
    }

    // In one history, a run with a greater id has a greater number, and continues the logs.
    let continues = later.run > earlier.run && reaches(later.positions, earlier.positions);
    later.run_id > earlier.run_id && !continues
}

/// Returns the id of a run, which has the time of its start above some random bits.
pub(super) const fn run_id(wall_millis: u64, random: u64) -> u64 {
    (wall_millis << RANDOM_BITS) | (random % (1 << RANDOM_BITS))
}

/// Returns whether each log is at least at its `target`.
pub(super) fn reaches(positions: Positions, target: Positions) -> bool {
    positions.into_iter().zip(target).all(|(position, target)| position >= target)
}

/// The number of runs that a directory remembers.
pub(super) const RUNS_MAX: u64 = 1024;

/// The other 42 bits of the id of a run hold the milliseconds until the year 2109.
const RANDOM_BITS: u32 = 22;

#[cfg(test)]
mod model;
