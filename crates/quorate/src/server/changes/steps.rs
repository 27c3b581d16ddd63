//! Moves the hosts through their stages.
//!
//! A step examines the cluster under one version of the record, and succeeds only if that version
//! is still the latest. Any host may therefore take steps. The lowest voter that answers does so at
//! once, and each further one after a longer delay.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::{Instant, NodeId, Timer as _, exponential_backoff};

use super::POLL_INTERVAL;
use super::losses::Objection;
use crate::server::admin::Statuses;
use crate::server::record::{Record, Removal, Stage, Version, describe};
use crate::server::{Members, PartStatus, Shared};

/// The outcome of a step. Each text says what the change waits for.
pub(super) enum Progress {
    /// The host has no unfinished change in this record.
    Done(Record),
    /// The record has changed.
    Moved,
    /// The parts are copying data, which may take any time.
    Working(String),
    /// The change needs an operator, unless the obstacle passes soon.
    Blocked(String),
    /// The obstacle does not pass by itself.
    Refused(String),
}

/// Measures for how long a version of the record has left work undone.
#[derive(Default)]
pub(super) struct Turn(Option<(Version, Instant)>);

impl Turn {
    /// Returns whether the hosts that come first, whose number is `rank`, have had their time.
    pub(super) fn has_come(&mut self, version: Version, rank: usize, now: Instant) -> bool {
        self.0.take_if(|(known, _)| *known != version);
        let (_, since) = *self.0.get_or_insert((version, now));
        now >= since + TURN * u32::try_from(rank).unwrap_or(u32::MAX).min(RANK_MAX)
    }
}

impl Shared {
    /// Finishes the changes in the record. Never ends.
    pub(crate) async fn keep_advancing(self: Arc<Self>) {
        let runtime = &self.context.runtime;
        let mut turn = Turn::default();
        let mut reported = None;
        let mut idle_rounds = 0;
        loop {
            self.resume_recovery().await;
            let own = self.agreement();
            let changing = own.record.changing();
            self.obstacles.lock().retain(|node, _| changing.contains(node));
            let declared = self.next_declared(&own.record, &mut reported);

            let has_work = !changing.is_empty() || own.has_proposal() || declared.is_some();
            if !has_work {
                turn = Turn::default();
            } else if own.may_propose(self.context.config.node)
                && turn.has_come(own.record.version, self.rank(), runtime.now())
            {
                self.advance_all(&own.record, declared).await;
            }

            let is_waiting = has_work || self.context.config.declared.is_some();
            let pause = exponential_backoff(POLL_INTERVAL, PAUSE_MAX, idle_rounds);
            let woken = self.wake_steps.notified();
            let is_woken = if is_waiting {
                runtime.within(pause, woken).await.is_some()
            } else {
                woken.await;
                true
            };
            idle_rounds = if is_woken { 0 } else { idle_rounds.saturating_add(1) };
        }
    }

    /// Takes the next step of the change of `node`, if it can.
    pub(super) async fn advance(self: &Arc<Self>, node: NodeId) -> Progress {
        let progress = match self.read_record().await {
            Ok(record) => self.take_step(record, node).await,
            Err(reason) => Progress::Blocked(reason),
        };

        let mut obstacles = self.obstacles.lock();
        match &progress {
            Progress::Done(_) | Progress::Moved => obstacles.remove(&node),
            Progress::Working(text) | Progress::Blocked(text) | Progress::Refused(text) => {
                obstacles.insert(node, text.clone())
            }
        };
        drop(obstacles);
        progress
    }

    async fn advance_all(self: &Arc<Self>, record: &Record, declared: Option<Record>) {
        if let Some(next) = declared {
            self.replace_record(&next.into_next()).await;
            return;
        }

        // A ballot of this host that is under way ends first.
        drop(self.proposing.lock().await);
        let own = self.agreement();
        if own.has_proposal() && own.record == *record {
            // The request of a proposer that has died must take effect now, or never.
            self.context.runtime.sleep(BALLOT_WITHIN).await;
            if self.agreement() == own {
                self.run_ballot(&own.record.into_next()).await;
            }
        }
        for node in record.changing() {
            self.advance(node).await;
        }
    }

    async fn take_step(self: &Arc<Self>, record: Record, node: NodeId) -> Progress {
        let Some(entry) = record.hosts.get(&node) else { return Progress::Done(record) };
        let mut next = record.clone();
        let edited = match (entry.stage, entry.removal) {
            (Stage::Removed, _) => return Progress::Done(record),
            (Stage::Leaving, removal) => {
                let statuses = self.statuses().await;
                let catalog = self.context.catalog.lock().clone();
                let mut names = statuses.part_names();
                names.extend(catalog.names());
                let removal = removal.unwrap_or(Removal::Safe);
                let has_dropped = |name| self.has_dropped(&statuses, name, node, removal);
                let dropped = names.into_iter().try_for_each(has_dropped);
                dropped.map(|()| next.finish_removal(node))
            }
            (_, Some(removal)) => self.try_to_leave(&mut next, node, removal).await,
            (_, None) => self.try_to_join(&mut next, node).await,
        };

        match edited {
            Err(progress) => progress,
            Ok(()) if next == record => Progress::Done(record),
            Ok(()) if self.replace_record(&next.into_next()).await => Progress::Moved,
            Ok(()) => Progress::Blocked("the hosts have not stored the next step".to_owned()),
        }
    }

    async fn try_to_leave(
        self: &Arc<Self>,
        next: &mut Record,
        node: NodeId,
        removal: Removal,
    ) -> Result<(), Progress> {
        let findings = self.find_losses(next, node, None).await;
        findings.check(removal).map_err(|Objection { text, is_final }| {
            if is_final { Progress::Refused(text) } else { Progress::Blocked(text) }
        })?;

        next.leave(node, findings.losses).map_err(Progress::Blocked)?;
        if removal == Removal::Safe {
            self.check_majority_of(next).map_err(Progress::Blocked)?;
        }
        Ok(())
    }

    /// Finishes the removals of `node` from single parts, and then its addition.
    async fn try_to_join(
        self: &Arc<Self>,
        next: &mut Record,
        node: NodeId,
    ) -> Result<(), Progress> {
        let leaving = next.leaving_places().find(|(_, host, _)| *host == node);
        if let Some((name, _, removal)) = leaving {
            let name = name.to_owned();
            self.has_dropped(&self.statuses().await, &name, node, removal)?;
            next.finish_leaving_part(&name, node, self.is_sole_part(&name));
            return Ok(());
        }

        // A host that has yet to arrive costs no calls to the others.
        if node != self.context.config.node {
            let Some(survey) = self.exchange_with(node).await else {
                let reason = self.surveyor.unreachable().remove(&node).unwrap_or_default();
                return Err(Progress::Blocked(format!("{node} does not answer: {reason}")));
            };
            if survey.catalog.record().version < next.version || survey.catalog.agreement.abstains {
                let text = format!("{node} has not stored the record: see its status");
                return Err(Progress::Blocked(text));
            }
        }

        has_joined(&self.statuses().await, node)?;
        next.finish_joining(node);
        Ok(())
    }

    /// Succeeds if the part `name` no longer counts `node` as a member.
    fn has_dropped(
        &self,
        statuses: &Statuses,
        name: &str,
        node: NodeId,
        removal: Removal,
    ) -> Result<(), Progress> {
        let catalog = self.context.catalog.lock().clone();
        let may_have_member = catalog.parts.contains_key(name) && !catalog.excludes(name, node);
        match statuses.of_part(name).find_map(|(_, part)| part.rule) {
            Some(Members::Managed) => check_copies(statuses, name, node, removal),
            None if may_have_member && removal == Removal::Safe => {
                Err(Progress::Blocked(format!("`{name}` is open at no host that answers")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of lower voters that answer.
    pub(crate) fn rank(&self) -> usize {
        let view = self.view();
        let lower = view.answers.values().filter(|answer| answer.node < view.own.node);
        lower.filter(|answer| answer.catalog.agreement.may_propose(answer.node)).count()
    }
}

/// Succeeds if each part that should have `node` is ready there.
fn has_joined(statuses: &Statuses, node: NodeId) -> Result<(), Progress> {
    let mut blocked = BTreeMap::new();
    let mut working = BTreeMap::new();
    for name in statuses.part_names() {
        let copies = || statuses.of_part(name).map(|(_, part)| part);
        // A copy that has not joined has only guessed its members.
        let wants_node = |(host, part): (NodeId, &PartStatus)| {
            part.desired_members.contains(&node)
                && part.follows_hosts()
                && (host != node || part.is_ready)
        };
        if !statuses.of_part(name).any(wants_node) {
            continue;
        }

        let failure = copies().find_map(|part| part.obstacle.clone());
        let has_ready_copy = copies().any(|part| part.is_ready);
        match (statuses.running_part(node, name), failure) {
            (Err(reason), _) => blocked.insert(name.to_owned(), format!("at {node}, {reason}")),
            // Such a part has nothing to copy.
            (Ok(part), _) if part.rule == Some(Members::AllHosts) => None,
            (Ok(part), _) if part.is_ready && part.desired_members.contains(&node) => None,
            (Ok(_), Some(failure)) => blocked.insert(name.to_owned(), failure),
            (Ok(part), None) => {
                let reason = part.reason.as_deref().unwrap_or("it has not seen the change");
                let is_copying = has_ready_copy && !part.is_stalled;
                let list = if is_copying { &mut working } else { &mut blocked };
                list.insert(name.to_owned(), format!("at {node}, {reason}"))
            }
        };
    }

    if !blocked.is_empty() {
        return Err(Progress::Blocked(describe(&blocked)));
    }
    if !working.is_empty() {
        return Err(Progress::Working(describe(&working)));
    }
    Ok(())
}

/// Succeeds if the copies of the part `name` at the other hosts have dropped `node`.
fn check_copies(
    statuses: &Statuses,
    name: &str,
    node: NodeId,
    removal: Removal,
) -> Result<(), Progress> {
    let others =
        statuses.of_part(name).filter(|(host, it)| *host != node && it.members.contains(host));
    let others: Vec<&PartStatus> = others.map(|(_, part)| part).collect();
    let ready = Vec::from_iter(others.iter().copied().filter(|part| part.is_ready));

    // A copy that is not ready may lag.
    let deciding = if ready.is_empty() { &others } else { &ready };
    let has_member = deciding.iter().any(|part| part.members.contains(&node));
    if !has_member && (removal == Removal::Forced || !ready.is_empty()) {
        return Ok(());
    }

    let failure = others.iter().find_map(|part| part.obstacle.as_deref());
    Err(match failure {
        Some(failure) => Progress::Blocked(format!("`{name}`: {failure}")),
        None if ready.is_empty() => {
            Progress::Blocked(format!("`{name}` is ready at no other host"))
        }
        None => Progress::Working(format!("`{name}` is moving its data away from {node}")),
    })
}

/// The time that each host has before the next one acts too.
const TURN: Duration = Duration::from_secs(5);

/// Further hosts act together, so that a large cluster is no slower.
const RANK_MAX: u32 = 4;

/// The time in which a running proposer ends its ballot.
const BALLOT_WITHIN: Duration = Duration::from_secs(1);

/// The longest pause between two looks at a change that waits.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(2);
