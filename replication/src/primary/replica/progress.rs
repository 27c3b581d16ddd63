//! The lag of one backup, which decides whether it belongs to the in-sync set.

use std::time::Duration;

use quorate_core::{Instant, NodeId};

use super::Unused;
use super::local::Local;
use super::reader::Reader;
use super::session::Session;
use crate::primary::Index;
use crate::primary::message::{Body, Report};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Progress {
    pub(super) node: NodeId,
    /// Follows the roles, and saves several lookups for each message.
    pub(super) is_in_sync: bool,
    pub(super) session: Option<Session>,
    /// A recent end of the log. Under constant load, a backup never has the present one.
    goal: Index,
    goal_set_at: Instant,
    /// This session has confirmed all entries that the primary had at this time.
    caught_up_at: Option<Instant>,
    leaves_at: Instant,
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

    /// Begins the session `unused_id`, unless the `Open` is a repeat.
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
        local.send(self.node, Body::Opened { number, session: session.id, last });
    }

    pub(super) fn handle_pull(
        &mut self,
        local: &mut Local,
        id: u64,
        sequence: u64,
        report: Report,
    ) -> Result<(), Unused> {
        let session = self.session.as_mut().filter(|session| session.id == id);
        session.ok_or(Unused::Late)?.handle_pull(local, sequence, report)?;
        if self.confirmation().is_some_and(|report| report.durable >= self.goal) {
            let last = local.last().index;
            let caught_up_at = if report.durable >= last { local.now } else { self.goal_set_at };
            self.caught_up_at = Some(caught_up_at);
            self.leaves_at = self.leaves_at.max(caught_up_at + local.config.max_lag);
            self.is_overdue &= self.leaves_at <= local.now;
            self.goal = last;
            self.goal_set_at = local.now;
        }
        Ok(())
    }

    pub(super) fn tick(&mut self, local: &mut Local, pause: Duration) {
        self.leaves_at = (self.leaves_at + pause).min(local.now + local.config.max_lag);
        self.is_overdue = self.leaves_at <= local.now;
        match &mut self.session {
            Some(session) if local.is_recent(session.heard_at) => {
                session.reader.allow_retry();
                session.send_heartbeat(local);
                // This backup prevents a failover, and may still reach the authority.
                if let Some(roles) = local.overdue_proposal().cloned() {
                    local.send(self.node, Body::Relay(Box::new(roles)));
                }
            }
            // Heartbeats of a primary that receives nothing would prevent its failover.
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
    /// Such a backup has the log as it was at some time of this generation. The commit index alone
    /// is not enough, because a new primary does not know yet what its predecessor has committed.
    pub(super) fn is_near(&self, local: &Local) -> bool {
        let has_room = self.confirmation().is_some_and(|report| !report.is_disk_full);
        has_room && self.caught_up_at.is_some_and(|at| local.now <= at + local.config.max_lag / 3)
    }

    /// Returns whether the backup belongs to the next in-sync set.
    pub(super) fn should_be_in_sync(&self, local: &Local) -> bool {
        if !self.is_in_sync {
            return self.is_near(local) && self.durable() >= local.commit_index;
        }
        let blocks_commits = self.report().is_some_and(|report| {
            let has_lost_entries = report.received.index < local.commit_index;
            has_lost_entries || (report.is_disk_full && self.durable() < local.log.durable)
        });
        !self.is_overdue && !blocks_commits
    }

    /// Returns whether the backup is about to leave the in-sync set, with all committed entries.
    pub(super) fn can_be_held(&self, local: &Local) -> bool {
        let lacks_commits = self.report().is_some_and(|it| it.received.index < local.commit_index);
        self.is_in_sync && !self.should_be_in_sync(local) && !lacks_commits
    }

    pub(super) fn can_take_over(&self, local: &Local) -> bool {
        self.is_in_sync
            && self.session.as_ref().is_some_and(|session| local.is_recent(session.heard_at))
            && self.confirmation().is_some_and(|report| !report.is_disk_full)
    }

    /// The copy of an incomplete backup does not count, because that backup could not take over.
    fn confirmation(&self) -> Option<&Report> {
        self.report().filter(|report| report.is_complete)
    }

    fn report(&self) -> Option<&Report> {
        self.session.as_ref()?.report.as_ref()
    }
}
