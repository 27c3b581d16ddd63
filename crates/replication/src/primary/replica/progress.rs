//! The primary's view of how far one backup lags, which decides whether the backup belongs in the
//! in-sync set.
//!
//! Lag is measured in time. Under constant load a backup never has the very last entry, so the
//! primary takes its current last index as a *goal*. When the backup confirms the goal, it counts
//! as caught up as of the time when the goal was set, and gets a new one.

use std::time::Duration;

use quorate_core::{Instant, NodeId};

use super::Ignored;
use super::local::Local;
use super::reader::Reader;
use super::session::Session;
use crate::primary::Index;
use crate::primary::message::{Body, Report};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Progress {
    pub(super) node: NodeId,
    /// Cached from the roles, to save several lookups per message.
    pub(super) is_in_sync: bool,
    pub(super) session: Option<Session>,
    /// The primary's last index at `goal_set_at`.
    goal: Index,
    goal_set_at: Instant,
    /// This session has confirmed all entries that the primary had at this time.
    caught_up_at: Option<Instant>,
    /// When the backup leaves the in-sync set, unless it reaches its goal first.
    leaves_at: Instant,
    /// Whether a tick has found that `leaves_at` has passed.
    is_overdue: bool,
}

impl Progress {
    /// The backup stays in sync for `grace` without a confirmation.
    pub(super) fn new(local: &Local, node: NodeId, grace: Duration) -> Self {
        Self {
            node,
            is_in_sync: false,
            session: None,
            goal: local.last().index,
            goal_set_at: local.now,
            caught_up_at: None,
            leaves_at: local.now + grace,
            is_overdue: false,
        }
    }

    /// Opens a session with the id `unused_id`, unless the `Open` is a retransmission.
    pub(super) fn handle_open(&mut self, local: &mut Local, number: u64, unused_id: u64) {
        let session = match &mut self.session {
            Some(session) if session.number == number => session,
            former => {
                // The backup may have lost its disk, so its earlier confirmations are void.
                self.caught_up_at = None;
                former.insert(Session::new(local, self.node, unused_id, number))
            }
        };

        session.heard_at = local.now;
        let last = local.last().index;
        let is_compacted = local.is_compacted();
        local.send(self.node, Body::Opened { number, session: session.id, last, is_compacted });
    }

    pub(super) fn handle_pull(
        &mut self,
        local: &mut Local,
        id: u64,
        sequence: u64,
        report: Report,
    ) -> Result<(), Ignored> {
        let session = self.session.as_mut().filter(|session| session.id == id);
        session.ok_or(Ignored::Stale)?.handle_pull(local, sequence, report)?;

        // If the backup has reached its goal, extend its deadline and set the next goal.
        if self.confirmation().is_some_and(|report| report.durable >= self.goal) {
            let last = local.last().index;
            let caught_up_at = if report.durable >= last { local.now } else { self.goal_set_at };
            self.caught_up_at = Some(caught_up_at);
            self.leaves_at = self.leaves_at.max(caught_up_at + local.config.max_lag);
            if self.leaves_at > local.now {
                self.is_overdue = false;
            }
            self.goal = last;
            self.goal_set_at = local.now;
        }
        Ok(())
    }

    /// Checks the deadline and sends a heartbeat. `pause` is how long this process was suspended.
    pub(super) fn tick(&mut self, local: &mut Local, pause: Duration) {
        self.leaves_at = (self.leaves_at + pause).min(local.now + local.config.max_lag);
        self.is_overdue = self.leaves_at <= local.now;

        match &mut self.session {
            Some(session) if local.is_recent(session.heard_at) => {
                session.reader.allow_retry();
                session.send_heartbeat(local);
                // The authority is not answering, and no failover will help while this backup gets
                // heartbeats. Ask the backup to forward the proposal.
                if let Some(roles) = local.overdue_proposal().cloned() {
                    local.send(self.node, Body::Relay(Box::new(roles)));
                }
            }
            // The backup is silent, possibly because this primary cannot receive. Heartbeats would
            // then prevent a necessary failover, so send only the roles.
            Some(session) => {
                session.reader = Reader::Idle;
                local.send_roles(self.node);
            }
            None => local.send_roles(self.node),
        }
    }

    /// Returns the last index that is durable on the backup, and equal to that of the primary.
    pub(super) fn durable(&self) -> Index {
        self.confirmation().map_or(Index(0), |report| report.durable)
    }

    /// Returns whether the backup is close enough to join, so that commits wait for it.
    ///
    /// The backup must have reached a goal in this generation. Reaching the commit index is not
    /// enough, because a new primary does not yet know what its predecessor committed.
    pub(super) fn is_near(&self, local: &Local) -> bool {
        let has_room = self.confirmation().is_some_and(|report| !report.is_disk_full);
        has_room && self.caught_up_at.is_some_and(|at| local.now <= at + local.config.max_lag / 3)
    }

    /// Returns whether the backup belongs to the next in-sync set.
    pub(super) fn should_be_in_sync(&self, local: &Local) -> bool {
        if !self.is_in_sync {
            return self.is_near(local) && self.durable() >= local.commit_index;
        }

        // A member that cannot confirm the next entries leaves without waiting for its deadline.
        let blocks_commits = self.report().is_some_and(|report| {
            let has_lost_entries = report.received.index < local.commit_index;
            has_lost_entries || (report.is_disk_full && self.durable() < local.log.durable)
        });
        !self.is_overdue && !blocks_commits
    }

    /// Returns whether `Config::holds_commits` may keep this backup in the in-sync set: it is due
    /// to leave, but has not lost any committed entry.
    pub(super) fn can_be_held(&self, local: &Local) -> bool {
        let lacks_commits =
            self.report().is_some_and(|report| report.received.index < local.commit_index);
        self.is_in_sync && !self.should_be_in_sync(local) && !lacks_commits
    }

    pub(super) fn can_take_over(&self, local: &Local) -> bool {
        self.is_in_sync
            && self.session.as_ref().is_some_and(|session| local.is_recent(session.heard_at))
            && self.confirmation().is_some_and(|report| !report.is_disk_full)
    }

    /// Returns the last report, unless the backup is still being rebuilt. Such a backup could not
    /// take over, so its copies do not count.
    fn confirmation(&self) -> Option<&Report> {
        self.report().filter(|report| report.is_complete)
    }

    fn report(&self) -> Option<&Report> {
        self.session.as_ref()?.report.as_ref()
    }
}
