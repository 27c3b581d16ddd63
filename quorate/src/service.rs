//! Answers the calls of remote clients.

mod backups;
mod door;
mod port;
mod queries;
mod served;
mod writes;

use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use quorate_consensus::Index;
use quorate_consensus::raft::ReadPolicy;
use quorate_core::Wire as _;
use quorate_transport::rpc;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::backlog::Backlogs;
use crate::calls::{ANSWER_BYTES_MAX, Answer, Call, Operation, REPLY_STATUS, Reply};
use crate::client::ClientError;
use crate::codec::{self, Prefixes};
use crate::config::Config;
use crate::entry::Member;
use crate::machine::Machine;
use crate::meter::Kind;
use crate::node::{AnyNode, Node};
use crate::status::Status;
use backups::Backups;
use queries::Queries;

pub(crate) use door::Door;
pub(crate) use port::ClientPort;
pub(crate) use served::Served;
pub(crate) use writes::admit;
pub use writes::admit_command;

/// The state of a node that only remote clients use.
pub(crate) struct Service {
    door: Door,
    queries: Queries,
    backlogs: Backlogs,
    backups: Backups,
}

impl Service {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            door: Door::new(config),
            queries: Queries::new(config.max_requests),
            backlogs: Backlogs::default(),
            backups: Backups::default(),
        }
    }

    pub(crate) fn measure(&self, status: &mut Status) {
        status.refused_calls = self.door.refused_calls();
        status.warnings.extend(self.backups.warning());
    }
}

impl<S: Machine> Node<S> {
    /// Answers one call of a [`Client`](crate::Client), for a program that runs an
    /// [`rpc::Server`] of its own. Other programs set
    /// [`Config::client_address`](crate::Config::client_address) instead.
    ///
    /// The first byte of these calls is at least 128, so the server can tell them from its own.
    /// It must allow bodies of 8 MiB, and run on tokio. Unless this node requires TLS, each caller
    /// has all rights.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, StateMachine};
    /// use quorate_transport::rpc::{Request, Response};
    ///
    /// async fn service<S: StateMachine>(node: Node<S>, request: Request) -> Response {
    ///     match request.body.first() {
    ///         Some(128..) => node.answer(request).await,
    ///         _ => "a reply in the protocol of this program".into(),
    ///     }
    /// }
    /// ```
    pub async fn answer(&self, request: rpc::Request) -> rpc::Response {
        self.any().answer(request).await
    }
}

impl AnyNode {
    /// The box keeps the code of the future in this crate.
    fn answer(&self, request: rpc::Request) -> BoxFuture<'_, rpc::Response> {
        Box::pin(self.check_and_perform(request))
    }

    async fn check_and_perform(&self, request: rpc::Request) -> rpc::Response {
        let identity = self.progress().identity.get().map(|identity| identity.id);
        let admit = |batch: &_| admit(self.machine(), batch, self.id(), self.max_command_bytes());
        let call = self.service().door.check(&request, identity, admit);
        // A piece of a backup may begin like a list of the codec.
        let has_values = !matches!(call, Ok(Call { operation: Operation::BackupPiece { .. }, .. }));
        let result = match call {
            Ok(call) => {
                #[cfg(feature = "tracing")]
                let span = crate::events::call_span(self.id(), &request, &call.operation);
                let performed = self.perform(call, request.from);
                #[cfg(feature = "tracing")]
                let performed = tracing::Instrument::instrument(performed, span);
                performed.await
            }
            Err(error) => Err(error),
        };
        let progress = self.progress();
        let cluster = progress.identity.get().map_or(0, |identity| identity.id);
        let mut reply = Reply { node: self.id(), cluster, leader: progress.leader(), result };
        let lists = if has_values { reply.take_lists() } else { Bytes::new() };
        response_with(&reply, &lists)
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
                let backlog = self.service().backlogs.of(client);
                self.write_remote(batch, new_stamp, patience, backlog).await
            }
            Operation::Query { mode, name, query } => {
                let run = async {
                    let query = self.service().queries.resolve(self.id(), name, &query)?;
                    self.run_query(query, mode, patience, self.service().backlogs.of(client)).await
                };
                self.observe(Kind::Read, run).await
            }
            Operation::Status => value_of(Index::ZERO, &self.status().await?),
            Operation::Health => value_of(Index::ZERO, &self.health().await),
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
                self.service().backups.piece(backup, piece).await
            }
        }
    }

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

pub(crate) fn response(reply: &Reply) -> rpc::Response {
    response_with(reply, &[])
}

fn response_with(reply: &Reply, lists: &[u8]) -> rpc::Response {
    let mut body = BytesMut::new();
    reply.encode(&mut body);
    body.extend_from_slice(lists);
    rpc::Response { status: REPLY_STATUS, body: body.freeze() }
}

/// Encodes the answer to a read of the state after the entry `index`.
pub(crate) fn value_of<T: Serialize + DeserializeOwned>(
    index: Index,
    answer: &T,
) -> Result<Answer, ClientError> {
    let value = codec::encode_command(answer, Prefixes::WithSomes).map_err(|error| {
        ClientError::Refused { reason: format!("the answer cannot be written: {error}") }
    })?;
    if value.len() > ANSWER_BYTES_MAX {
        return Err(ClientError::TooLarge { bytes: value.len(), max: ANSWER_BYTES_MAX });
    }
    Ok(Answer::Value { index, value })
}
