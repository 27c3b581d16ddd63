//! The primary role.
//!
//! The primary assigns indexes to appends, pushes them to the backups, and commits an entry once it
//! is durable on the whole in-sync set. It cannot change that set by itself: it proposes changes to
//! the authority, the linearizable store that holds the roles.

use std::cmp::Reverse;
use std::time::Duration;

use quorate_core::{Bytes, FetchId, Instant, NodeId};

use super::Ignored;
use super::appends::{Appends, needed_copies};
use super::local::{Local, Reason};
use super::progress::Progress;
use crate::Copies;
use crate::primary::message::Body;
use crate::primary::{Answer, AppendError, Entry, Index, Position, Record, TransferError};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Leading {
    backups: Vec<Progress>,
    last_session: u64,
    /// The appends since the last poll, which are not in the log yet.
    staged: Vec<Entry>,
    staged_bytes: usize,
    appends: Appends,
    transfer: Option<Transfer>,
    /// The last index that may be committed without enough copies. It covers the entries that this
    /// primary has inherited, and those up to a corrupt one that the application gives up.
    last_exempt: Index,
    /// The *held* backups: those that lag, but are kept in the in-sync set because of
    /// `Config::holds_commits`. Commits wait for them.
    pub(super) held_backups: Vec<NodeId>,
}

/// A handover of the primary role that is in progress.
#[derive(Clone, Debug, PartialEq)]
struct Transfer {
    to: NodeId,
    ends_at: Instant,
    /// Whether `Yield` may be sent. Each tick sets this again, in case the message was lost.
    is_yield_due: bool,
}

impl Leading {
    /// Starts leading. After a failover, `silent` is the previous primary.
    pub(super) fn new(local: &mut Local, silent: Option<NodeId>) -> Self {
        debug_assert_eq!(local.roles.primary, local.config.id, "only the named primary leads");
        local.write_identity();
        local.write_complete();
        if local.is_compacted() {
            // After a take-over in the middle of a copy, the horizon lies among lost entries.
            local.write_stamp();
        }
        local.confirmed_generation = local.roles.generation;
        if local.config.holds_commits {
            // Resume from the stored commit. Otherwise a restarted primary would have to drop a
            // silent backup from the in-sync set just to commit the same entries again.
            local.commit_index = local.known_commit();
        }

        let mut leading = Self { last_exempt: local.last().index, ..Self::default() };
        if let Some(node) = silent.filter(|node| *node != local.config.id) {
            // The previous primary has already used up `primary_timeout` of its allowed lag.
            let max_lag = local.config.max_lag;
            let grace = max_lag.saturating_sub(local.config.primary_timeout).max(max_lag / 3);
            leading.backups.push(Progress::new(local, node, grace));
        }
        leading.handle_roles(local);
        leading
    }

    /// Updates the list of backups after the roles have changed.
    pub(super) fn handle_roles(&mut self, local: &Local) {
        self.backups.retain(|backup| local.roles.replicas.contains(&backup.node));
        for &node in &local.roles.replicas {
            if node != local.config.id && self.backup(node).is_none() {
                self.backups.push(Progress::new(local, node, local.config.max_lag));
            }
        }

        for backup in &mut self.backups {
            backup.is_in_sync = local.roles.in_sync.contains(&backup.node);
        }
    }

    pub(super) fn depose(&mut self, local: &mut Local) {
        self.appends.abandon(local);
    }

    pub(super) fn append(
        &mut self,
        local: &Local,
        data: Bytes,
        copies: Copies,
    ) -> Result<Index, AppendError> {
        self.check_append(local, data.len(), copies)?;
        let index = self.last(local).index.next();
        let entry = Entry { index, generation: local.roles.generation, data };
        self.staged_bytes += entry.weight();
        self.staged.push(entry);
        self.appends.push(local.now, index, copies);
        Ok(index)
    }

    /// Lets the commit reach an entry before `first` that no backup can ever get. Only committed
    /// entries can be compacted, so held commits would otherwise block the log for good.
    pub(super) fn prepare_compaction(&mut self, local: &Local, first: Index) {
        let entry = local.uncommittable.filter(|entry| local.log.outline.holds(*entry));
        if let Some(entry) = entry.filter(|entry| entry.index < first) {
            self.last_exempt = self.last_exempt.max(entry.index);
        }
    }

    pub(super) fn transfer(&mut self, local: &Local, to: NodeId) -> Result<(), TransferError> {
        if to == local.config.id {
            return Ok(());
        }
        if !self.backup(to).is_some_and(|backup| backup.can_take_over(local)) {
            return Err(TransferError::NotInSync { to });
        }
        self.transfer = Some(Transfer::new(local, to));
        Ok(())
    }

    pub(super) fn receive(
        &mut self,
        local: &mut Local,
        from: NodeId,
        body: Body,
    ) -> Result<(), Ignored> {
        let backup = self.backups.iter_mut().find(|backup| backup.node == from);
        let backup = backup.ok_or(Ignored::Stale)?;
        match body {
            Body::Open { number } => {
                self.last_session += 1;
                backup.handle_open(local, number, self.last_session);
                Ok(())
            }
            Body::Pull { session, sequence, report } => {
                backup.handle_pull(local, session, sequence, report)
            }
            // All other messages come from a primary or answer a survey. This replica is the only
            // primary of its generation, and runs no survey.
            _ => Err(Ignored::Invalid),
        }
    }

    pub(super) fn handle_fetched(&mut self, local: &Local, fetch: FetchId, answer: &Answer) {
        for session in self.backups.iter_mut().filter_map(|backup| backup.session.as_mut()) {
            session.reader.handle_fetched(&local.log, fetch, answer);
        }
    }

    pub(super) fn tick(&mut self, local: &mut Local, pause: Duration) {
        for backup in &mut self.backups {
            backup.tick(local, pause);
        }
        self.appends.expire(local);

        match &mut self.transfer {
            Some(transfer) if local.now < transfer.ends_at => transfer.is_yield_due = true,
            _ => self.transfer = None,
        }
    }

    /// Writes the staged appends as one record, then commits, pushes and reports outcomes.
    pub(super) fn advance(&mut self, local: &mut Local) {
        if !self.staged.is_empty() {
            self.staged_bytes = 0;
            local.write(Record::Entries(self.staged.drain(..).collect()));
        }

        self.commit(local);
        self.propose_in_sync_set(local);
        for session in self.backups.iter_mut().filter_map(|backup| backup.session.as_mut()) {
            session.advance(local);
        }

        local.deliver_committed();
        self.settle_appends(local);
        self.advance_transfer(local);
    }

    /// Returns the end of the log, including staged entries.
    pub(super) fn last(&self, local: &Local) -> Position {
        self.staged.last().map_or_else(|| local.last(), Entry::position)
    }

    /// Returns the last index that all running backups have received.
    pub(super) fn replicated(&self, local: &Local) -> Index {
        let sessions = self.backups.iter().filter_map(|backup| backup.session.as_ref());
        let live = sessions.filter(|session| local.is_recent(session.heard_at));
        let reports = live.filter_map(|session| session.report);
        reports.map(|report| report.received.index).fold(local.last().index, Index::min)
    }

    fn check_append(&self, local: &Local, bytes: usize, copies: Copies) -> Result<(), AppendError> {
        let config = &local.config;
        let needed = needed_copies(local, copies);
        let replicas = local.roles.replicas.len();
        let in_sync = self.working_replicas(local);
        let unsynced_bytes = local.log.unsynced_bytes + self.staged_bytes;

        if bytes > config.max_entry_bytes {
            Err(AppendError::TooLarge { bytes, max: config.max_entry_bytes })
        } else if !(1..=replicas).contains(&needed) {
            Err(AppendError::Impossible { needed, replicas })
        } else if let Some(transfer) = &self.transfer {
            Err(AppendError::NotPrimary { primary: Some(transfer.to) })
        } else if local.is_disk_full {
            Err(AppendError::DiskFull)
        } else if in_sync < needed {
            Err(AppendError::TooFewInSync { in_sync, needed })
        } else if self.appends.count >= config.max_appends
            || unsynced_bytes >= config.max_unsynced_bytes
        {
            Err(AppendError::Full)
        } else {
            Ok(())
        }
    }

    /// Advances the commit index to the lowest durable index of all replicas that must confirm.
    fn commit(&self, local: &mut Local) {
        let mut index = local.log.durable;
        if local.roles.in_sync.len() < commit_copies(local) {
            // Too few replicas are in sync to commit new entries. Inherited entries are exempt,
            // because readers may already have seen them.
            index = index.min(self.last_exempt);
        }

        for backup in &self.backups {
            // The authority may already have accepted the proposed set, so a member of either set
            // could take over. Also wait for a backup that is nearly in sync, or it could never
            // catch up under load.
            let is_proposed = local
                .proposal
                .as_ref()
                .is_some_and(|pending| pending.roles.in_sync.contains(&backup.node));
            if backup.is_in_sync || is_proposed || backup.is_near(local) {
                index = index.min(backup.durable());
            }
        }
        debug_assert!(index <= local.last().index, "a primary commits only entries of its log");
        local.commit_index = local.commit_index.max(index);
    }

    /// Proposes a new in-sync set if a backup should join or leave, and no proposal is pending.
    fn propose_in_sync_set(&mut self, local: &mut Local) {
        self.held_backups = self.choose_held(local);
        let held = &self.held_backups;

        let belongs =
            |backup: &Progress| backup.should_be_in_sync(local) || held.contains(&backup.node);
        let is_misplaced = |backup: &Progress| belongs(backup) != backup.is_in_sync;
        if local.proposal.is_some() || !self.backups.iter().any(is_misplaced) {
            return;
        }

        let members = self.backups.iter().filter(|backup| belongs(backup));
        let mut roles = local.roles.next_version();
        roles.in_sync = members.map(|backup| backup.node).chain([local.config.id]).collect();
        local.propose(roles, Reason::InSyncSet);
    }

    /// Returns the lagging backups without which the in-sync set would be too small. Commits wait
    /// for them, so they keep every committed entry, and may lead.
    fn choose_held(&self, local: &Local) -> Vec<NodeId> {
        // Hold no backup until the inherited entries are committed. Readers may have seen those
        // entries before, and must not wait for them.
        if !local.config.holds_commits || local.commit_index < self.last_exempt {
            return Vec::new();
        }
        let working =
            1 + self.backups.iter().filter(|backup| backup.should_be_in_sync(local)).count();
        let missing = commit_copies(local).saturating_sub(working);

        let mut lagging: Vec<_> =
            self.backups.iter().filter(|backup| backup.can_be_held(local)).collect();
        lagging.sort_by_key(|backup| Reverse(backup.durable()));
        lagging.iter().take(missing).map(|backup| backup.node).collect()
    }

    /// Returns the number of in-sync replicas that can confirm a new entry.
    fn working_replicas(&self, local: &Local) -> usize {
        local.roles.in_sync.len().saturating_sub(self.held_backups.len()).max(1)
    }

    fn settle_appends(&mut self, local: &mut Local) {
        let in_sync = self.working_replicas(local);
        self.appends.settle(local, in_sync, |index| {
            let holders = self.backups.iter().filter(|backup| backup.durable() >= index);
            holders.filter(|backup| backup.is_in_sync).count()
        });
    }

    /// Starts a transfer if the disk is full or stalled, and sends `Yield` once the successor has
    /// the whole log. The successor proposes the change, since a node with a bad disk may be unable
    /// to.
    fn advance_transfer(&mut self, local: &mut Local) {
        let stalled_at = local.log.unsynced_since().map(|since| since + local.config.max_lag);
        let has_bad_disk = local.is_disk_full || stalled_at.is_some_and(|at| at <= local.now);
        let last = local.last();
        let mut successors = self.backups.iter().filter(|backup| backup.can_take_over(local));

        if has_bad_disk && self.transfer.is_none() {
            // Choose the backup with the smallest lag.
            let best = successors.clone().min_by_key(|backup| last.index.0 - backup.durable().0);
            self.transfer = best.map(|backup| Transfer::new(local, backup.node));
        }

        // A planned transfer lets pending appends finish first. With a bad disk they cannot.
        if let Some(transfer) = &mut self.transfer
            && transfer.is_yield_due
            && (has_bad_disk || self.appends.count == 0)
            && successors.any(|backup| backup.node == transfer.to && backup.durable() == last.index)
        {
            transfer.is_yield_due = false;
            local.send(transfer.to, Body::Yield { last });
        }
    }

    fn backup(&self, node: NodeId) -> Option<&Progress> {
        self.backups.iter().find(|backup| backup.node == node)
    }
}

impl Transfer {
    fn new(local: &Local, to: NodeId) -> Self {
        Self { to, ends_at: local.now + local.config.primary_timeout, is_yield_due: true }
    }
}

/// Returns the size of the smallest in-sync set that commits new entries.
fn commit_copies(local: &Local) -> usize {
    if local.config.holds_commits {
        local.config.min_in_sync.min(local.roles.replicas.len())
    } else {
        1
    }
}
