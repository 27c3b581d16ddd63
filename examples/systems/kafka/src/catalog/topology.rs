//! The brokers, the topics, and the roles of each partition.

mod brokers;
mod planning;
mod recovery;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use quorate::NodeId;
use quorate_replication::Generation;
use quorate_replication::primary::Roles;
use serde::{Deserialize, Serialize};

pub(crate) use self::brokers::{BrokerChange, Phase, Targets};
use super::Settings;
use crate::errors::{Error, Refusal};

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Topology {
    /// Rises with each change.
    pub(crate) version: u64,
    pub(crate) brokers: BTreeMap<NodeId, Addresses>,
    /// The brokers that the controller does not hear.
    pub(crate) down: BTreeSet<NodeId>,
    /// The logs of each topic, in the order of its partitions. A topic has at least one.
    pub(crate) topics: BTreeMap<String, Vec<LogId>>,
    pub(crate) logs: BTreeMap<LogId, Arc<Log>>,
    pub(crate) last_log: LogId,
    /// The names of the last deleted topics, oldest first.
    deleted: VecDeque<Arc<str>>,
    /// The brokers that join, leave, or have left.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) phases: BTreeMap<NodeId, Phase>,
    /// The logs that have served no client since a recovery. Their primary leads with what it has.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) take_overs: BTreeSet<LogId>,
}

/// Names the directory and the channel of a partition. An id is never reused.
#[derive(Clone, Copy, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct LogId(pub(crate) u64);

/// A partition, as the cluster knows it.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Log {
    pub(crate) id: LogId,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) settings: Settings,
    /// The planned replicas, with the preferred leader first. The roles have the present ones.
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) roles: Roles,
    /// Whether a deleted topic had this name. Its producers continue their sequences here.
    pub(crate) is_recreated: bool,
    /// The backups that do not follow the leader. The roles keep them in the in-sync set, so that
    /// they may lead again. For clients, they are out of sync.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) held: BTreeSet<NodeId>,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Addresses {
    pub(crate) clients: Endpoint,
    /// The address at which the other brokers dial this one.
    pub(crate) replication: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rack: Option<String>,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct Endpoint {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// A `placement` has the replicas of each new partition.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum TopologyChange {
    Register {
        broker: NodeId,
        addresses: Addresses,
    },
    SetDown(BTreeSet<NodeId>),
    Broker {
        id: NodeId,
        change: BrokerChange,
    },
    /// Lets another replica begin each log up to `last` that never had a leader.
    RetryUnborn {
        last: LogId,
    },
    CreateTopic {
        name: String,
        settings: Settings,
        placement: Vec<Vec<NodeId>>,
    },
    AddPartitions {
        name: String,
        after: LogId,
        placement: Vec<Vec<NodeId>>,
    },
    /// Changes the settings of a topic, if they are still those that it `replaces`.
    Configure {
        name: String,
        replaces: Settings,
        settings: Settings,
    },
    DeleteTopic {
        name: String,
    },
    Propose {
        log: LogId,
        roles: Roles,
    },
    /// Sets `Log::held`, unless the leader of `generation` has a successor.
    SetHeld {
        log: LogId,
        generation: Generation,
        held: BTreeSet<NodeId>,
    },
}

impl Topology {
    pub(crate) fn apply(&mut self, change: TopologyChange) -> Result<(), Refusal> {
        match change {
            TopologyChange::Register { broker, addresses } => {
                if self.phase(broker) == Some(Phase::Removed) {
                    return Err(Error::BrokerIdNotRegistered.into());
                }
                self.brokers.insert(broker, addresses);
                self.down.remove(&broker);
                self.reassign_unborn_logs();
            }
            TopologyChange::SetDown(down) => {
                self.down = down;
                self.reassign_unborn_logs();
            }
            TopologyChange::Broker { id, change } => self.change_broker(id, change)?,
            TopologyChange::RetryUnborn { last } => self.retry_unborn_logs(last),
            TopologyChange::CreateTopic { name, settings, placement } => {
                if self.topics.contains_key(&name) {
                    let message = format!("the topic {name} already exists");
                    return Err(Refusal::new(Error::TopicAlreadyExists, message));
                }
                self.add_logs(&name, settings, placement)?;
            }
            TopologyChange::AddPartitions { name, after, placement } => {
                let last = self.last_log_of(&name)?;
                if last.id != after {
                    let message = "the topic has changed meanwhile";
                    return Err(Refusal::new(Error::InvalidPartitions, message));
                }
                self.add_logs(&name, last.settings, placement)?;
            }
            TopologyChange::Configure { name, replaces, settings } => {
                if self.last_log_of(&name)?.settings != replaces {
                    return Err(Error::InvalidUpdateVersion.into());
                }
                for log in self.logs.values_mut().filter(|log| log.topic == name) {
                    Arc::make_mut(log).settings = settings;
                }
            }
            TopologyChange::DeleteTopic { name } => {
                for log in self.topics.remove(&name).ok_or(Error::UnknownTopicOrPartition)? {
                    self.logs.remove(&log);
                    self.take_overs.remove(&log);
                }
                if self.deleted.len() >= DELETED_MAX {
                    self.deleted.pop_front();
                }
                self.deleted.push_back(name.into());
            }
            TopologyChange::Propose { log, roles } => self.propose(log, roles)?,
            TopologyChange::SetHeld { log, generation, held } => {
                let log = self.logs.get_mut(&log).filter(|log| log.roles.generation == generation);
                Arc::make_mut(log.ok_or(Error::FencedLeaderEpoch)?).held = held;
            }
        }
        self.version += 1;
        Ok(())
    }

    pub(crate) fn log(&self, topic: &str, partition: i32) -> Result<&Log, Error> {
        let find = || self.topics.get(topic)?.get(usize::try_from(partition).ok()?);
        Ok(&self.logs[find().ok_or(Error::UnknownTopicOrPartition)?])
    }

    pub(crate) fn logs_of(&self, topic: &str) -> impl Iterator<Item = &Log> + use<'_> {
        self.topics.get(topic).into_iter().flatten().map(|id| &*self.logs[id])
    }

    pub(crate) fn last_log_of(&self, topic: &str) -> Result<&Log, Error> {
        self.logs_of(topic).last().ok_or(Error::UnknownTopicOrPartition)
    }

    pub(crate) fn logs_at(&self, broker: NodeId) -> impl Iterator<Item = &Arc<Log>> {
        self.logs.values().filter(move |log| log.roles.replicas.contains(&broker))
    }

    /// Returns the log `id` if `broker` has a replica of it.
    pub(crate) fn log_at(&self, broker: NodeId, id: LogId) -> Option<&Arc<Log>> {
        self.logs.get(&id).filter(|log| log.roles.replicas.contains(&broker))
    }

    pub(crate) fn is_up(&self, broker: NodeId) -> bool {
        self.brokers.contains_key(&broker) && !self.down.contains(&broker)
    }

    fn propose(&mut self, id: LogId, roles: Roles) -> Result<(), Error> {
        let log = self.logs.get_mut(&id).ok_or(Error::UnknownTopicOrPartition)?;
        if !log.follows_plan(&roles) {
            return Err(Error::FencedLeaderEpoch);
        }
        if !Arc::make_mut(log).roles.compare_and_set(roles) {
            return Err(Error::FencedLeaderEpoch);
        }
        Ok(())
    }

    fn add_logs(
        &mut self,
        topic: &str,
        settings: Settings,
        placement: Vec<Vec<NodeId>>,
    ) -> Result<(), Refusal> {
        self.check_room(&placement)?;
        self.check_staying(&placement.concat())?;
        let first = self.last_log_of(topic).map_or(0, |last| last.partition + 1);
        let is_recreated = self.deleted.iter().any(|name| **name == *topic);
        for (replicas, partition) in placement.into_iter().zip(first..) {
            self.last_log.0 += 1;
            let id = self.last_log;
            let roles = first_roles(&replicas, &self.down);
            let log = Log {
                id,
                topic: topic.to_owned(),
                partition,
                settings,
                replicas,
                roles,
                is_recreated,
                held: BTreeSet::new(),
            };
            self.logs.insert(id, Arc::new(log));
            self.topics.entry(topic.to_owned()).or_default().push(id);
        }
        Ok(())
    }

    fn check_room(&self, placement: &[Vec<NodeId>]) -> Result<(), Refusal> {
        let mut counts = BTreeMap::new();
        for broker in self.logs.values().map(|log| &log.replicas).chain(placement).flatten() {
            let count = counts.entry(broker).or_insert(0);
            *count += 1;
            if *count > REPLICAS_PER_BROKER_MAX {
                let limit = REPLICAS_PER_BROKER_MAX;
                let message = format!("broker {} would exceed {limit} partitions", broker.0);
                return Err(Refusal::new(Error::InvalidPartitions, message));
            }
        }
        Ok(())
    }

    /// A new log waits for its whole in-sync set, so that set must not have a dead broker. A log
    /// that never had a leader is empty, and any set is safe for it.
    fn reassign_unborn_logs(&mut self) {
        for log in self.logs.values_mut().filter(|log| !log.has_had_leader()) {
            if !log.roles.in_sync.is_disjoint(&self.down) {
                Arc::make_mut(log).reset_roles(&self.down);
            }
        }
    }

    /// A running broker with a bad disk does not answer either. The replicas therefore take turns
    /// to begin alone, and the sound ones join the first that succeeds.
    fn retry_unborn_logs(&mut self, last: LogId) {
        for log in self.logs.values_mut().filter(|log| log.id <= last && !log.has_had_leader()) {
            let later = log.replicas.iter().skip_while(|id| **id != log.roles.primary).skip(1);
            let Some(&next) = later.chain(&log.replicas).find(|id| !self.down.contains(id)) else {
                continue;
            };
            let roles = &mut Arc::make_mut(log).roles;
            roles.version += 1;
            roles.primary = next;
            roles.in_sync = [next].into();
        }
    }
}

fn first_roles(replicas: &[NodeId], down: &BTreeSet<NodeId>) -> Roles {
    let primary = *replicas.iter().find(|broker| !down.contains(broker)).unwrap_or(&replicas[0]);
    let mut roles = Roles::new(primary, replicas.iter().copied());
    roles.in_sync.retain(|broker| *broker == primary || !down.contains(broker));
    roles
}

pub(crate) fn check_topic_name(name: &str) -> Result<(), Refusal> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if matches!(name, "" | "." | "..") || name.len() > 249 || !name.bytes().all(is_allowed) {
        let rule = "a topic name has 1 to 249 of a-z A-Z 0-9 . _ - and is neither . nor ..";
        return Err(Refusal::new(Error::InvalidTopicException, rule));
    }
    Ok(())
}

impl Log {
    pub(crate) const fn has_had_leader(&self) -> bool {
        self.roles.generation.0 > 0
    }

    /// Only for a log that never had a leader, and is therefore empty.
    fn reset_roles(&mut self, down: &BTreeSet<NodeId>) {
        let version = self.roles.version + 1;
        self.roles = first_roles(&self.replicas, down);
        self.roles.version = version;
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.topic, self.partition)
    }
}

impl FromStr for Endpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let advice = "pass one address, such as kafka-1.internal:9092";
        let (host, port) = text.rsplit_once(':').ok_or(advice)?;
        let host = host.trim_matches(['[', ']']).to_owned();
        let port = port.parse().map_err(|_| advice)?;
        if port == 0 || !(1..=255).contains(&host.len()) || host.contains(['/', ',', ' ']) {
            return Err(advice);
        }
        Ok(Self { host, port })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Each replica has a thread, open files, syncs and heartbeats of its own.
pub(crate) const REPLICAS_PER_BROKER_MAX: u32 = 500;

const DELETED_MAX: usize = 1000;
