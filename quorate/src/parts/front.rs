//! Answers the clients and the operators of a sharded node, in the protocol of `Node`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::Index;
use quorate_core::NodeId;
use quorate_transport::rpc;
use tokio::time::timeout;

use super::{Surroundings, Ticket};
use crate::batch::{Batch, BatchAnswers};
use crate::calls::{Answer, Call, Operation, Reply};
use crate::health::LIVE_WITHIN;
use crate::meter::{Kind, Outcome, Stopwatch, Timed};
use crate::service::{Served, response, value_of};
use crate::{ClientError, Health, ReadError, Status};

/// The work of a sharded node. Commands, queries and answers have its own formats.
pub trait Backend: Clone + Send + Sync + 'static {
    /// Checks a command of a client.
    fn admit(&self, command: &Bytes) -> Result<(), ClientError>;

    /// Returns a stamp for new writes, and the size of the longest command.
    fn stamp(&self) -> impl Future<Output = Result<(u64, usize), ClientError>> + Send;

    /// Returns a new stamp, and the results of the writes that have ended.
    fn write(
        &self,
        writes: Vec<(Ticket, Bytes)>,
    ) -> impl Future<Output = Result<(u64, Vec<Ended>), ClientError>> + Send;

    fn read(
        &self,
        name: String,
        query: Bytes,
        patience: Duration,
    ) -> impl Future<Output = Result<Bytes, ClientError>> + Send;

    /// Adds `node`, or removes it if there is no address.
    fn change(
        &self,
        node: NodeId,
        address: Option<String>,
    ) -> impl Future<Output = Result<(), ClientError>> + Send;

    fn status(&self) -> impl Future<Output = Option<Status>> + Send;

    /// Returns why the node is not ready, or `None` if it has stopped.
    fn readiness(&self) -> impl Future<Output = Option<Result<(), &'static str>>> + Send;

    fn open_requests(&self) -> usize;

    /// Handles the report that a configured peer is a member of a cluster.
    fn note_cluster(&self);
}

type Ended = Option<Result<Bytes, ClientError>>;

#[derive(Clone, Debug)]
pub struct Front<B> {
    pub backend: B,
    pub(super) surroundings: Arc<Surroundings>,
}

impl<B: Backend> Front<B> {
    pub async fn status(&self) -> Result<Status, ReadError> {
        let mut status = self.backend.status().await.ok_or(ReadError::Stopped)?;
        self.surroundings.measure(&mut status);
        Ok(status)
    }

    pub async fn health(&self) -> Health {
        let (is_live, reason) = match self.readiness().await {
            Ok(readiness) => (true, readiness.err()),
            Err(reason) => (false, Some(reason)),
        };
        let progress = &self.surroundings.progress;
        let impairment = progress.impairment().filter(|_| is_live);
        let reason = impairment.or_else(|| reason.map(str::to_owned));
        let is_ready = reason.is_none();

        // A driver that hangs returns no status.
        let status = if is_ready { timeout(LIVE_WITHIN, self.status()).await.ok() } else { None };
        let problem = status.and_then(Result::ok).as_ref().and_then(crate::node::problem_in);
        let reason = reason.or(problem).or_else(|| progress.directory_problem());
        Health { is_live, is_ready, reason }
    }

    #[cfg(feature = "metrics")]
    pub async fn metrics(&self) -> Result<String, ReadError> {
        Ok(crate::node::metrics::text_of(&self.registry().await?))
    }

    /// Counts and times a write for the metrics.
    pub async fn observe_write<T>(
        &self,
        write: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let stopwatch = Stopwatch::start();
        let result = self.count(Kind::Write, write.await);
        self.surroundings.progress.meter.time(Timed::Write, stopwatch);
        result
    }

    pub fn count_read<T>(&self, result: Result<T, ClientError>) -> Result<T, ClientError> {
        self.count(Kind::Read, result)
    }

    pub async fn change(&self, node: NodeId, address: Option<String>) -> Result<(), ClientError> {
        self.count(Kind::Change, self.backend.change(node, address).await)
    }

    fn count<T>(&self, kind: Kind, result: Result<T, ClientError>) -> Result<T, ClientError> {
        self.surroundings.progress.meter.count(kind, Outcome::of(&result), 1);
        result
    }

    /// Fails if the node is not live.
    async fn readiness(&self) -> Result<Result<(), &'static str>, &'static str> {
        let answer = timeout(LIVE_WITHIN, self.backend.readiness()).await;
        answer.map_err(|_| "the driver of the node hangs")?.ok_or("the node has stopped")
    }

    #[cfg(feature = "metrics")]
    async fn registry(&self) -> Result<prometheus_client::registry::Registry, ReadError> {
        let status = self.status().await?;
        let meter = &self.surroundings.progress.meter;
        Ok(crate::node::metrics::registry_of(&status, self.backend.open_requests(), meter))
    }

    async fn perform(&self, call: Call, client: SocketAddr) -> Result<Answer, ClientError> {
        let lacks = |feature| {
            Err(ClientError::Refused { reason: format!("a sharded cluster has no {feature}") })
        };
        match call.operation {
            Operation::Ping => Ok(Answer::Done),
            Operation::Stamp => {
                // A client must learn the identity with its stamp.
                self.surroundings.identity().ok_or(ClientError::NoLeader)?;
                let (stamp, bytes) = self.backend.stamp().await?;
                Ok(Answer::Stamp { index: Index(stamp), max_command_bytes: bytes as u64 })
            }
            Operation::Write { batch, .. } => self.write(batch, client).await,
            Operation::Query { name, query, .. } => {
                let backlog = self.surroundings.backlogs.of(client);
                let _permit = backlog.forwarded.0.acquire().await;
                let value = self.count_read(self.backend.read(name, query, call.patience).await)?;
                Ok(Answer::Value { index: Index::ZERO, value })
            }
            Operation::Status => value_of(Index::ZERO, &self.status().await?),
            Operation::Health => value_of(Index::ZERO, &self.health().await),
            Operation::Change { member, .. } if member.is_reader => lacks("read replicas"),
            Operation::Change { member, .. } => {
                self.change(member.node, member.is_added.then_some(member.address)).await?;
                Ok(Answer::Done)
            }
            Operation::Transfer { .. } => lacks("single leader"),
            Operation::BeginBackup | Operation::BackupPiece { .. } => lacks("backups"),
        }
    }

    async fn write(&self, batch: Batch, client: SocketAddr) -> Result<Answer, ClientError> {
        let stopwatch = Stopwatch::start();
        let Batch { client: sender, oldest, writes } = batch;
        let writes = writes.into_iter().map(|write| {
            (Ticket { sender, number: write.number, oldest, stamp: write.stamp.0 }, write.command)
        });
        let (stamp, results) = self.backend.write(writes.collect()).await?;
        let mut answers = BatchAnswers::new(Index(stamp), results.len());
        for result in results {
            match result {
                Some(result) => answers.push(self.count(Kind::Write, result).ok()),
                None => answers.push_open(),
            }
        }
        answers.fit_into(&self.surroundings.backlogs.of(client));
        self.surroundings.progress.meter.time(Timed::Write, stopwatch);
        Ok(answers.into())
    }
}

impl<B: Backend> Served for Front<B> {
    async fn answer(&self, request: rpc::Request) -> rpc::Response {
        let door = &self.surroundings.door;
        let admit = |batch: &Batch| {
            batch.writes.iter().try_for_each(|write| self.backend.admit(&write.command))
        };
        let result = match door.check(&request, self.surroundings.identity(), admit) {
            Ok(call) => {
                #[cfg(feature = "tracing")]
                let span = crate::events::call_span(door.node, &request, &call.operation);
                let performed = self.perform(call, request.from);
                #[cfg(feature = "tracing")]
                let performed = tracing::Instrument::instrument(performed, span);
                performed.await
            }
            Err(error) => Err(error),
        };
        // Without a leader to prefer, the clients spread over the nodes.
        let cluster = self.surroundings.identity().unwrap_or(0);
        response(&Reply { node: door.node, cluster, leader: None, result })
    }

    #[cfg(feature = "http")]
    async fn check_liveness(&self) -> Result<(), &'static str> {
        self.readiness().await.map(drop)
    }

    #[cfg(feature = "http")]
    async fn health(&self) -> Health {
        self.health().await
    }

    #[cfg(feature = "http")]
    async fn registry(&self) -> Result<prometheus_client::registry::Registry, ReadError> {
        self.registry().await
    }
}
