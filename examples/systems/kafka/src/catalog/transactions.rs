//! The transaction coordinator, and the consumer offsets that open transactions will commit.
//!
//! Groups live in the same state machine, so one command commits a transaction and its offsets.

#[cfg(test)]
mod conformance;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_replication::Generation;
use quorate_transactions::Decision;
use quorate_transactions::streams::{Call, CallError, Coordinator, Producer, Serial};
use serde::{Deserialize, Serialize};

use super::{Commit, Groups, LogId, Outcome, Topology};
use crate::errors::{Error, Result};

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Transactions {
    pub(crate) coordinator: Coordinator,
    /// At most one commit for each group in each open transaction.
    pending: BTreeMap<Serial, Vec<Commit>>,
}

/// `at` is the wall time of the proposing broker.
#[derive(Deserialize, Serialize)]
pub(crate) enum TransactionChange {
    Init { name: String, former: Option<Producer>, timeout: Duration, unused_id: u64 },
    Enlist { call: Call, logs: Vec<LogId>, at: u64 },
    Attach { call: Call, commit: Commit },
    End { call: Call, decision: Decision },
    Expire { at: u64 },
    Confirm(Vec<Confirmation>),
}

/// The leader of `log` in this generation has committed the markers of these transactions.
#[derive(Deserialize, Serialize)]
pub(crate) struct Confirmation {
    pub(crate) log: LogId,
    pub(crate) generation: Generation,
    pub(crate) serials: Vec<Serial>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) at: Option<u64>,
}

impl Transactions {
    pub(super) fn apply(
        &mut self,
        change: TransactionChange,
        groups: &mut Groups,
        topology: &Topology,
    ) -> Result<Outcome> {
        if let TransactionChange::Attach { commit, .. } = &change {
            let pending_bytes: usize = self.pending.values().flatten().map(Commit::bytes).sum();
            if pending_bytes + commit.bytes() > PENDING_BYTES_MAX {
                return Err(Error::InvalidCommitOffsetSize);
            }
            groups.check_transactional(commit)?;
        }

        let outcome = self.coordinate(change, groups, topology);
        self.forget_ended();
        Ok(outcome.unwrap_or_else(Outcome::Refused))
    }

    pub(super) fn forget_deleted_logs(&mut self, topology: &Topology) {
        self.coordinator.retain_logs(|log| topology.logs.contains_key(&LogId(log)));
    }

    /// As in Kafka, a plain commit wins over the offsets of a transaction that is still open.
    pub(super) fn forget_offsets_replaced_by(&mut self, newer: &Commit) {
        for commit in self.pending.values_mut().flatten().filter(|it| it.group == newer.group) {
            commit.offsets.retain(|log, _| !newer.offsets.contains_key(log));
        }
    }

    pub(super) fn lower_offsets(&mut self, log: LogId, end: i64) {
        for commit in self.pending.values_mut().flatten() {
            commit.offsets.entry(log).and_modify(|it| it.offset = it.offset.min(end));
        }
    }

    /// Fences all producers after a recovery, since this state may be older than the logs.
    pub(super) fn recover(&mut self) {
        self.coordinator.recover();
        self.forget_ended();
    }

    /// Returns the partitions whose offset in `group` an open transaction may still change.
    pub(crate) fn unstable_logs(&self, group: &str) -> BTreeSet<LogId> {
        let commits = self.pending.values().flatten().filter(|commit| commit.group == group);
        commits.flat_map(|commit| commit.offsets.keys().copied()).collect()
    }

    /// Returns the groups for which an open transaction would commit an offset past `end`.
    pub(crate) fn groups_past(&self, log: LogId, end: i64) -> impl Iterator<Item = &String> {
        let is_past = move |it: &&Commit| it.offsets.get(&log).is_some_and(|it| it.offset > end);
        self.pending.values().flatten().filter(is_past).map(|commit| &commit.group)
    }

    pub(crate) fn has_offsets(&self, serial: Serial) -> bool {
        self.pending.contains_key(&serial)
    }

    /// Snapshots omit an unused state.
    pub(super) fn is_unused(&self) -> bool {
        self.coordinator == Coordinator::default()
    }

    fn coordinate(
        &mut self,
        change: TransactionChange,
        groups: &mut Groups,
        topology: &Topology,
    ) -> Result<Outcome, CallError> {
        match change {
            TransactionChange::Init { name, former, timeout, unused_id } => {
                let producer = self.coordinator.init(&name, former, timeout, unused_id)?;
                return Ok(Outcome::Producer(producer));
            }
            TransactionChange::Enlist { call, logs, at } => {
                // A topic may have been deleted since the broker looked it up.
                let existing = logs.iter().filter(|log| topology.logs.contains_key(log));
                let logs: Vec<u64> = existing.map(|log| log.0).collect();
                return self.coordinator.enlist(at, &call, &logs).map(Outcome::Enlisted);
            }
            TransactionChange::Attach { call, commit } => {
                let commits = self.pending.entry(self.coordinator.attach(&call)?).or_default();
                match commits.iter_mut().find(|earlier| earlier.group == commit.group) {
                    Some(earlier) => earlier.offsets.extend(commit.offsets),
                    None => commits.push(commit),
                }
            }
            TransactionChange::End { call, decision } => {
                if let Some(serial) = self.coordinator.end(&call, decision)?
                    && decision == Decision::Commit
                {
                    for commit in self.pending.remove(&serial).unwrap_or_default() {
                        groups.commit_transactional(commit, topology);
                    }
                }
            }
            TransactionChange::Expire { at } => self.coordinator.expire(at),
            TransactionChange::Confirm(confirmations) => {
                for Confirmation { log, generation, serials, at } in confirmations {
                    // A deposed leader does not know which transactions its successor has open.
                    if topology.logs.get(&log).is_some_and(|it| it.roles.generation == generation) {
                        self.coordinator.confirm(at.unwrap_or(0), log.0, &serials);
                    }
                }
            }
        }
        Ok(Outcome::Done)
    }

    fn forget_ended(&mut self) {
        self.pending.retain(|serial, _| self.coordinator.is_open(*serial));
    }
}

/// Room for about 100,000 offsets.
const PENDING_BYTES_MAX: usize = 8 << 20;
