//! The state that Raft replicates: brokers, topics, roles, producer ids, groups, transactions.

#[cfg(test)]
mod conformance;
mod groups;
mod roster;
mod settings;
mod topology;
mod transactions;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use quorate::{NodeId, StateMachine};
use quorate_replication::Generation;
use quorate_transactions::streams::{CallError, Producer, Serial};
use serde::{Deserialize, Serialize};

pub(crate) use self::groups::{Commit, GROUPS_MAX, GroupChange, Groups, Offset, StoredGroup};
pub(crate) use self::roster::{Caller, Member, Protocol, Roster};
pub(crate) use self::settings::Settings;
pub(crate) use self::topology::{
    Addresses, BrokerChange, Endpoint, Log, LogId, Phase, REPLICAS_PER_BROKER_MAX, Topology,
    TopologyChange, check_topic_name,
};
pub(crate) use self::transactions::{Confirmation, TransactionChange, Transactions};
use crate::errors::Refusal;

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Catalog {
    pub(crate) topology: Arc<Topology>,
    pub(crate) groups: Groups,
    next_producer_id: i64,
    #[serde(default, skip_serializing_if = "Transactions::is_unused")]
    pub(crate) transactions: Transactions,
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Command {
    Topology(TopologyChange),
    Group(GroupChange),
    TakeProducerIds,
    Transaction(TransactionChange),
    /// Does nothing. No broker writes it, but stored logs have it.
    CheckUpgrade,
    /// The first command of a recovered cluster, with the logs on the disk of its only broker.
    Recover {
        survivor: NodeId,
        stored: BTreeSet<LogId>,
    },
    /// The leader of `log` in this generation will reuse the offsets from `end` on.
    FinishTakeOver {
        log: LogId,
        generation: Generation,
        end: i64,
    },
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Outcome {
    Done,
    ProducerIds(Range<i64>),
    Producer(Producer),
    Enlisted(Serial),
    Refused(CallError),
}

impl StateMachine for Catalog {
    type Command = Command;
    type Answer = Result<Outcome, Refusal>;

    fn apply(&mut self, command: Command) -> Self::Answer {
        match command {
            Command::Topology(change) => {
                let deletes_logs = matches!(change, TopologyChange::DeleteTopic { .. });
                Arc::make_mut(&mut self.topology).apply(change)?;
                if deletes_logs {
                    self.groups.forget_deleted_logs(&self.topology);
                    self.transactions.forget_deleted_logs(&self.topology);
                }
                Ok(Outcome::Done)
            }
            Command::Group(GroupChange::Commit(commit)) => {
                self.groups.apply(GroupChange::Commit(commit.clone()), &self.topology)?;
                self.transactions.forget_offsets_replaced_by(&commit);
                Ok(Outcome::Done)
            }
            Command::Group(change) => {
                self.groups.apply(change, &self.topology)?;
                Ok(Outcome::Done)
            }
            Command::Transaction(change) => {
                Ok(self.transactions.apply(change, &mut self.groups, &self.topology)?)
            }
            Command::CheckUpgrade => Ok(Outcome::Done),
            Command::Recover { survivor, stored } => {
                self.topology = Arc::new(self.topology.recovered(survivor, &stored)?);
                self.transactions.recover();
                Ok(Outcome::Done)
            }
            Command::FinishTakeOver { log, generation, end } => {
                Arc::make_mut(&mut self.topology).finish_take_over(log, generation)?;
                self.groups.lower_offsets(log, end);
                self.transactions.lower_offsets(log, end);
                Ok(Outcome::Done)
            }
            Command::TakeProducerIds => {
                let block = self.next_producer_id..self.next_producer_id + PRODUCER_IDS_PER_BLOCK;
                self.next_producer_id = block.end;
                Ok(Outcome::ProducerIds(block))
            }
        }
    }
}

const PRODUCER_IDS_PER_BLOCK: i64 = 1000;
