//! The state of one node, which its connections and background tasks share.

mod administration;
mod amending;
mod batch_log;
mod following;
mod founding;
mod import;
mod joining;
mod lost_writes;
mod migration;
mod moves;
mod peers;
mod performing;
mod readiness;
mod routing;
mod running;
mod sweep;
mod transactions;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use quorate::CustomPart;
use quorate_core::NodeId;
use quorate_systems::Buffers;
use quorate_transport::rpc::{Cause, RequestError};
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, broadcast, watch};
use tokio::time::{Instant, sleep, timeout};

use self::following::View;
use self::lost_writes::LostWrites;
use self::peers::Peer;
use crate::arguments::Options;
use crate::call::{Call, Card, Envelope, Founder, Miss, Outcome};
use crate::consensus::Consensus;
use crate::directory::Identity;
use crate::faults::Links;
use crate::message::Message;
use crate::metadata::{Applicant, Version};
use crate::packed::{pack, unpack};
use crate::protocol::Event;
use crate::replica::Replica;
use crate::rows_part::Counters;
use crate::session::Prepared;

pub(crate) use routing::Route;
pub(crate) use running::Running;

pub(crate) struct Node {
    pub(crate) id: NodeId,
    /// The address for clients.
    pub(crate) address: SocketAddr,
    pub(crate) options: Options,
    pub(crate) replica: Arc<Replica>,
    pub(crate) links: Links,
    pub(crate) events: broadcast::Sender<Event>,
    pub(crate) prepared: Mutex<Prepared>,
    pub(crate) buffers: Buffers,
    pub(crate) counters: Mutex<Counters>,
    /// A bulkhead for reads of several partitions, each of which may gather a large result.
    pub(crate) scans: Semaphore,
    pub(crate) lost_writes: LostWrites,
    data: PathBuf,
    identity: Identity,
    own: Applicant,
    consensus: Consensus,
    part: CustomPart,
    requires_tls: bool,
    /// Random for each start.
    run: u64,
    card: Mutex<Card>,
    peers: RwLock<BTreeMap<NodeId, Peer>>,
    /// `None` until the cluster is founded, or an emptied node has reached it.
    view: RwLock<Option<View>>,
    /// The version on disk. Its lock orders the changes of `view`.
    saved_version: tokio::sync::Mutex<Option<Version>>,
    /// Until then, a majority vouches that `view` is current.
    confirmed_until: Mutex<Instant>,
    amending_turn: tokio::sync::Mutex<()>,
    founder: OnceLock<Founder>,
    /// The reason why the founding, the migration or the join has not finished.
    obstacle: Mutex<Option<String>>,
    is_serving: watch::Sender<bool>,
}

impl Node {
    pub(crate) fn report(&self, line: impl Display) {
        tracing::warn!("{}: {line}", self.id);
    }

    /// Like [`report`](Self::report), for an event that needs no operator.
    fn inform(&self, line: impl Display) {
        tracing::info!("{}: {line}", self.id);
    }

    /// Runs an operation of the store at a node, which may be this one.
    async fn call(&self, to: NodeId, call: Call, within: Duration) -> Outcome {
        if let Call::Store(operation) = &call
            && let Some(table) = operation.written_table()
            && !self.is_confirmed()
        {
            Box::pin(self.note_unconfirmed_write(table)).await?;
        }

        match call {
            Call::Store(operation) if to == self.id => {
                timeout(within, self.perform(operation)).await.unwrap_or(Err(NO_ANSWER))
            }
            call => self.call_peer(to, call, within).await,
        }
    }

    async fn call_peer<T: DeserializeOwned>(
        &self,
        to: NodeId,
        call: Call,
        within: Duration,
    ) -> Outcome<T> {
        let peer = self.peers.read().get(&to).map(|peer| (peer.client.clone(), peer.run));
        let (client, run) = peer.ok_or(Miss::Absent)?;
        if self.links.is_cut(to) {
            sleep(within).await;
            return Err(NO_ANSWER);
        }

        let message = Message::Peer(Envelope { from: self.id, run, call });
        match client.call(pack(&message), within).await {
            Ok(response) if response.status == CustomPart::FORBIDDEN => Err(Miss::Absent),
            Ok(response) => unpack(&response.body).unwrap_or(Err(NO_ANSWER)),
            Err(RequestError::Rejected { .. } | RequestError::NotSent(Cause::Full)) => {
                Err(Miss::Busy)
            }
            Err(RequestError::NotSent(_)) => Err(Miss::Absent),
            Err(_) => Err(NO_ANSWER),
        }
    }

    async fn answer(&self, body: Bytes) -> Bytes {
        match unpack(&body) {
            Some(Message::Peer(envelope)) => self.answer_peer(envelope).await,
            // Boxed, so that the rare tool does not enlarge the future of every request.
            Some(Message::Tool(request)) => pack(&Box::pin(self.answer_tool(*request)).await),
            None => pack(&ABSENT),
        }
    }

    /// Returns a packed `Outcome`, of the type that [`Call`] names.
    async fn answer_peer(&self, envelope: Envelope) -> Bytes {
        let Envelope { from, run, call } = envelope;
        if self.links.is_cut(from) {
            return std::future::pending().await;
        }

        let knows_run = run == Some(self.run);
        match call {
            Call::Heartbeat(heartbeat) => {
                let noted = self.note_caller(from, &heartbeat);
                // The card lets this store connect to the caller's. That must wait until the caller
                // knows this run, and has dropped its link to the former one.
                if noted.is_ok() && knows_run {
                    _ = self.note_card(from, heartbeat.card);
                }
                pack(&noted.map(|()| self.own_card()))
            }
            // The caller has judged another process, which may have had another directory.
            _ if !knows_run => pack(&ABSENT),
            Call::Store(operation) => pack(&self.perform(operation).await),
            Call::Fetch => pack(&self.metadata().map_err(Miss::Refused)),
            Call::Found => pack(&self.founder.get().ok_or(Miss::Absent)),
            // Boxed, so that these rare calls do not enlarge the future of every request.
            Call::Adopt(metadata) => {
                let adopted = Box::pin(self.adopt(metadata)).await;
                pack(&adopted.map(|()| self.own_card()).map_err(Miss::Refused))
            }
            Call::Join(applicant) => {
                pack(&Box::pin(self.sponsor(&applicant)).await.map_err(Miss::Refused))
            }
        }
    }

    fn announce(&self, event: Event) {
        // There may be no listener.
        _ = self.events.send(event);
    }
}

/// Returns a text such as `n1, n3`.
fn list(nodes: impl IntoIterator<Item = NodeId>) -> String {
    nodes.into_iter().map(|id| id.to_string()).collect::<Vec<_>>().join(", ")
}

const MAKE_ROOM: &str = "free some space, or truncate a large table, and restart if it stays full";

const NO_ANSWER: Miss = Miss::TimedOut { answered: 0 };
const ABSENT: Outcome<()> = Err(Miss::Absent);

/// The pause of background tasks that look at local state.
const TICK: Duration = Duration::from_millis(50);

/// The pause of background tasks that ask other nodes.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
