//! A client of the cluster.
//!
//! Every node accepts every request. The client repeats a request without an answer at another node
//! under the same number, so that a change is applied once. If there is still no answer when its
//! patience ends, the result is unknown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate::quorate_core::{Certainty as _, SplitMix64};
use quorate_transport::Tokio;
use quorate_transport::rpc::{self, Cause, RequestError};
use thiserror::Error;
use tokio::time::{Instant, sleep};

use super::server::{Status, rpc_config};
use super::state::Operation;
use super::wire::{Request, Response};

/// A client of the cluster. It sends one request at a time.
pub(super) struct Client {
    nodes: Arc<[Link]>,
    /// The index of the node for the next request.
    current: usize,
    id: u64,
    number: u64,
    patience: Duration,
    random: SplitMix64,
}

/// The connection to one node. All clients of a process share it.
pub(super) struct Link {
    pub(super) address: String,
    rpc: rpc::Client,
    /// Whether the last status named this node as the leader, and no request has failed since.
    is_leader: AtomicBool,
}

/// The reason why a request has no answer.
#[derive(Debug, Error)]
pub(super) enum ClientError {
    /// The request had no effect.
    #[error("not done: {0}")]
    Refused(String),
    /// The change may have been applied, or may still be.
    #[error("the result is unknown: {0}")]
    Unknown(String),
}

impl Client {
    /// Returns a client for `nodes`, which are at least one. It repeats a request for up to
    /// `patience`.
    pub(super) fn new(nodes: &Arc<[Link]>, patience: Duration) -> Self {
        // A random id: the standard library takes the keys of its hashers from the system.
        let id = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
        let mut random = SplitMix64::new(id);
        let current = usize::try_from(random.below(nodes.len() as u64)).unwrap_or(0);
        Self { nodes: Arc::clone(nodes), current, id, number: 0, patience, random }
    }

    /// Makes a change, which is applied at most once. `Response::Differs` is not an error.
    pub(super) async fn change(&mut self, operation: Operation) -> Result<Response, ClientError> {
        self.number += 1;
        let leader = self.nodes.iter().position(|it| it.is_leader.load(Ordering::Relaxed));
        self.current = leader.unwrap_or(self.current);
        self.send(Request::Change { client: self.id, number: self.number, operation }).await
    }

    /// Reads a key. The read is linearizable.
    pub(super) async fn get(&mut self, key: Bytes) -> Result<Option<Bytes>, ClientError> {
        match self.send(Request::Get { key }).await? {
            Response::Value(value) => Ok(value),
            other => Err(ClientError::Refused(format!("a node answered {other:?}"))),
        }
    }

    /// Repeats a request until a node gives a final answer. Once a node may have accepted a change,
    /// a later rejection by another node is reported as `Unknown`.
    pub(super) async fn send(&mut self, request: Request) -> Result<Response, ClientError> {
        let is_change = !matches!(request, Request::Get { .. } | Request::Status);
        let body = request.encode();
        let until = Instant::now() + self.patience;
        let mut may_be_done = false;
        let mut why = None;
        while let Some(left) = until.checked_duration_since(Instant::now()) {
            // The client waits for the last answer a little longer, because without it the result
            // of a change is unknown.
            let within = ANSWER_WITHIN.min(left + LAST_ANSWER_WITHIN);
            let node = &self.nodes[self.current];
            match node.rpc.call(body.clone(), within).await.map(Response::from) {
                Ok(Response::Refused(reason)) => {
                    why = Some(reason);
                    break;
                }
                Ok(Response::Busy(reason)) => why = Some(reason),
                Ok(Response::Unknown(reason)) => (may_be_done, why) = (true, Some(reason)),
                Ok(response) => return Ok(response),
                Err(RequestError::NotSent(Cause::TooLarge { bytes, max })) => {
                    why = Some(format!("the request has {bytes} bytes, the limit is {max}"));
                    break;
                }
                Err(error) if error.is_definite() => {}
                Err(_) => (may_be_done, why) = (true, Some("a node did not answer".into())),
            }
            node.is_leader.store(false, Ordering::Relaxed);
            self.current = (self.current + 1) % self.nodes.len();
            sleep(Duration::from_micros(5_000 + self.random.below(20_000))).await;
        }
        let error =
            if may_be_done && is_change { ClientError::Unknown } else { ClientError::Refused };
        Err(error(why.unwrap_or_else(|| "no node could be reached".into())))
    }
}

impl Link {
    /// Returns a link to each of the addresses.
    pub(super) fn all(addresses: impl IntoIterator<Item = impl ToString>) -> Arc<[Self]> {
        let link = |address: String| {
            let rpc = rpc::Client::with_config(Tokio, &address, rpc_config());
            Self { address, rpc, is_leader: AtomicBool::new(false) }
        };
        addresses.into_iter().map(|address| link(address.to_string())).collect()
    }

    /// Returns the status of the node, or `None` if it does not answer.
    pub(super) async fn status(&self) -> Option<Status> {
        match self.rpc.call(Request::Status.encode(), STATUS_WITHIN).await.ok()?.into() {
            Response::Status(json) => serde_json::from_str(&json).ok(),
            _ => None,
        }
    }
}

/// Directs the changes of all clients to the leader, and never returns. Followers forward changes
/// in small batches, which need twice as many syncs.
pub(super) async fn follow_leader(nodes: Arc<[Link]>) {
    let watches = nodes.iter().map(async |node| {
        loop {
            let is_leader = node.status().await.is_some_and(|it| it.role == "leader");
            node.is_leader.store(is_leader, Ordering::Relaxed);
            sleep(STATUS_INTERVAL).await;
        }
    });
    futures::future::join_all(watches).await;
}

/// The timeout for an answer of one node.
const ANSWER_WITHIN: Duration = Duration::from_secs(6);
/// The time that the client waits for the last answer after its patience has ended.
const LAST_ANSWER_WITHIN: Duration = Duration::from_secs(1);
const STATUS_WITHIN: Duration = Duration::from_secs(2);
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
