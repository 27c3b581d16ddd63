//! The state of one node, which its connections and background tasks share.

mod peers;
mod readiness;
mod routing;
mod running;
mod schema_changes;
mod sweep;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate_core::NodeId;
use quorate_membership::Cluster;
use quorate_systems::Buffers;
use quorate_transport::Multiplexer;
use quorate_transport::rpc::{Cause, RequestError};
use tokio::sync::{Semaphore, broadcast, watch};
use tokio::time::{sleep, timeout};

use self::peers::Peer;
use crate::arguments::Options;
use crate::call::{Answer, Call, Card, Envelope, Miss, Outcome};
use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::faults::Links;
use crate::http::Counters;
use crate::packed::{pack, unpack};
use crate::protocol::Event;
use crate::replica::Replica;
use crate::ring::{Ring, StoreId};
use crate::session::Prepared;

pub(crate) use routing::Route;
pub(crate) use running::Running;

pub(crate) struct Node {
    pub(crate) id: NodeId,
    /// The address for clients.
    pub(crate) address: SocketAddr,
    pub(crate) options: Options,
    pub(crate) ring: Ring,
    pub(crate) replicas: BTreeMap<StoreId, Arc<Replica>>,
    pub(crate) gossip: Cluster,
    pub(crate) events: broadcast::Sender<Event>,
    pub(crate) prepared: Mutex<Prepared>,
    pub(crate) buffers: Buffers,
    pub(crate) counters: Mutex<Counters>,
    /// A bulkhead for reads of several partitions, each of which may gather a large result.
    pub(crate) scans: Semaphore,
    network: Multiplexer<Links>,
    card: Mutex<Card>,
    /// The other nodes that gossip lists as up.
    peers: RwLock<BTreeMap<NodeId, Peer>>,
    /// The last known address for clients of each node, also of those that are down.
    addresses: RwLock<BTreeMap<NodeId, SocketAddr>>,
    /// `None` until a complete replica of the schema has been read.
    catalog: RwLock<Option<Arc<Catalog>>>,
    schema_turn: tokio::sync::Mutex<()>,
    is_serving: watch::Sender<bool>,
}

impl Node {
    pub(crate) fn catalog(&self) -> Result<Arc<Catalog>> {
        let catalog = self.catalog.read().clone();
        catalog.ok_or_else(|| Error::Starting("it has no schema yet".to_owned()))
    }

    pub(crate) fn links(&self) -> &Links {
        self.network.transport()
    }

    pub(crate) fn report(&self, line: impl Display) {
        quorate_systems::report(format_args!("{}: {line}", self.id));
    }

    /// Runs `call` at a node, which may be this one.
    async fn call(&self, to: NodeId, call: Call, within: Duration) -> Outcome {
        if to == self.id {
            return timeout(within, self.answer(to, call)).await.unwrap_or(NO_ANSWER);
        }
        self.call_peer(to, call, within).await
    }

    async fn call_peer(&self, to: NodeId, call: Call, within: Duration) -> Outcome {
        let client = self.peers.read().get(&to).ok_or(Miss::Absent)?.client.clone();
        if self.links().is_cut(to) {
            sleep(within).await;
            return NO_ANSWER;
        }
        match client.call(pack(&Envelope { from: self.id, call }), within).await {
            Ok(response) => unpack(&response.body).unwrap_or(NO_ANSWER),
            Err(RequestError::Rejected { .. } | RequestError::NotSent(Cause::Full)) => {
                Err(Miss::Busy)
            }
            Err(RequestError::NotSent(_)) => Err(Miss::Absent),
            Err(_) => NO_ANSWER,
        }
    }

    async fn answer_peer(&self, body: Bytes) -> Outcome {
        let Envelope { from, call } = unpack(&body).ok_or(Miss::Absent)?;
        if self.links().is_cut(from) {
            return std::future::pending().await;
        }
        self.answer(from, call).await
    }

    async fn answer(&self, from: NodeId, call: Call) -> Outcome {
        match call {
            Call::Store(store, operation) => {
                self.replicas.get(&store).ok_or(Miss::Absent)?.perform(operation).await
            }
            // Boxed, so that these rare calls do not enlarge the future of every request.
            Call::Schema => Box::pin(self.share_schema()).await,
            Call::Change(change) => Box::pin(self.lead_change(change)).await,
            Call::Knows(card) if self.knows(from, &card) => Ok(Answer::Done),
            Call::Knows(_) => Err(Miss::Absent),
        }
    }

    fn schema_replica(&self) -> &Replica {
        &self.replicas[&StoreId::SCHEMA]
    }

    fn announce(&self, event: Event) {
        // There may be no listener.
        _ = self.events.send(event);
    }
}

const NO_ANSWER: Outcome = Err(Miss::TimedOut { answered: 0 });

/// The time between looks at gossip.
const TICK: Duration = Duration::from_millis(50);
