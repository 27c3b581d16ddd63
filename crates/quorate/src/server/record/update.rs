//! Reads and writes the record through a majority of its voters.
//!
//! A host never accepts a state that a caller pushes. The caller asks it to survey the caller, at
//! the address that it has itself. A clone of a cluster therefore cannot change the original.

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
        let mut has_proposed = false;
        loop {
            let obstacle = match self.read_record().await {
                Ok(current) => {
                    let mut next = current.clone();
                    edit(&mut next).map_err(RequestError::refused)?;
                    if next == current {
                        return Ok(current);
                    }

                    has_proposed = true;
                    let next = next.into_next();
                    if self.replace_record(&next).await && self.read_record().await.is_ok() {
                        return Ok(next);
                    }
                    NOT_STORED.to_owned()
                }
                Err(reason) => reason,
            };

            match (runtime.now() >= deadline, has_proposed) {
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

            // A host with a full disk cannot store the latest record, but may still report it.
            let latest_of = |answers: &Answers| {
                let mut latest = self.agreement();
                let is_stored = answers.values().all(|it| it.record <= latest.record);
                latest.catch_up(node, answers);
                latest.abstains = !is_stored || self.agreement().abstains;
                latest
            };
            let known = self.agreement().record;
            let has_majority = |it: &Answers| latest_of(it).has_majority(node, it, |_| true);
            let answers = self.exchange(has_majority).await;
            let latest = latest_of(&answers);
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

    /// Tries once to make `next` the successor of the version before it. Returns whether it is.
    pub(crate) async fn replace_record(self: &Arc<Self>, next: &Record) -> bool {
        let node = self.context.config.node;
        if self.propose_record(next).await {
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
    pub(crate) async fn propose_record(self: &Arc<Self>, next: &Record) -> bool {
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

        // No survey reaches a removed host any more.
        for removed in &former_peers - &self.peers() {
            let host = Arc::clone(self);
            self.context.runtime.spawn(async move { drop(host.exchange_with(removed).await) });
        }
        self.agreement().record == *next
    }

    pub(crate) fn agreement(&self) -> Agreement {
        self.context.catalog.lock().agreement.clone()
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
