//! Reads and writes the record through a majority of its voters.
//!
//! A host never accepts a state that a caller pushes. It fetches the caller's state from the
//! address in its own record. A clone of a cluster therefore cannot change the original.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_core::{NodeId, RequestError, Runtime as _, Timer as _};

use super::agreement::Answers;
use super::{Agreement, Record};
use crate::server::Shared;
use crate::server::admin::Request;
use crate::server::bootstrap::list;

impl Shared {
    /// Applies `edit` to the latest record, and returns the result once a majority has stored it.
    /// After a conflict, `edit` runs again, so it must be idempotent. Its error becomes `Refused`.
    pub(crate) async fn update_record(
        self: &Arc<Self>,
        mut edit: impl FnMut(&mut Record) -> Result<(), String> + Send,
    ) -> Result<Record, RequestError> {
        let runtime = &self.context.runtime;
        let deadline = runtime.now() + UPDATE_WITHIN;
        let mut proposed = None;
        loop {
            let obstacle = match self.read_record().await {
                Ok(current) => {
                    let mut next = current.clone();
                    if let Err(reason) = edit(&mut next) {
                        // Another host may still finish the ballot of an earlier attempt.
                        let is_open = proposed.is_some_and(|version| current.version < version);
                        let error =
                            if is_open { RequestError::unknown } else { RequestError::refused };
                        return Err(error(reason));
                    }
                    if next == current {
                        return Ok(current);
                    }

                    let next = next.into_next();
                    proposed = Some(next.version);
                    // Only the proposer knows the decision, until a read spreads it to a majority.
                    if self.replace_record(&next).await && self.read_record().await.is_ok() {
                        return Ok(next);
                    }
                    NOT_STORED.to_owned()
                }
                Err(reason) => reason,
            };

            match (runtime.now() >= deadline, proposed.is_some()) {
                (true, true) => return Err(RequestError::unknown(obstacle)),
                (true, false) => return Err(RequestError::not_ready(obstacle)),
                (false, _) => {}
            }
            // A random pause separates two proposers.
            runtime.sleep(Duration::from_millis(runtime.random() % PAUSE_MILLIS_MAX)).await;
        }
    }

    /// Returns a record that a majority of its voters had stored as their latest during this call.
    pub(crate) async fn read_record(self: &Arc<Self>) -> Result<Record, String> {
        let node = self.context.config.node;
        loop {
            if let Some(reason) = self.view().why_not_established() {
                return Err(reason);
            }

            let known = self.agreement().record;
            let has_majority = |it: &Answers| self.latest_with(it).has_majority(node, it, |_| true);
            let answers = self.exchange(has_majority).await;
            let latest = self.latest_with(&answers);
            if has_majority(&answers) {
                self.learn_record(answers).await;
                return Ok(latest.record);
            }

            // A later record may have other voters.
            self.reconcile().await;
            if self.agreement().record == known {
                let silent = &latest.record.voters() - &latest.supporters(node, &answers, |_| true);
                return Err(format!(
                    "no majority of the hosts can store a change: start or repair {}; if most are \
                     lost for good, run `quorate recover --hosts` at a survivor",
                    list(&silent)
                ));
            }
        }
    }

    /// Proposes `next` once, at this host or else at another voter. Returns whether it was decided,
    /// which fails if another record has taken its version.
    pub(crate) async fn replace_record(self: &Arc<Self>, next: &Record) -> bool {
        let node = self.context.config.node;
        if self.run_ballot(next).await {
            return true;
        }
        if self.agreement().record.version >= next.version {
            return false;
        }

        // This host may be no voter, or have a full disk, or be unreachable for its peers.
        let view = self.view();
        let others = view.answers.values().filter(|it| it.catalog.agreement.may_propose(it.node));
        let others = Vec::from_iter(others.map(|answer| answer.node).filter(|it| *it != node));
        let random = usize::try_from(self.context.runtime.random() >> 32).unwrap_or(0);
        let Some(other) = random.checked_rem(others.len()).map(|at| others[at]) else {
            return false;
        };
        let request = Request::Propose { record: next.clone() };
        self.call(other, &request, UPDATE_WITHIN).await.unwrap_or(false)
    }

    /// Runs one ballot for `next` at this host. Returns whether `next` is its record afterwards.
    pub(crate) async fn run_ballot(self: &Arc<Self>, next: &Record) -> bool {
        let _turn = self.proposing.lock().await;
        let node = self.context.config.node;
        let former_peers = self.peers();

        let nonce = self.context.runtime.random();
        let version = next.version;
        let prepared = self.edit_catalog(move |catalog| {
            let own = &mut catalog.agreement;
            let is_next = own.record.clone().into_next().version == version;
            (is_next && own.may_propose(node)).then(|| own.prepare(nonce))
        });
        let Ok(Some(ballot)) = prepared.await else { return self.agreement().record == *next };

        let answers = self.exchange_until(|it| it.promised == ballot).await;
        let wanted = next.clone();
        let proposed = self.edit_catalog(move |catalog| {
            catalog.agreement.propose(node, ballot, &wanted, &answers);
            catalog.agreement.votes_for(ballot)
        });
        if matches!(proposed.await, Ok(true)) {
            let answers = self.exchange_until(|it| it.votes_for(ballot)).await;
            // After a failure, the next proposer finishes the ballot.
            _ = self.edit_catalog(move |it| it.agreement.decide(node, ballot, &answers)).await;
        }

        // Tell each removed host once, because the surveys now skip it.
        for removed in &former_peers - &self.peers() {
            let host = Arc::clone(self);
            self.context.runtime.spawn(async move { drop(host.exchange_with(removed).await) });
        }
        self.agreement().record == *next
    }

    pub(crate) fn agreement(&self) -> Agreement {
        self.context.catalog.lock().agreement.clone()
    }

    /// Returns the state of this host merged with the `answers`, without storing it. A host with a
    /// full disk can therefore report the latest record, but does not count toward its majority.
    fn latest_with(&self, answers: &Answers) -> Agreement {
        let mut latest = self.agreement();
        let is_stored = answers.values().all(|answer| answer.record <= latest.record);
        latest.merge_all(answers);
        latest.abstains |= !is_stored;
        latest
    }

    async fn learn_record(self: &Arc<Self>, answers: Answers) {
        let own = self.agreement().record;
        if answers.values().any(|answer| answer.record > own) {
            self.reconcile().await;
        }
    }

    /// Exchanges states until a majority `agrees`, or all peers have answered or failed.
    async fn exchange_until(&self, agrees: impl Fn(&Agreement) -> bool + Sync) -> Answers {
        let node = self.context.config.node;
        let own = self.agreement();
        self.exchange(|answers| own.has_majority(node, answers, &agrees)).await
    }

    /// Lets the peers merge the state of this host, and returns their states afterwards.
    async fn exchange(&self, is_enough: impl Fn(&Answers) -> bool) -> Answers {
        let ask = |peer: NodeId| async move { (peer, self.exchange_with(peer).await) };
        let mut calls: FuturesUnordered<_> = self.peers().into_iter().map(ask).collect();

        let mut answers = Answers::new();
        while !is_enough(&answers)
            && let Some((peer, survey)) = calls.next().await
        {
            let is_of_cluster = |identity| identity == self.context.identity();
            if let Some(survey) = survey.filter(|it| is_of_cluster(it.catalog.identity)) {
                answers.insert(peer, survey.catalog.agreement);
            }
        }
        answers
    }
}

const NOT_STORED: &str = "the hosts have not stored the change in time: see their status, and \
                          repeat it";

/// Enough for a host that has just started to join, and for a few conflicts.
const UPDATE_WITHIN: Duration = Duration::from_secs(10);

const PAUSE_MILLIS_MAX: u64 = 100;
