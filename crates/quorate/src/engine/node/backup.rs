//! Makes a backup from a clone of the state.

use std::time::{Duration, UNIX_EPOCH};

use futures::channel::oneshot;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt as _};
use quorate_consensus::raft::ReadPolicy;

use super::{AnyNode, Node};
use crate::ClusterId;
use crate::codec::Form;
use crate::engine::admin::backup::{Backup, BackupError, BackupInfo, Pieces};
use crate::engine::error::ReadError;
use crate::engine::protocol::header::Label;
use crate::engine::state::machine::Machine;
use crate::engine::state::replicated::Encoding;
use crate::engine::state::work::Work;

impl<S: Machine> Node<S> {
    /// Makes a backup that contains every write that was acknowledged before this call. Any node
    /// can make one, and writes continue meanwhile. A state in memory needs as much memory as for a
    /// snapshot. A state on disk is read once before this call returns, and then chunk by chunk.
    ///
    /// # Errors
    ///
    /// [`BackupError`] if there is no leader, or if the state does not round-trip.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{BackupError, Node, StateMachine};
    ///
    /// async fn back_up<S: StateMachine>(node: &Node<S>) -> Result<(), BackupError> {
    ///     let info = node.backup().await?.save("nightly.backup").await?;
    ///     println!("the backup ends with the entry {}", info.last);
    ///     Ok(())
    /// }
    /// ```
    pub async fn backup(&self) -> Result<Backup, BackupError> {
        self.any().backup().await
    }
}

impl AnyNode {
    pub(super) fn backup(&self) -> BoxFuture<'_, Result<Backup, BackupError>> {
        Box::pin(async {
            let pieces = self.encode_backup(Duration::MAX).await?;
            let runtime = self.config.runtime().clone();
            let pieces = stream::try_unfold(0, move |number| {
                let piece = pieces.clone().fetch(number, runtime.clone());
                async move { Ok(piece.await?.map(|piece| (piece, number + 1))) }
            });
            Backup::from_pieces(pieces.boxed()).await
        })
    }

    /// Encodes the state in the first form that round-trips.
    pub(crate) async fn encode_backup(&self, patience: Duration) -> Result<Pieces, BackupError> {
        // A node has its identity only once it has found its cluster.
        self.view(ReadPolicy::Lease, patience, |_| ()).await?;
        let identity = self.progress().identity.get().cloned().ok_or(ReadError::NoLeader)?;

        let mut form = Form::default();
        loop {
            let (caller, encoded) = oneshot::channel();
            let label = Label::of(identity.clone());
            let encoding = Encoding { label, form };
            let last = self.view(ReadPolicy::Lease, patience, move |view| {
                let encode = view.keeper.backup(view.current, encoding);
                view.work.push(Work::Backup { encode, caller });
                view.current.applied
            });
            let last = last.await?;
            let time = UNIX_EPOCH + self.config.runtime().time_since_1970();
            match encoded.await.map_err(|_| ReadError::Stopped)? {
                Ok(snapshot) => {
                    let bytes = snapshot.file_bytes();
                    let info = BackupInfo { identity: ClusterId(identity.id), last, time, bytes };
                    return Ok(Pieces::new(&info, snapshot));
                }
                Err(reason) => {
                    form = form.next().ok_or(BackupError::Unreadable { reason })?;
                }
            }
        }
    }
}
