//! The requests of operators. They work for every application, because they decode no command.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, StreamExt as _};
use quorate_core::NodeId;

use super::links::{Answered, Kind, Limits, Links};
use super::{Client, ClientError, decode_answer, unexpected_answer};
use crate::engine::admin::backup::{Backup, BackupError};
use crate::engine::admin::health::Health;
use crate::engine::admin::status::Status;
use crate::engine::protocol::calls::{Answer, Operation};
use crate::engine::protocol::entry::Member;

/// These methods need no type of the state: a tool for any application uses `Client<()>`.
impl<S> Client<S> {
    /// Returns the status of one of the nodes. For a certain node, make a client with only its
    /// address.
    ///
    /// # Errors
    ///
    /// [`ClientError`] once each address has failed.
    pub async fn status(&self) -> Result<Status, ClientError> {
        decode_status(&self.probe(Operation::Status).await?)
    }

    /// Returns the [health](crate::Node::health) of one of the nodes.
    ///
    /// # Errors
    ///
    /// [`ClientError`] once each address has failed.
    pub async fn health(&self) -> Result<Health, ClientError> {
        decode_health(&self.probe(Operation::Health).await?)
    }

    /// Like [`Node::add`](crate::Node::add). `address` is the one for peers.
    ///
    /// # Errors
    ///
    /// [`ClientError::Refused`] if another request takes the change back before the node votes.
    /// After [`Unknown`](ClientError::Unknown), call this again.
    pub async fn add(&self, node: NodeId, address: impl ToString) -> Result<(), ClientError> {
        self.change(Member::new(node, true, address.to_string()), false).await
    }

    /// Like [`Node::add_reader`](crate::Node::add_reader).
    ///
    /// # Errors
    ///
    /// [`ClientError`]. After [`Unknown`](ClientError::Unknown), call this again.
    pub async fn add_reader(
        &self,
        node: NodeId,
        address: impl ToString,
    ) -> Result<(), ClientError> {
        self.change(Member::reader(node, address.to_string()), false).await
    }

    /// Like [`Node::remove`](crate::Node::remove).
    ///
    /// # Errors
    ///
    /// [`ClientError::NoMajority`] if the voters that remain and answer would be no majority. After
    /// [`Unknown`](ClientError::Unknown), call this again: it then returns
    /// [`ClientError::NoMember`] if the node is removed already.
    pub async fn remove(&self, node: NodeId) -> Result<(), ClientError> {
        self.change(Member::new(node, false, String::new()), false).await
    }

    /// Like [`Node::force_remove`](crate::Node::force_remove).
    ///
    /// # Errors
    ///
    /// As for [`remove`](Self::remove), except [`ClientError::NoMajority`].
    pub async fn force_remove(&self, node: NodeId) -> Result<(), ClientError> {
        self.change(Member::new(node, false, String::new()), true).await
    }

    /// Like [`Node::transfer`](crate::Node::transfer).
    ///
    /// # Errors
    ///
    /// [`ClientError::Refused`] if the leadership has not moved, with the reason. After
    /// [`Unknown`](ClientError::Unknown), the [`status`](Self::status) names the leader.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<(), ClientError> {
        self.request(&Operation::Transfer { to }, Kind::Change).await.map(drop)
    }

    /// Like [`Node::backup`](crate::Node::backup). The chunks cross the network as they are taken.
    ///
    /// # Errors
    ///
    /// [`BackupError::Client`] if no node can make a backup.
    pub async fn backup(&self) -> Result<Backup, BackupError> {
        let Answered { target, answer } =
            self.request(&Operation::BeginBackup, Kind::LongRead).await?;
        let Answer::Backup { backup } = answer else { return Err(unexpected_answer().into()) };
        let links = Arc::clone(&self.links);
        let pieces = stream::try_unfold(0, move |piece| {
            let links = Arc::clone(&links);
            async move {
                let operation = Operation::BackupPiece { backup, piece };
                match fetch(&links, target, operation).await.map_err(BackupError::Interrupted)? {
                    Answer::Value { value, .. } => Ok(Some((value, piece + 1))),
                    Answer::Done => Ok(None),
                    _ => Err(unexpected_answer().into()),
                }
            }
        });
        let mut begun = Backup::from_pieces(pieces.boxed()).await?;
        begun.release = Some(Box::pin(release(Arc::clone(&self.links), target, backup)));
        Ok(begun)
    }

    async fn change(&self, member: Member, is_forced: bool) -> Result<(), ClientError> {
        self.request(&Operation::Change { member, is_forced }, Kind::Change).await.map(drop)
    }

    async fn probe(&self, operation: Operation) -> Result<Bytes, ClientError> {
        match self.request(&operation, Kind::Probe).await?.answer {
            Answer::Value { value, .. } => Ok(value),
            _ => Err(unexpected_answer()),
        }
    }
}

/// Not generic, so that the large decoder is compiled only in this crate.
fn decode_status(bytes: &[u8]) -> Result<Status, ClientError> {
    decode_answer(bytes)
}

fn decode_health(bytes: &[u8]) -> Result<Health, ClientError> {
    decode_answer(bytes)
}

/// Calls the node that has the backup, and repeats the call if the connection is interrupted.
async fn fetch(
    links: &Arc<Links>,
    target: usize,
    operation: Operation,
) -> Result<Answer, ClientError> {
    let limits =
        Limits { patience: links.timeout, within: None, extended_until: None, trace: None };
    let mut last_chance = None;
    loop {
        let error = match links.attempt(target, operation.clone(), limits.clone()).await {
            Err(ClientError::Unknown) => links.unreachable(target, "the connection has ended"),
            Err(error) if error.is_transient() => error,
            result => return result,
        };
        let now = super::links::now();
        if now >= *last_chance.get_or_insert_with(|| links.last_chance(now)) {
            return Err(error);
        }
        links.pause().await;
    }
}

/// Frees a backup by asking for a chunk after its last one.
async fn release(links: Arc<Links>, target: usize, backup: u64) {
    let limits = links.limits(links.first_limit(), super::links::now(), None);
    // After a failure, the backup expires at its node.
    _ = links.attempt(target, Operation::BackupPiece { backup, piece: u64::MAX }, limits).await;
}
