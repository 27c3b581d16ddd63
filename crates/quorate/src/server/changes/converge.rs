//! Changes the members of a part toward the record, by the protocol of that part.
//!
//! Each member compares its own part with the record. The lowest one that runs acts at once, and
//! each further one after a longer delay. A node for which the record has no wish is left alone.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use quorate_core::{NodeId, Timer as _, exponential_backoff};

use super::POLL_INTERVAL;
use super::steps::{PAUSE_MAX, Turn};
use crate::server::record::{Record, Removal, Role, Stage, Wish};
use crate::server::{Attached, MemberChange, Members, Part, Readers, Shared};

impl Attached {
    /// Keeps the members of the part in step with the record. Stops the part if its files are
    /// from before a removal, and the host has been added again.
    pub(crate) async fn keep_converging(&self) {
        let part = &self.part;
        let runtime = part.runtime();
        let mut turn = Turn::default();
        let mut idle_rounds = 0;
        loop {
            if part.was_added_again() {
                return self.operations.stop().await;
            }
            let has_recovered = self.confirm_recovery().await;
            let is_idle = self.converge(&mut turn).await;
            let pause = if has_recovered && is_idle {
                turn = Turn::default();
                *part.0.obstacle.lock() = None;
                RECHECK_INTERVAL
            } else {
                exponential_backoff(POLL_INTERVAL, PAUSE_MAX, idle_rounds)
            };
            let woken = runtime.within(pause, part.0.wake.notified()).await;
            idle_rounds = if woken.is_some() { 0 } else { idle_rounds.saturating_add(1) };
        }
    }

    /// Takes the steps that are due. Returns false while a wish is known to be unmet.
    async fn converge(&self, turn: &mut Turn) -> bool {
        let Self { part, operations } = self;
        let own = part.node();
        if part.0.kind.members != Members::Managed || part.0.hold.is_held() {
            return true;
        }
        let (Some(host), Some(members)) = (part.shared(), operations.members().await) else {
            return true;
        };

        let record = host.agreement().record;
        let wishes = part.unmet_wishes(&record, &members);
        if !members.contains_key(&own) {
            *part.0.obstacle.lock() = None;
            return wishes.is_empty();
        }

        let mut first_obstacle = None;
        for &(node, wish) in &wishes {
            // A wish for only this part may come from its handle, which then applies it itself.
            let is_part_wish = record.place_of(part.name(), node).wish == Some(wish);
            let rank = usize::from(is_part_wish) + host.rank_in(part.name(), &members, node);
            if turn.has_come(record.version, rank, part.runtime().now()) {
                let outcome = self.try_step(&host, &record, node, wish).await;
                first_obstacle = first_obstacle.or_else(|| outcome.err());
            }
        }
        *part.0.obstacle.lock() = first_obstacle;
        wishes.is_empty()
    }

    /// Pursues one wish, until it is met, the record changes, or other wishes need their turn. An
    /// error is an obstacle for the status. The caller tries again after any outcome.
    async fn try_step(
        &self,
        host: &Arc<Shared>,
        record: &Record,
        node: NodeId,
        wish: Wish,
    ) -> Result<(), String> {
        if matches!(wish, Wish::In(_)) && !host.can_join(node, self.part.name(), record) {
            return Ok(());
        }
        // An outdated record could undo a later change.
        if host.read_record().await? != *record {
            return Ok(());
        }

        let runtime = self.part.runtime();
        let until_outdated = async {
            while host.agreement().record.version == record.version {
                runtime.sleep(POLL_INTERVAL).await;
            }
        };
        let step = pin!(self.take_step(host, record, node, wish));
        match runtime.within(STEP_WITHIN, select(step, pin!(until_outdated))).await {
            Some(Either::Left((outcome, _))) => outcome,
            Some(Either::Right(_)) | None => Ok(()),
        }
    }

    async fn take_step(
        &self,
        host: &Arc<Shared>,
        record: &Record,
        node: NodeId,
        wish: Wish,
    ) -> Result<(), String> {
        let Self { part, operations } = self;
        let address = part.address_of(node).unwrap_or_default();
        let is_forced = match wish {
            Wish::In(Role::Voter) => {
                return operations.change(MemberChange::Add { node, address }).await;
            }
            Wish::In(Role::Reader) => return operations.add_reader(node, address).await,
            // Another member removes this one, which only has to give up what it leads.
            _ if node == part.node() => {
                operations.drain().await;
                return Ok(());
            }
            Wish::Leaving(removal) => removal == Removal::Forced,
            Wish::Gone => true,
        };

        // A whole host has been examined before it began to leave.
        if !is_forced && record.stage_of(node) != Some(Stage::Leaving) {
            let findings = host.find_losses(record, node, Some(part.name())).await;
            if let Err(objection) = findings.check(Removal::Safe) {
                return Err(objection.text);
            }
        }
        operations.change(MemberChange::Remove { node, is_forced }).await
    }
}

impl Part {
    /// Returns the wish of the stored record for `node`.
    pub(crate) fn wish_for(&self, node: NodeId) -> Option<Wish> {
        let record = self.0.host.catalog.lock().record().clone();
        self.wish_in(&record, node)
    }

    pub(in crate::server) fn wish_in(&self, record: &Record, node: NodeId) -> Option<Wish> {
        let name = self.name();
        let entry = record.hosts.get(&node)?;
        let by_default = || {
            let catalog = self.0.host.catalog.lock();
            let is_founder = self.members().contains(&node);
            let is_in = if catalog.limited.contains(name) {
                is_founder
            } else {
                entry.joins_all || (is_founder && catalog.restored.contains_key(name))
            };
            (is_in && entry.stage != Stage::Removed).then_some(Wish::In(entry.role))
        };

        match (record.wish_of(name, node).or_else(by_default)?, self.0.kind.readers) {
            (Wish::In(Role::Reader), Readers::None) => None,
            (Wish::In(Role::Reader), Readers::AsMembers) => Some(Wish::In(Role::Voter)),
            (wish, _) => Some(wish),
        }
    }

    /// Returns the wishes that `members` do not meet. Additions come first, because they may give
    /// the part the copies that a removal needs.
    pub(in crate::server) fn unmet_wishes(
        &self,
        record: &Record,
        members: &BTreeMap<NodeId, Role>,
    ) -> Vec<(NodeId, Wish)> {
        let mut unmet = Vec::new();
        for (&node, entry) in &record.hosts {
            let Some(wish) = self.wish_in(record, node) else { continue };
            // Only in a part with learners does the record decide on roles. In the others, the
            // application may change a role after the join, as for the witness of a log.
            let enforces_role =
                self.0.kind.readers == Readers::AsLearners || entry.stage == Stage::Joining;
            let is_met = match (wish, members.get(&node)) {
                (Wish::In(wanted), Some(role)) => wanted == *role || !enforces_role,
                (Wish::In(_), None) | (Wish::Leaving(_) | Wish::Gone, Some(_)) => false,
                (Wish::Leaving(_) | Wish::Gone, None) => true,
            };
            if !is_met {
                unmet.push((node, wish));
            }
        }
        unmet.sort_by_key(|(_, wish)| *wish);
        unmet
    }

    /// Returns the members that the part has once it has met all wishes.
    pub(in crate::server) fn desired_members(
        &self,
        record: &Record,
        members: &BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let mut desired = members.clone();
        for node in record.hosts.keys() {
            match self.wish_in(record, *node) {
                Some(Wish::In(_)) => desired.insert(*node),
                Some(Wish::Leaving(_) | Wish::Gone) => desired.remove(node),
                None => continue,
            };
        }
        desired
    }
}

impl Shared {
    /// Returns whether `node` runs the part `name`, and has stored `record`. With an older record,
    /// it would not know that its files are from before a removal.
    fn can_join(&self, node: NodeId, name: &str, record: &Record) -> bool {
        self.view().surveys().any(|survey| {
            let has_part = survey.active.iter().any(|part| part.name == name);
            survey.node == node && has_part && survey.catalog.record().version == record.version
        })
    }

    /// Returns the number of lower `members` that run the part `name`, apart from `subject`.
    fn rank_in(&self, name: &str, members: &BTreeMap<NodeId, Role>, subject: NodeId) -> usize {
        let view = self.view();
        let others = view.running(name).map(|(node, _)| node).filter(|node| *node != subject);
        others.filter(|node| *node < view.own.node && members.contains_key(node)).count()
    }
}

/// The change of the part continues after this time, and is awaited again later.
const STEP_WITHIN: Duration = Duration::from_secs(60);

/// News of the record wakes a part, so this only finds members that have changed without it.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
