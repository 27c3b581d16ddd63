//! Translates the calls of clients, whose types are private, for a sharded node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use quorate_consensus::Index;
use quorate_core::{NodeId, RequestError};

use super::{Resources, Ticket};
use crate::engine::admin::backup::{Backup, BackupError, sharded_backup};
use crate::engine::admin::meter::{Kind, Outcome, Stopwatch, Timed};
use crate::engine::config::NodeConfig;
use crate::engine::node::dispatcher::Progress;
use crate::engine::protocol::batch::{Batch, BatchAnswers};
use crate::engine::protocol::calls::{Answer, Call, Operation};
use crate::engine::protocol::entry::Member;
use crate::engine::server::service::{Authorizer, Backend, ClientService, value_of};
use crate::server::{PartChange, Removal, Role};
use crate::{ClientError, Health, ReadError, Status, StopError};

/// The work of a sharded node. Commands, queries and answers have its own formats.
pub trait Ranges: Clone + Send + Sync + 'static {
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

    /// Refuses the removal of `node` if that is bound to fail. Changes nothing.
    fn check_removal(&self, node: NodeId) -> BoxFuture<'_, Result<(), ClientError>>;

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

    /// Begins a backup, and returns its content.
    fn backup(&self) -> BoxFuture<'_, Result<BackupContent, ClientError>>;

    /// Handles the report that a configured peer is a member of a cluster.
    fn note_cluster(&self);

    /// Handles the report that the host lets the node connect with its peers.
    fn handle_release(&self);

    /// Begins an orderly stop.
    fn begin_stop(&self);

    /// Ends the driver with `error`.
    fn fail(&self, error: StopError);
}

pub type BackupContent = BoxStream<'static, Result<Bytes, ClientError>>;

type Ended = Option<Result<Bytes, ClientError>>;

/// The backend of a sharded node.
#[derive(Debug)]
pub struct Sharded<R> {
    pub ranges: R,
    pub resources: Arc<Resources>,
}

impl<R: Ranges> Sharded<R> {
    pub async fn status(&self) -> Result<Status, ReadError> {
        let mut status = self.ranges.status().await.ok_or(ReadError::Stopped)?;
        self.resources.measure(&mut status);
        Ok(status)
    }

    pub async fn health(&self) -> Health {
        ClientService(self).health().await
    }

    #[cfg(feature = "metrics")]
    pub async fn metrics(&self) -> Result<String, ReadError> {
        Ok(crate::engine::node::metrics::text_of(&ClientService(self).registry().await?))
    }

    /// Counts and times a write for the metrics.
    pub async fn observe_write<T>(
        &self,
        write: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let stopwatch = Stopwatch::start();
        let result = self.count(Kind::Write, write.await);
        self.resources.progress.meter.time(Timed::Write, stopwatch);
        result
    }

    pub fn count_read<T>(&self, result: Result<T, ClientError>) -> Result<T, ClientError> {
        self.count(Kind::Read, result)
    }

    pub async fn change(&self, node: NodeId, address: Option<String>) -> Result<(), ClientError> {
        let part = self.resources.config.part();
        let change = match address.clone() {
            None => PartChange::Remove { node, removal: Removal::Safe },
            Some(address) if part.check_address(&address).is_ok() => {
                PartChange::Add { node, address, role: Role::Voter }
            }
            // The ranges explain a malformed address.
            Some(_) => return self.count(Kind::Change, self.ranges.change(node, address).await),
        };

        let convert = |error| match error {
            RequestError::Unknown { .. } => ClientError::Unknown,
            other => ClientError::Refused { reason: other.to_string() },
        };
        let changing = part.record_change(change, self.ranges.change(node, address), convert);
        self.count(Kind::Change, changing.await)
    }

    pub async fn backup(&self) -> Result<Backup, BackupError> {
        let content = self.ranges.backup().await?;
        let identity = self.resources.identity().ok_or(ClientError::NoLeader)?;
        sharded_backup(&self.resources.config, identity, content).await
    }

    fn count<T>(&self, kind: Kind, result: Result<T, ClientError>) -> Result<T, ClientError> {
        self.resources.progress.meter.count(kind, Outcome::of(&result), 1);
        result
    }

    async fn write(&self, batch: Batch, client: SocketAddr) -> Result<Answer, ClientError> {
        let stopwatch = Stopwatch::start();
        let Batch { client: sender, oldest, writes } = batch;
        let writes = writes.into_iter().map(|write| {
            (Ticket { sender, number: write.number, oldest, stamp: write.stamp.0 }, write.command)
        });
        let (stamp, results) = self.ranges.write(writes.collect()).await?;
        let mut answers = BatchAnswers::new(Index(stamp), results.len());
        for result in results {
            match result {
                Some(result) => answers.push(self.count(Kind::Write, result).ok()),
                None => answers.push_open(),
            }
        }
        answers.fit_into(&self.resources.backlogs.of(client));
        self.resources.progress.meter.time(Timed::Write, stopwatch);
        Ok(answers.into())
    }
}

impl<R: Ranges> Backend for Sharded<R> {
    fn config(&self) -> &NodeConfig {
        &self.resources.config
    }

    fn authorizer(&self) -> &Authorizer {
        &self.resources.authorizer
    }

    fn progress(&self) -> &Progress {
        &self.resources.progress
    }

    fn admit(&self, batch: &Batch) -> Result<(), ClientError> {
        batch.writes.iter().try_for_each(|write| self.ranges.admit(&write.command))
    }

    async fn perform(&self, call: Call, client: SocketAddr) -> Result<Answer, ClientError> {
        let lacks = |feature| {
            Err(ClientError::Refused { reason: format!("a sharded cluster has no {feature}") })
        };
        match call.operation {
            Operation::Ping => Ok(Answer::Done),
            Operation::Stamp => {
                // A client must learn the identity with its stamp.
                self.resources.identity().ok_or(ClientError::NoLeader)?;
                let (stamp, bytes) = self.ranges.stamp().await?;
                Ok(Answer::Stamp { index: Index(stamp), max_command_bytes: bytes as u64 })
            }
            Operation::Write { batch, .. } => self.write(batch, client).await,
            Operation::Query { name, query, .. } => {
                let backlog = self.resources.backlogs.of(client);
                let _permit = backlog.forwarded.0.acquire().await;
                let value = self.count_read(self.ranges.read(name, query, call.patience).await)?;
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
            Operation::BeginBackup => self.resources.backups.begin_sharded(self.backup()).await,
            Operation::BackupPiece { backup, piece } => {
                self.resources.backups.piece(backup, piece).await
            }
        }
    }

    fn apply_change(&self, member: Member, _: bool) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(self.ranges.change(member.node, member.is_added.then_some(member.address)))
    }

    fn check_removal(&self, node: NodeId) -> BoxFuture<'_, Result<(), ClientError>> {
        self.ranges.check_removal(node)
    }

    async fn status(&self) -> Result<Status, ReadError> {
        self.status().await
    }

    async fn is_running(&self) -> bool {
        self.ranges.readiness().await.is_some()
    }

    async fn check_readiness(&self) -> Result<(), String> {
        self.ranges.readiness().await.unwrap_or(Err("the node has stopped")).map_err(str::to_owned)
    }

    #[cfg(feature = "metrics")]
    fn open_requests(&self) -> usize {
        self.ranges.open_requests()
    }

    fn handle_release(&self) {
        self.ranges.handle_release();
    }

    fn begin_backup(&self) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(self.backup())
    }

    fn begin_stop(&self) {
        self.ranges.begin_stop();
    }

    fn fail(&self, error: StopError) {
        self.ranges.fail(error);
    }
}
