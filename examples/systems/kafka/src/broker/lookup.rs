//! Finds the partitions that one request names.
//!
//! The client may have newer metadata than this broker. Before a refusal, the request therefore
//! refreshes the topology and waits for an elected replica, but only once for all its partitions.

use std::sync::Arc;

use quorate_replication::Generation;
use tokio::time::{Instant, timeout_at};

use super::Broker;
use crate::catalog::{LogId, check_topic_name};
use crate::errors::{Error, Result};
use crate::partition::Partition;

pub(crate) struct Lookup<'a> {
    broker: &'a Broker,
    /// The result of the refresh, if there was one.
    is_current: Option<bool>,
    deadline: Option<Instant>,
}

impl<'a> Lookup<'a> {
    pub(crate) const fn new(broker: &'a Broker) -> Self {
        Self { broker, is_current: None, deadline: None }
    }

    pub(crate) async fn log(&mut self, topic: &str, partition: i32) -> Result<LogId> {
        if let Ok(log) = self.broker.topology().log(topic, partition) {
            return Ok(log.id);
        }
        check_topic_name(topic)?;
        self.refresh().await?;
        Ok(self.broker.topology().log(topic, partition)?.id)
    }

    /// Returns the replica, if it leads.
    pub(crate) async fn leader(&mut self, topic: &str, number: i32) -> Result<Arc<Partition>> {
        let id = self.log(topic, number).await?;
        if let Some(partition) = self.broker.partition(id).filter(|it| it.leader_view().is_ok()) {
            return Ok(partition);
        }
        // Older roles are good enough for a refusal.
        _ = self.refresh().await;
        let topology = self.broker.topology();
        let log = topology.log(topic, number)?;
        let partition = self.broker.partition(log.id).ok_or(Error::NotLeaderOrFollower)?;
        if self.broker.newest_roles(log).primary == self.broker.id {
            let at = *self.deadline.get_or_insert_with(|| Instant::now() + self.broker.patience());
            _ = timeout_at(at, partition.watch().wait_for(|view| view.leadership.is_ok())).await;
        }
        partition.leader_view()?;
        Ok(partition)
    }

    /// Checks that `generation` had no successor when the request arrived.
    pub(crate) async fn confirm(
        &mut self,
        partition: &Partition,
        generation: Generation,
    ) -> Result<()> {
        self.refresh().await?;
        match self.broker.topology().logs.get(&partition.log.id) {
            Some(log) if log.roles.generation == generation => Ok(()),
            _ => Err(Error::NotLeaderOrFollower),
        }
    }

    async fn refresh(&mut self) -> Result<()> {
        if self.is_current.is_none() {
            self.is_current = Some(self.broker.try_refresh().await);
        }
        if self.is_current == Some(true) { Ok(()) } else { Err(Error::NotLeaderOrFollower) }
    }
}
