//! Finds and parks a saga that crashes the process after every restart.
//!
//! Attempts are not logged before they begin, but each start of the process logs one record, its
//! *claim*. The number of claims after the last record of a saga is therefore the number of crashes
//! that interrupted it. A crash interrupts all running sagas, so that number only makes a saga a
//! *suspect*. To find the culprit, the executor runs few suspects at a time, and logs each try in
//! advance. A suspect whose attempts return is *acquitted*, which resets its count. With
//! `max_crashes` of 5:
//!
//! | crashes | the saga |
//! |---|---|
//! | 1 or 2 | runs at once |
//! | 3 | waits for a place; there is one at first, and each acquittal adds one |
//! | 4 | runs beside no other suspect |
//! | 5 | is parked |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::{Deadlines, Instant};

use super::flow::{CRASHED, Cause, Halt};
use super::instance::Step;
use super::record::{Change, End, Entry};
use super::{AfterWrite, Executor, Failure, SagaId};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Suspects {
    /// The counts of the suspects, and of the sagas that are parked for their crashes.
    pub(super) crashes: BTreeMap<SagaId, u32>,
    /// The suspects that are not admitted yet, by their crashes.
    queue: BTreeSet<(u32, SagaId)>,
    /// The sagas that may not run yet.
    waiting: BTreeSet<SagaId>,
    /// The admitted suspects, with the time at which their survival acquits them.
    admitted: Deadlines<SagaId>,
    admitted_count: usize,
    /// The number of suspects that may run besides the first.
    extra_places: usize,
}

/// The crashes of a saga, as its log shows them.
#[derive(Clone, Copy, Debug)]
pub(super) enum Crashes {
    /// The starts since its last record, including the present one.
    Inferred(u32),
    Written(u32),
}

impl Suspects {
    pub(super) fn is_waiting(&self, id: SagaId) -> bool {
        self.waiting.contains(&id)
    }

    pub(super) fn next_acquittal(&self) -> Option<Instant> {
        self.admitted.earliest()
    }
}

impl Executor {
    /// Lets a restored saga run after the claim, queues it as a suspect, or parks it.
    pub(super) fn screen(&mut self, id: SagaId, crashes: Crashes) {
        let Some(saga) = self.open.get(&id).filter(|saga| !saga.is_corrupt) else { return };
        let is_due = saga.turn_at().is_some_and(|at| at <= self.clock.to_wall(self.now));
        if saga.active_count == 0 && !is_due {
            return self.run_function(id);
        }

        let first_suspicion = self.max_crashes() - WRITTEN_TRIES;
        let count = match crashes {
            Crashes::Inferred(count) => count.min(first_suspicion),
            Crashes::Written(count) => count,
        };
        if count >= self.max_crashes() {
            return self.park_for_crashes(id, count);
        }

        self.suspects.waiting.insert(id);
        if count < first_suspicion {
            self.journal.after_write(AfterWrite::Release(id));
        } else {
            self.suspects.crashes.insert(id, count);
            self.suspects.queue.insert((count, id));
        }
    }

    /// Admits suspects while there is room, those with the most crashes first.
    pub(super) fn admit_suspects(&mut self) {
        while self.suspects.admitted_count <= self.suspects.extra_places
            && let Some((count, id)) = self.suspects.queue.pop_last()
        {
            self.suspects.admitted_count += 1;
            self.suspects.admitted.set(id, self.now + SURVIVAL);
            self.suspects.crashes.insert(id, count + 1);
            self.persist_crashes(id, count + 1);
            self.journal.after_write(AfterWrite::Release(id));
        }
    }

    pub(super) fn release(&mut self, id: SagaId) {
        self.suspects.waiting.remove(&id);
        self.proceed(id);
    }

    /// Acquits a suspect that has ended, or whose restored attempts all have a result.
    pub(super) fn review_suspect(&mut self, id: SagaId) {
        if !self.suspects.crashes.contains_key(&id) {
            return;
        }
        let Some(saga) = self.open.get(&id) else { return self.acquit(id) };

        let has_run = self.suspects.admitted.get(&id).is_some() && !self.suspects.is_waiting(id);
        let is_unanswered = |step: &Step| {
            let answered = step.attempts.saturating_sub(step.is_running.into());
            step.is_restored && step.is_active && answered <= step.restored_attempts
        };
        let awaits_steps = saga.halt.is_none() && saga.steps.iter().any(is_unanswered);
        if has_run && !saga.function.is_turning && !awaits_steps {
            self.acquit(id);
        }
    }

    pub(super) fn acquit_survivors(&mut self) {
        for id in Vec::from_iter(self.suspects.admitted.due(self.now).copied()) {
            // It has survived a minute. Admit all others, and not only a few in each minute.
            if self.suspects.crashes[&id] < self.max_crashes() {
                self.suspects.extra_places += self.suspects.queue.len();
            }
            self.acquit(id);
        }
    }

    /// Sets the crashes of a saga to 0.
    pub(super) fn acquit(&mut self, id: SagaId) {
        let Some(count) = self.suspects.crashes.remove(&id) else { return };
        self.suspects.queue.remove(&(count, id));
        self.suspects.waiting.remove(&id);
        if self.suspects.admitted.remove(&id).is_some() {
            self.suspects.admitted_count -= 1;
            // Add no place after a last try, because the next suspect may have its last try too.
            if count < self.max_crashes() {
                self.suspects.extra_places += 1;
            }
        }

        self.persist_crashes(id, 0);
        self.admit_suspects();
    }

    /// Ends the count of each running saga, because this stop is no crash.
    pub fn note_clean_stop(&mut self) {
        let running = self.open.iter().filter(|(id, saga)| {
            let has_work = saga.active_count > 0 || saga.function.is_turning;
            has_work && saga.halt.is_none() && !self.suspects.is_waiting(**id)
        });
        for id in Vec::from_iter(running.map(|(id, _)| *id)) {
            self.write_changes(id);
            self.persist_crashes(id, 0);
        }
    }

    pub(super) fn persist_crashes(&mut self, id: SagaId, count: u32) {
        if let Some(saga) = self.open.get(&id) {
            self.persist(id, saga.number, Entry::Crashes(count));
        }
    }

    fn park_for_crashes(&mut self, id: SagaId, count: u32) {
        let saga = self.open.get_mut(&id).expect("the caller has found the saga");
        for step in saga.steps.iter_mut().filter(|step| step.is_active) {
            step.last_error = Some(Box::new(Failure::Crashed));
            // A cancellation then goes straight to the compensation, without another attempt.
            step.attempts = step.attempts.max(count);
        }
        let parkable = saga.parkable();

        self.suspects.crashes.insert(id, count);
        self.halt(id, Halt::new(Cause::Crashes, Failure::Crashed.to_string()));
        // These steps then also take the resolutions `Forward` and `Skip`.
        for &index in &parkable {
            self.change(id, Change::Step { index, end: End::Parked, bytes: CRASHED.into() });
        }
        if !parkable.is_empty() {
            self.persist_crashes(id, count);
        }
    }

    fn max_crashes(&self) -> u32 {
        self.config.max_crashes.max(WRITTEN_TRIES + 1)
    }
}

/// The last tries before the limit of crashes, which are written before they begin.
const WRITTEN_TRIES: u32 = 2;

/// A suspect that runs this long is acquitted, so that deploys during a long step do not add up.
const SURVIVAL: Duration = Duration::from_secs(60);
