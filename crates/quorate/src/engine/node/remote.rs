//! The work of a node for its server, and for remote clients.

mod backups;
mod queries;
mod writes;

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use quorate_consensus::Index;
use quorate_consensus::raft::ReadPolicy;

use super::AnyNode;
use crate::engine::admin::health::read_timeout;
use crate::engine::admin::meter::Kind;
use crate::engine::config::NodeConfig;
use crate::engine::node::dispatcher::Progress;
use crate::engine::protocol::batch::Batch;
use crate::engine::protocol::calls::{Answer, Call, Operation};
use crate::engine::protocol::entry::Member;
use crate::engine::server::files::Files;
use crate::engine::server::service::{Authorizer, Backend, ClientService, value_of};
use crate::engine::state::backlog::Backlogs;
use crate::{ClientError, ReadError, Status, StopError};
pub(crate) use backups::Backups;
use queries::Queries;

pub(crate) use writes::admit;
pub use writes::admit_command;

/// The state of a node that only remote clients use.
pub(crate) struct Remote {
    authorizer: Authorizer,
    queries: Queries,
    backlogs: Backlogs,
    backups: Backups,
}

impl Remote {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        Self {
            authorizer: Authorizer::new(config),
            queries: Queries::new(config.max_requests),
            backlogs: Backlogs::default(),
            backups: Backups::new(config.runtime().clone()),
        }
    }

    pub(crate) fn measure(&self, status: &mut Status) {
        status.refused_calls = self.authorizer.refused_calls();
        status.warnings.extend(self.backups.warning());
    }
}

impl AnyNode {
    async fn change_remote(&self, member: Member, is_forced: bool) -> Result<(), ClientError> {
        let node = member.node;
        match &member {
            Member { is_reader: true, address, .. } => {
                self.add_reader(node, address.clone()).await?;
            }
            Member { is_added: true, address, .. } => {
                self.add_member(Member::new(node, true, address.clone())).await?;
            }
            _ => self.remove_member(node, is_forced).await?,
        }
        // A script that replaces a machine must not go on to remove the former one.
        if self.inspect(move |relay, _| relay.is_reverted(&member)).await == Some(true) {
            let reason = format!("another request has taken this change of {node} back");
            return Err(ClientError::Refused { reason });
        }
        Ok(())
    }
}

impl Backend for AnyNode {
    fn config(&self) -> &NodeConfig {
        &self.config
    }

    fn authorizer(&self) -> &Authorizer {
        &self.remote().authorizer
    }

    fn progress(&self) -> &Progress {
        self.progress()
    }

    fn admit(&self, batch: &Batch) -> Result<(), ClientError> {
        admit(self.machine(), batch, self.id(), self.max_command_bytes())
    }

    async fn perform(&self, call: Call, client: SocketAddr) -> Result<Answer, ClientError> {
        let Call { patience, operation, .. } = call;
        if matches!(operation, Operation::Change { .. } | Operation::Transfer { .. }) {
            // A change has no time limit. So a node without a leader must refuse it first, and one
            // that lags must learn the present members.
            self.view(ReadPolicy::Lease, patience, |_| ()).await?;
        }
        match operation {
            Operation::Ping => Ok(Answer::Done),
            Operation::Stamp => {
                let index = self
                    .view(ReadPolicy::Lease, patience, |view| view.current.applied.index)
                    .await?;
                // A client must learn the identity with its stamp.
                self.progress().identity.get().ok_or(ClientError::NoLeader)?;
                Ok(Answer::Stamp { index, max_command_bytes: self.max_command_bytes() as u64 })
            }
            Operation::Write { batch, new_stamp } => {
                let backlog = self.remote().backlogs.of(client);
                self.write_remote(batch, new_stamp, patience, backlog).await
            }
            Operation::Query { mode, name, query } => {
                let run = async {
                    let query = self.remote().queries.resolve(self.id(), name, &query)?;
                    self.run_query(query, mode, patience, self.remote().backlogs.of(client)).await
                };
                self.observe(Kind::Read, run).await
            }
            Operation::Status => value_of(Index::ZERO, &self.status().await?),
            Operation::Health => value_of(Index::ZERO, &ClientService(self).health().await),
            Operation::Change { member, is_forced } => {
                self.change_remote(member, is_forced).await?;
                Ok(Answer::Done)
            }
            Operation::Transfer { to } => {
                self.transfer(to).await?;
                Ok(Answer::Done)
            }
            Operation::BeginBackup => self.begin_remote_backup(patience).await,
            Operation::BackupPiece { backup, piece } => {
                self.remote().backups.piece(backup, piece).await
            }
        }
    }

    fn apply_change(
        &self,
        member: Member,
        is_forced: bool,
    ) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async move {
            // A change has no time limit, so a node without a leader must refuse it first.
            self.view(ReadPolicy::Lease, self.config.request_timeout, |_| ()).await?;
            Ok(self.apply_change(member, is_forced).await?)
        })
    }

    async fn status(&self) -> Result<Status, ReadError> {
        self.status().await
    }

    async fn is_running(&self) -> bool {
        self.inspect(|_, _| ()).await.is_some()
    }

    async fn check_readiness(&self) -> Result<(), String> {
        let timeout = read_timeout(self.config());
        match self.check_state(timeout).await {
            Ok(()) => Ok(()),
            Err(ReadError::NoLeader) if self.progress().leader().is_some() => {
                Err(format!("no leader has confirmed a read within {timeout:?}"))
            }
            Err(error) => Err(error.to_string()),
        }
    }

    #[cfg(feature = "metrics")]
    fn open_requests(&self) -> usize {
        self.open_requests()
    }

    #[cfg(feature = "metrics")]
    fn register_metrics(&self, registry: &mut prometheus_client::registry::Registry) {
        self.register_state_gauges(registry);
    }

    fn handle_release(&self) {
        _ = self.handle().with(|relay, _, now| relay.handle_release(now));
    }

    fn begin_backup(&self) -> BoxFuture<'_, Result<crate::Backup, crate::BackupError>> {
        Box::pin(self.begin_hosted_backup())
    }

    fn begin_stop(&self) {
        self.begin_stop();
    }

    fn fail(&self, error: StopError) {
        _ = self.handle().with(|_, dispatcher, _| dispatcher.finish(Err(error)));
    }

    fn note_end(&self, files: &Files, reason: Option<&StopError>) {
        files.note_end(Index(self.progress().applied.load(Ordering::Relaxed)), reason);
    }
}
