//! Adapts the topology to the one broker that is left. Its catalog may be older than its logs.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate::NodeId;
use quorate_replication::Generation;

use super::{LogId, Phase, Settings, Topology};
use crate::errors::{Error, Refusal};

impl Topology {
    /// Refuses a deposed leader, whose log may end before that of its successor.
    pub(in crate::catalog) fn finish_take_over(
        &mut self,
        id: LogId,
        generation: Generation,
    ) -> Result<(), Error> {
        if self.logs.get(&id).is_none_or(|log| log.roles.generation != generation) {
            return Err(Error::FencedLeaderEpoch);
        }
        if self.take_overs.remove(&id) {
            self.version += 1;
        }
        Ok(())
    }

    /// Returns the topology in which `survivor` takes over the logs that it has `stored`. The other
    /// brokers keep their replicas, and are refilled when they return.
    pub(in crate::catalog) fn recovered(
        &self,
        survivor: NodeId,
        stored: &BTreeSet<LogId>,
    ) -> Result<Self, Refusal> {
        let mut next = self.clone();
        next.version += 1;
        if self.phase(survivor).is_some() {
            // A survivor that was leaving stays, and gets its share of the replicas back.
            next.phases.insert(survivor, Phase::Joining);
        }
        next.down = self.brokers.keys().copied().filter(|id| *id != survivor).collect();

        // The names of these topics are lost. Their ids must not go to new topics.
        for id in stored.iter().filter(|id| **id > self.last_log) {
            let mut settings = Settings::new(1);
            settings.retention_millis = -1;
            next.last_log = LogId(id.0 - 1);
            next.add_logs(&format!("recovered-{}", id.0), settings, vec![vec![survivor]])?;
        }

        next.take_overs.clear();
        for log in next.logs.values_mut().filter(|log| stored.contains(&log.id)) {
            next.take_overs.insert(log.id);
            let roles = &mut Arc::make_mut(log).roles;
            roles.version += 1;
            // In generation 0, a log counts as empty, and any broker may begin it.
            roles.generation = roles.generation.max(Generation(1));
            roles.primary = survivor;
            roles.in_sync = [survivor].into();
            roles.replicas.insert(survivor);
        }
        next.reassign_unborn_logs();
        Ok(next)
    }
}
