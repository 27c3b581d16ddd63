//! Chooses the replica from which a consumer reads one partition.
//!
//! A consumer that names its rack is sent to a follower there, which saves traffic between racks
//! (KIP-392). Followers serve only committed batches, and send doubtful requests back to the
//! leader.

use std::sync::Arc;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::FetchPartition;
use quorate::NodeId;

use super::{Fetched, size};
use crate::broker::{Broker, Lookup};
use crate::errors::{Error, Result};
use crate::partition::{Isolation, Partition, View};

/// One partition of a request.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) partition: Arc<Partition>,
    pub(super) offset: i64,
    pub(super) isolation: Isolation,
    pub(super) max_bytes: usize,
    route: Route,
}

#[derive(Clone, Copy)]
enum Route {
    Leader,
    /// This replica is a follower in the consumer's rack.
    Follower,
    /// This replica leads, and another one is in the consumer's rack.
    Redirect(NodeId),
}

impl Source {
    pub(super) async fn find(
        broker: &Broker,
        lookup: &mut Lookup<'_>,
        request: &FetchRequest,
        topic: &str,
        wanted: &FetchPartition,
    ) -> Result<Self> {
        let source = |partition, route| Self {
            partition,
            offset: wanted.fetch_offset,
            isolation: Isolation::from_level(request.isolation_level),
            max_bytes: size(wanted.partition_max_bytes),
            route,
        };

        let rack = request.rack_id.as_str();
        let is_near = is_in_rack(broker, broker.id, rack);
        if is_near
            && let Some(partition) = broker.partition(lookup.log(topic, wanted.partition).await?)
            && partition.replica_view().is_ok_and(|view| view.leadership.is_err())
        {
            return Ok(source(partition, Route::Follower));
        }

        let partition = lookup.leader(topic, wanted.partition).await?;
        let view = partition.leader_view()?;
        if wanted.fetch_offset > view.end_offset {
            // This error makes a consumer jump, so a deposed leader must not send it.
            lookup.confirm(&partition, view.generation).await?;
            return Err(Error::OffsetOutOfRange);
        }

        let mut route = Route::Leader;
        if !is_near && !rack.is_empty() && wanted.fetch_offset <= view.high_water_mark() {
            let topology = broker.topology();
            let log = topology.log(topic, wanted.partition)?;
            let mut in_sync = broker.in_sync_replicas(log).into_iter();
            route = in_sync.find(|id| is_in_rack(broker, *id, rack)).map_or(route, Route::Redirect);
        }
        Ok(source(partition, route))
    }

    pub(super) fn view(&self) -> Result<View> {
        match self.route {
            Route::Follower => self.partition.replica_view(),
            Route::Leader | Route::Redirect(_) => self.partition.leader_view(),
        }
    }

    /// Returns the answer without its batches.
    pub(super) fn inspect(&self) -> Result<Fetched> {
        let view = self.view()?;
        if self.offset < view.start_offset() {
            return Err(refusal(&view, Error::OffsetOutOfRange));
        }

        let preferred =
            if let Route::Redirect(follower) = self.route { Some(follower) } else { None };
        let has_more = preferred.is_none() && self.offset < view.end(self.isolation).offset;
        Ok(Fetched { view, batches: Vec::new(), has_more, preferred })
    }

    /// Returns whether only the leader can tell if the offset is new, or out of range.
    pub(super) fn is_ahead_of_follower(&self) -> bool {
        matches!(self.route, Route::Follower)
            && self.offset > self.partition.view().high_water_mark()
    }
}

/// Returns the error for a consumer. A follower must not make it skip offsets that the leader has.
pub(super) const fn refusal(view: &View, error: Error) -> Error {
    match error {
        Error::OffsetOutOfRange if view.leadership.is_err() => Error::NotLeaderOrFollower,
        error => error,
    }
}

fn is_in_rack(broker: &Broker, id: NodeId, rack: &str) -> bool {
    let topology = broker.topology();
    topology.is_up(id) && topology.brokers[&id].rack.as_deref() == Some(rack)
}
