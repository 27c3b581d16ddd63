//! Limits the commands of this node that are in the log and not applied yet.
//!
//! A read waits for all committed entries, and no entry can be refused once it is in the log. So a
//! node lets only a *window* of commands in, which the state applies within its share of half an
//! election timeout. Further requests wait in their lanes, where they can still be refused.
//!
//! The time of a command is known only afterwards. The window therefore begins small, grows with
//! the commands that were really outstanding, and shrinks again when they become fewer.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_consensus::Index;

/// The window of one node, and its use.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    window: usize,
    /// The commands that have left their lanes, and are not applied.
    outstanding: usize,
    /// Those of them that were delivered to the state, in their order.
    unapplied: VecDeque<Unapplied>,
    /// The greatest recent value of `outstanding` at which the state has applied commands.
    recent_load: usize,
    /// The recent time of one command.
    command_time: Duration,
    /// The time that the state may need for a whole window.
    budget: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Unapplied {
    index: Index,
    commands: usize,
}

/// The work of the state for one delivery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    /// The last entry.
    pub(crate) applied: Index,
    /// The commands of all nodes in these entries.
    pub(crate) commands: usize,
    pub(crate) time: Duration,
}

impl Default for Admission {
    fn default() -> Self {
        Self {
            window: FIRST_WINDOW,
            outstanding: 0,
            unapplied: VecDeque::new(),
            recent_load: 0,
            command_time: Duration::ZERO,
            budget: Duration::MAX,
        }
    }
}

impl Admission {
    pub(super) const fn admit(&mut self, commands: usize) {
        self.outstanding += commands;
    }

    /// Notes that admitted commands have ended.
    pub(super) const fn release(&mut self, commands: usize) {
        self.outstanding -= commands;
    }

    /// Counts commands until the entry `index` is applied.
    pub(super) fn await_entry(&mut self, index: Index, commands: usize) {
        self.admit(commands);
        self.unapplied.push_back(Unapplied { index, commands });
    }

    pub(super) fn note_effort(&mut self, effort: Effort) {
        let commands = u32::try_from(effort.commands).unwrap_or(u32::MAX);
        if let Some(time) = effort.time.checked_div(commands) {
            // A slower state counts at once, and a faster one by halves.
            self.command_time = time.max((self.command_time + time) / 2);
            self.recent_load = self.recent_load.max(self.outstanding);
            self.resize();
        }
        self.note_applied(effort.applied);
    }

    pub(super) fn note_applied(&mut self, applied: Index) {
        while let Some(done) = self.unapplied.pop_front_if(|oldest| oldest.index <= applied) {
            self.release(done.commands);
        }
    }

    /// Lets the load of the past fade, because the next commands may be of a slower kind.
    pub(super) fn tick(&mut self, budget: Duration) {
        self.budget = budget;
        self.recent_load = self.recent_load * 3 / 4;
        self.resize();
    }

    /// Returns the number of commands that may be outstanding. At least 1.
    pub(super) const fn window(&self) -> usize {
        self.window
    }

    pub(super) const fn has_room(&self) -> bool {
        self.outstanding < self.window
    }

    pub(super) fn waits_for_state(&self) -> bool {
        !self.unapplied.is_empty()
    }

    fn resize(&mut self) {
        let affordable = self.budget.as_nanos() / self.command_time.as_nanos().max(1);
        let affordable = usize::try_from(affordable).unwrap_or(usize::MAX);
        self.window = affordable.clamp(1, FIRST_WINDOW.max(GROWTH * self.recent_load));
    }
}

/// The commands that enter the log before their time is known.
const FIRST_WINDOW: usize = 16;

/// The factor by which the window grows in one round trip. A burst of 1,000 quick commands at an
/// idle node takes three of them.
const GROWTH: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_grows_until_its_commands_take_the_budget() {
        for (micros, windows) in [(1, [128, 1024]), (1000, [128, 200]), (900_000, [1, 1])] {
            let mut admission = Admission::default();
            admission.tick(Duration::from_millis(200));
            for (applied, window) in (1..).map(Index).zip(windows) {
                let commands = admission.window();
                admission.await_entry(applied, commands);
                assert!(!admission.has_room());
                let time = Duration::from_micros(micros * commands as u64);
                admission.note_effort(Effort { applied, commands, time });
                assert_eq!(admission.window(), window, "{micros} microseconds for each command");
                assert!(admission.has_room());
            }
        }
    }
}
