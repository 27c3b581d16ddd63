//! Decides whether a backup should propose itself as the primary.
//!
//! A *survey* asks all other replicas where their logs end, and whether they still hear the
//! primary. It is not an election: the authority picks among competing proposals. The survey avoids
//! needless failovers, and favors the longest log.
//!
//! A log is *complete* if it has every entry that its replica ever confirmed. It is *in doubt* if
//! recovery truncated a corrupt tail, which may have held confirmed entries.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::{Instant, NodeId};

use super::Ignored;
use super::local::Local;
use crate::primary::Position;
use crate::primary::message::{Body, LogStatus};
use crate::primary::outline::Completeness;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Survey {
    /// The nonce that replies must echo.
    number: u64,
    began_at: Instant,
    replies: BTreeMap<NodeId, Reply>,
}

#[derive(Clone, Debug, PartialEq)]
struct Reply {
    last: LogStatus,
    heard_at: Instant,
}

impl Survey {
    pub(super) fn begin(local: &mut Local) -> Self {
        let number = local.random.next_u64();
        let survey = Self { number, began_at: local.now, replies: BTreeMap::new() };
        survey.ask_all(local);
        survey
    }

    /// Expires old replies and asks again. `pause` is how long this process was suspended.
    pub(super) fn tick(&mut self, local: &mut Local, pause: Duration) {
        self.began_at = (self.began_at + pause).min(local.now);
        for reply in self.replies.values_mut() {
            reply.heard_at = (reply.heard_at + pause).min(local.now);
        }
        // A better candidate may have died since its reply.
        self.replies.retain(|_, reply| local.is_recent(reply.heard_at));
        self.ask_all(local);
    }

    pub(super) fn handle_last(
        &mut self,
        local: &Local,
        from: NodeId,
        number: u64,
        last: LogStatus,
    ) -> Result<(), Ignored> {
        if number != self.number || !local.roles.replicas.contains(&from) {
            return Err(Ignored::Stale);
        }
        self.replies.insert(from, Reply { last, heard_at: local.now });
        Ok(())
    }

    pub(super) fn ask(&self, local: &mut Local, node: NodeId) {
        local.send(node, Body::Ask { number: self.number });
    }

    /// Returns whether no in-sync replica has ever had an entry, so that the log is new.
    pub(super) fn finds_new_log(&self, local: &Local) -> bool {
        self.missing(local).next().is_none()
            && self.replies.values().all(|reply| reply.last.position == Position::default())
    }

    /// Returns whether the primary is gone, and no better successor than this replica answers.
    pub(super) fn finds_no_rival(&self, local: &Local) -> bool {
        // Give silent replicas time to answer. The primary has already had its timeout.
        let has_all_replies = self.missing(local).next().is_none();
        let wait = if has_all_replies {
            Duration::ZERO
        } else if self.missing(local).all(|node| node == local.roles.primary) {
            local.config.heartbeat_interval
        } else {
            local.config.primary_timeout
        };
        if local.now < self.began_at + wait {
            return false;
        }

        // A log in doubt may lead only after it has been compared with the whole in-sync set.
        let may_lead = |completeness| match completeness {
            Completeness::Complete => true,
            Completeness::InDoubt => has_all_replies,
            Completeness::Incomplete => false,
        };
        if !may_lead(local.log.outline.completeness) {
            return false;
        }

        // Do not depose a working primary, or lose entries that a better candidate has.
        let is_rival = |last: LogStatus| {
            last.hears_primary || (may_lead(last.completeness) && last.position > local.last())
        };
        if self.replies_in_sync(local).any(is_rival) {
            return false;
        }

        local.log.outline.is_complete() || self.settles_doubt(local)
    }

    /// Returns a replica that should join the in-sync set and take over, because this former
    /// primary is in doubt and may not lead. The rescuer is the replica with the longest log,
    /// provided that its log is complete and extends the local one.
    pub(super) fn finds_rescuer(&self, local: &Local) -> Option<NodeId> {
        let roles = &local.roles;
        let has_replied =
            |node: &NodeId| *node == local.config.id || self.replies.contains_key(node);
        let is_stuck = roles.primary == local.config.id
            && local.log.outline.completeness == Completeness::InDoubt
            && roles.replicas.iter().all(has_replied)
            && !self.settles_doubt(local);
        if !is_stuck {
            return None;
        }

        let (node, Reply { last, .. }) =
            self.replies.iter().max_by_key(|(_, reply)| reply.last.position)?;
        // A log that ends in another generation may lack entries of this one.
        let continues_own_log =
            [local.last().generation, roles.generation].contains(&last.position.generation);
        let is_eligible = continues_own_log && last.completeness == Completeness::Complete;
        (is_eligible && roles.replicas.contains(node)).then_some(*node)
    }

    /// Returns whether the replies suffice for a log in doubt to lead. A complete in-sync replica
    /// has every committed entry, so comparing with it is enough. Without one, any replica may hold
    /// the last copy of a truncated entry, so all must report that they have no more.
    fn settles_doubt(&self, local: &Local) -> bool {
        let has_no_more = |node: &NodeId| {
            *node == local.config.id
                || self.replies.get(node).is_some_and(|reply| reply.last.position <= local.last())
        };
        self.replies_in_sync(local).any(|last| last.completeness == Completeness::Complete)
            || local.roles.replicas.iter().all(has_no_more)
    }

    fn replies_in_sync(&self, local: &Local) -> impl Iterator<Item = LogStatus> {
        local.roles.in_sync.iter().filter_map(|node| Some(self.replies.get(node)?.last))
    }

    fn ask_all(&self, local: &mut Local) {
        for node in local.roles.replicas.clone() {
            if node != local.config.id {
                self.ask(local, node);
            }
        }
    }

    /// Returns the in-sync peers that have not replied.
    fn missing(&self, local: &Local) -> impl Iterator<Item = NodeId> {
        let members = local.roles.in_sync.iter().copied();
        members.filter(|node| *node != local.config.id && !self.replies.contains_key(node))
    }
}
