//! Backups and restores without threads, files and clocks.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures::channel::oneshot::Receiver;
use quorate_consensus::raft::{ReadPolicy, Record};
use quorate_core::Instant;

use super::{Application, Relay};
use crate::ClusterId;
use crate::codec::{Form, Spool};
use crate::engine::admin::backup::{BackupError, BackupInfo, Pieces, restored_records};
use crate::engine::config::NodeConfig;
use crate::engine::error::ReadError;
use crate::engine::protocol::header::Label;
use crate::engine::state::machine::Machine;
use crate::engine::state::replicated::Encoding;
use crate::engine::state::reply::Reply;
use crate::engine::state::{Task, View};

impl<S: Machine> Application<S> {
    /// Makes the file of a backup, as `Node::backup` does.
    ///
    /// # Panics
    ///
    /// If the state cannot be encoded.
    pub fn backup(
        &mut self,
        relay: &mut Relay,
        now: Instant,
    ) -> Receiver<Result<Vec<u8>, ReadError>> {
        let (reply, result) = Reply::new(&self.open, usize::MAX).expect("there is no limit");
        let progress = Arc::clone(&self.progress);
        let encode = move |view: View<'_>| {
            let identity = progress.identity.get().cloned().ok_or(ReadError::NoLeader)?;
            let cluster = identity.id;
            let label = Label::of(identity);
            let encoding = Encoding { label, form: Form::default() };
            let snapshot = view.keeper.backup(view.current, encoding)(Spool::default())
                .expect("the state reads back");
            let bytes = snapshot.file_bytes();
            let info = BackupInfo {
                identity: ClusterId(cluster),
                last: view.current.applied,
                time: UNIX_EPOCH + TAKEN_AT,
                bytes,
            };
            let pieces = Pieces::new(&info, snapshot);
            Ok((0..).map_while(|number| pieces.piece(number).ok()?).flatten().collect())
        };
        let read = relay.read(now, ReadPolicy::Lease);
        let call = Box::new(|view: Result<View<'_>, ReadError>| reply.send(view.and_then(encode)));
        self.dispatcher.give(relay, now, Task::Read(read, call));
        result
    }
}

/// Returns the records of a restored node. The new identity is drawn from `random`.
///
/// # Errors
///
/// [`BackupError`] if the backup is not whole.
pub fn restore(
    config: &NodeConfig,
    backup: &[u8],
    random: u64,
) -> Result<Vec<Record>, BackupError> {
    let succeed = |former: &super::Identity| former.successor(random, None);
    Ok(restored_records(config, backup, || 2 * TAKEN_AT, succeed, |_| Ok(()))?.1)
}

/// The time of each simulated backup, since 1970.
const TAKEN_AT: Duration = Duration::from_secs(1000);
