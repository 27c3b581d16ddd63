//! Makes a backup from a clone of the state.

use std::time::{Duration, UNIX_EPOCH};

use futures::channel::oneshot;
use futures::stream::{self, StreamExt as _};
use quorate_consensus::raft::ReadPolicy;

use super::Node;
use crate::backup::{Backup, BackupError, BackupInfo, Pieces};
use crate::codec::{Form, Prefixes};
use crate::error::ReadError;
use crate::header::Label;
use crate::machine::StateMachine;
use crate::replicated::Encoding;
use crate::start::time_since_1970;
use crate::work::Work;

impl<S: StateMachine> Node<S> {
    /// Makes a backup that contains every write that was acknowledged before this call. Any node
    /// can make one, and writes continue meanwhile. It needs as much memory as a snapshot.
    ///
    /// # Errors
    ///
    /// [`BackupError`] if there is no leader, or if the state does not read back.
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
        let pieces = self.encode_backup(Duration::MAX).await?;
        let pieces = (0..).map_while(move |number| pieces.piece(number)).map(Ok);
        Backup::from_pieces(stream::iter(pieces).boxed()).await
    }

    /// Encodes the state in the first form that reads back.
    pub(crate) async fn encode_backup(&self, patience: Duration) -> Result<Pieces, BackupError> {
        // A node has its identity only once it has found its cluster.
        self.view(ReadPolicy::Lease, patience, |_| ()).await?;
        let identity = self.progress().identity.get().cloned().ok_or(ReadError::NoLeader)?;
        let mut form = Form::default();
        loop {
            let (caller, encoded) = oneshot::channel();
            let label = Label::of(identity.clone());
            let encoding = Encoding { label, form, prefixes: Prefixes::Allowed };
            let last = self.view(ReadPolicy::Lease, patience, move |view| {
                let replicated = Box::new(view.replicated.clone());
                view.work.push(Work::Backup { replicated, encoding, caller });
                view.last
            });
            let last = last.await?;
            let time = UNIX_EPOCH + time_since_1970();
            match encoded.await.map_err(|_| ReadError::Stopped)? {
                Ok(snapshot) => {
                    let bytes = Pieces::file_bytes(snapshot.len());
                    let info = BackupInfo { cluster: identity.id, last, time, bytes };
                    return Ok(Pieces::new(&info, snapshot));
                }
                Err(reason) => {
                    let next = form.next(Prefixes::Allowed);
                    form = next.ok_or(BackupError::Unreadable { reason })?;
                }
            }
        }
    }
}
