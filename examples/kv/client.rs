//! The client of the cluster, for keys and members.

use std::time::Duration;

use bytes::Bytes;
use quorate::quorate_core::Certainty as _;
use quorate::{ClientConfig, ConfigError, NodeId};
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use super::state::{Command, Get, Operation, Outcome, Pairs};

/// A client of the cluster. Its clones share their connections, and their changes share entries.
#[derive(Clone)]
pub(super) struct Client {
    cluster: quorate::Client<Pairs>,
    patience: Duration,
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
    /// Returns a client that repeats a request for up to `patience`.
    pub(super) fn new(
        addresses: impl IntoIterator<Item = impl ToString>,
        patience: Duration,
    ) -> Result<Self, ConfigError> {
        let mut config = ClientConfig::new(addresses);
        config.timeout = patience.clamp(PATIENCE_MIN, PATIENCE_MAX);
        Ok(Self { patience: config.timeout, cluster: quorate::Client::new(config)? })
    }

    /// Makes a change, which is applied at most once.
    pub(super) async fn change(&self, operation: Operation) -> Result<Outcome, ClientError> {
        Ok(self.cluster.write(Command::Change(operation)).await?)
    }

    /// Reads a key. The read is linearizable.
    pub(super) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, ClientError> {
        Ok(self.cluster.read(Get(key)).await?)
    }

    /// Adds `node`, which has this `address` for other nodes.
    pub(super) async fn add(&self, node: NodeId, address: String) -> Result<(), ClientError> {
        self.change_members(async || self.cluster.add(node, &address).await).await
    }

    /// Removes `node`. It is no error if the node is no member.
    pub(super) async fn remove(&self, node: NodeId, is_forced: bool) -> Result<(), ClientError> {
        let remove = async || {
            let removed = if is_forced {
                self.cluster.force_remove(node).await
            } else {
                self.cluster.remove(node).await
            };
            match removed {
                Err(quorate::ClientError::NoMember { .. }) => Ok(()),
                removed => removed,
            }
        };
        self.change_members(remove).await
    }

    /// Repeats `change` while its result is unknown. Such a change has no timeout of its own.
    async fn change_members(
        &self,
        change: impl AsyncFn() -> Result<(), quorate::ClientError>,
    ) -> Result<(), ClientError> {
        // A refusal of the last attempt must arrive before this deadline.
        let deadline = Instant::now() + self.patience + LAST_ANSWER_WITHIN;
        let mut may_be_done = false;
        while let Ok(result) = timeout_at(deadline, change()).await {
            match result {
                Err(quorate::ClientError::Unknown) => may_be_done = true,
                Err(error) if may_be_done => return Err(ClientError::Unknown(error.to_string())),
                result => return Ok(result?),
            }
        }
        let problems = self.cluster.status().await.map(|status| status.peer_problems);
        let problems: Vec<String> = problems.iter().flatten().map(ToString::to_string).collect();
        let why = if problems.is_empty() {
            "is the new node running?".into()
        } else {
            problems.join("; ")
        };
        Err(ClientError::Unknown(format!("the members are not changed yet: {why}")))
    }
}

impl From<quorate::ClientError> for ClientError {
    fn from(error: quorate::ClientError) -> Self {
        match error {
            quorate::ClientError::NoMajority { .. } => {
                Self::Refused(format!("{error} with --force"))
            }
            _ if error.is_definite() => Self::Refused(error.to_string()),
            _ => Self::Unknown(error.to_string()),
        }
    }
}

/// With `--patience 0`, one attempt still needs time.
const PATIENCE_MIN: Duration = Duration::from_secs(1);

/// A longer time stands for none, and would overflow the clock.
const PATIENCE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

const LAST_ANSWER_WITHIN: Duration = Duration::from_secs(1);
