//! When a leader tells its followers that the last entry is committed.
//!
//! Raft announces such a commit with a round of its own, which doubles the messages of a single
//! write. That round is wasted if the next append follows at once, since it has the commit index
//! too. So the leader defers the announcement while its own callers write in a loop:
//!
//! ```text
//! at once --- a streak of writes, each soon after the last commit ---> deferred
//!         <-- a pause, a stop, or a caller that waits at a follower ----
//! ```
//!
//! A linearizable read at a follower starts a round, so it never waits for an announcement.

use std::time::Duration;

use quorate_consensus::Index;
use quorate_core::Instant;

use super::Relay;

#[derive(Clone, Debug)]
pub(super) struct Announcements {
    /// The commit index when the log last had no uncommitted entry.
    idle_index: Index,
    idle_since: Instant,
    /// The number of consecutive writes that came within `MAX_DELAY` after the log became idle.
    streak: u32,
    /// Announcements are deferred once `streak` reaches this length.
    required_streak: u32,
    /// When the deferred announcement must be sent.
    pub(super) due_at: Option<Instant>,
}

impl Announcements {
    pub(super) const fn new(now: Instant, required_streak: u32) -> Self {
        Self { idle_index: Index::ZERO, idle_since: now, streak: 0, required_streak, due_at: None }
    }

    const fn are_deferred(&self) -> bool {
        self.streak >= self.required_streak
    }
}

impl Relay {
    /// Notes the time if the last entry has just been committed.
    pub(super) fn note_idle_log(&mut self) {
        let status = self.raft.status();
        let announcements = &mut self.announcements;
        if status.commit_index < status.last_index
            || status.commit_index == announcements.idle_index
        {
            return;
        }

        announcements.idle_index = status.commit_index;
        announcements.idle_since = self.now;
        announcements.due_at = announcements.are_deferred().then(|| self.now + MAX_DELAY);
    }

    /// Notes that this leader has appended the request of one of its own callers at `index`.
    pub(super) fn note_own_proposal(&mut self, index: Index) {
        let announcements = &mut self.announcements;
        // Only the first write after an idle log could have saved an announcement.
        if index != announcements.idle_index.next() {
            return;
        }

        let is_soon = self.now <= announcements.idle_since + MAX_DELAY;
        announcements.streak = if is_soon { announcements.streak.saturating_add(1) } else { 0 };
        // The append of this entry has the commit index.
        announcements.due_at = None;
        self.raft.set_announce_commits(!announcements.are_deferred());
    }

    /// Sends the announcement that may have been deferred, and sends the next ones at once.
    pub(super) fn stop_deferring_commits(&mut self) {
        if self.announcements.are_deferred() {
            self.raft.announce_commit();
        }

        self.announcements.due_at = None;
        self.announcements.streak = 0;
        self.raft.set_announce_commits(true);
    }

    /// Sends the deferred announcement, if no write has followed in time.
    pub(super) fn check_announcement(&mut self) {
        let announcements = &self.announcements;
        if announcements.due_at.is_none_or(|at| self.now < at) {
            return;
        }

        // Deferring slows a writer that waits until a watch at a follower has seen each write. So
        // if it has saved few rounds, the next streak must be twice as long.
        let saved_rounds = announcements.streak.saturating_sub(announcements.required_streak);
        let required_streak = if saved_rounds < self.limits.min_streak {
            MAX_STREAK.min(2 * announcements.required_streak)
        } else {
            self.limits.min_streak
        };

        self.stop_deferring_commits();
        self.announcements.required_streak = required_streak;
    }
}

/// The longest wait for the next append. It covers a round trip to a client in the same region.
const MAX_DELAY: Duration = Duration::from_millis(2);

/// The limit of `required_streak`. A writer that waits for a follower is then delayed once in so
/// many writes.
const MAX_STREAK: u32 = 1024;
