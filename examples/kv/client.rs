//! A client of the cluster.
//!
//! Every node accepts every request. The client repeats a request without an answer at another node
//! under the same number, so that a change is applied once. If there is still no answer when its
//! patience ends, the result is unknown.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate::quorate_core::{SplitMix64, Wire as _};
use thiserror::Error;
use tokio::time::{Instant, sleep};

use super::link::{Failure, Link};
use super::server::{FRAME_BYTES_MAX, Status};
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
    /// Returns a client for the nodes. It repeats a request for up to `patience`.
    pub(super) fn new(nodes: &Arc<[Link]>, patience: Duration) -> Self {
        // A random id: the standard library takes the keys of its hashers from the system.
        let id = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
        let mut random = SplitMix64::new(id);
        let current = usize::try_from(random.below(nodes.len().max(1) as u64)).unwrap_or(0);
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
        let mut body = BytesMut::new();
        request.encode(&mut body);
        let body = body.freeze();
        let (bytes, max) = (body.len(), FRAME_BYTES_MAX as usize / 2 + 4096);
        if max < bytes {
            let why = format!("the request has {bytes} bytes, the limit is {max}");
            return Err(ClientError::Refused(why));
        }
        let until = Instant::now() + self.patience;
        let mut may_be_done = false;
        let mut why = String::from("no node could be reached");
        while Instant::now() < until {
            // The client waits for the last answer a little longer, because without it the result
            // of a change is unknown.
            let answer_until = (Instant::now() + ANSWER_WITHIN).min(until + LAST_ANSWER_WITHIN);
            let node = self.nodes.get(self.current);
            let answer = match node {
                Some(node) => node.send(body.clone(), answer_until).await,
                None => Err(Failure::NotSent),
            };
            match answer {
                Ok(Response::Refused(reason)) if may_be_done && is_change => {
                    return Err(ClientError::Unknown(reason));
                }
                Ok(Response::Refused(reason)) => return Err(ClientError::Refused(reason)),
                Ok(Response::Busy(reason)) => why = reason,
                Ok(Response::Unknown(reason)) => (may_be_done, why) = (true, reason),
                Ok(response) => return Ok(response),
                Err(Failure::NotSent) => {}
                Err(Failure::NoAnswer) => {
                    (may_be_done, why) = (true, "a node did not answer".into());
                }
            }
            if let Some(node) = node {
                node.is_leader.store(false, Ordering::Relaxed);
            }
            self.current = (self.current + 1) % self.nodes.len().max(1);
            sleep(Duration::from_micros(5_000 + self.random.below(20_000))).await;
        }
        Err(if may_be_done && is_change {
            ClientError::Unknown(why)
        } else {
            ClientError::Refused(why)
        })
    }
}

/// Directs the changes of all clients to the leader, and never returns. Followers forward changes
/// in small batches, which need twice as many syncs.
pub(super) async fn follow_leader(nodes: Arc<[Link]>) {
    let watches = nodes.iter().map(async |node| {
        loop {
            let is_leader = status(node).await.is_some_and(|it| it.role == "leader");
            node.is_leader.store(is_leader, Ordering::Relaxed);
            sleep(STATUS_INTERVAL).await;
        }
    });
    futures::future::join_all(watches).await;
}

/// Returns the status of a node, or `None` if it does not answer.
pub(super) async fn status(node: &Link) -> Option<Status> {
    let mut body = BytesMut::new();
    Request::Status.encode(&mut body);
    match node.send(body.freeze(), Instant::now() + STATUS_WITHIN).await {
        Ok(Response::Status(json)) => serde_json::from_str(&json).ok(),
        _ => None,
    }
}

/// The timeout for an answer of one node.
const ANSWER_WITHIN: Duration = Duration::from_secs(6);
/// The time that the client waits for the last answer after its patience has ended.
const LAST_ANSWER_WITHIN: Duration = Duration::from_secs(1);
const STATUS_WITHIN: Duration = Duration::from_secs(2);
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
