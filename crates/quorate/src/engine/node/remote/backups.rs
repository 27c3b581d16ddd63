//! The backups that remote clients and hosts are fetching. Each holds an encoded state, a view of a
//! store, or a position in the keys of a sharded cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use quorate_consensus::Index;
use quorate_core::{Instant, Runtime as _, Timer as _};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_wal::data_dir::{DataDir, Place};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::engine::admin::backup::{Backup, BackupError, Pieces};
use crate::engine::client::ClientError;
use crate::engine::config::NodeConfig;
use crate::engine::node::AnyNode;
use crate::engine::protocol::calls::Answer;

#[derive(Clone)]
pub(crate) struct Backups {
    runtime: AnyRuntime,
    kept: Arc<Kept>,
    /// One backup is encoded at a time, because that needs a clone of the state.
    encoding: Arc<Semaphore>,
}

type Kept = Mutex<BTreeMap<u64, KeptBackup>>;

struct KeptBackup {
    pieces: Source,
    used_at: Instant,
}

#[derive(Clone)]
enum Source {
    Node(Pieces),
    Sharded(Arc<tokio::sync::Mutex<Sequence>>),
}

/// A backup whose chunks are made in their order.
struct Sequence {
    backup: Backup,
    taken: u64,
    /// A client asks for it again if the reply was lost.
    last_piece: Option<Bytes>,
}

/// Reads a kept backup in its order, and frees it when it is dropped.
struct Reader {
    backups: Backups,
    backup: u64,
    taken: u64,
}

impl Backups {
    pub(crate) fn new(runtime: AnyRuntime) -> Self {
        Self { runtime, kept: Arc::default(), encoding: Arc::new(Semaphore::new(1)) }
    }

    /// Keeps the backup of a sharded cluster, if there is room for it.
    pub(crate) async fn begin_sharded(
        &self,
        begin: impl Future<Output = Result<Backup, BackupError>>,
    ) -> Result<Answer, ClientError> {
        let _permit = self.reserve()?;
        let backup = begin.await.map_err(|error| match error {
            BackupError::Client(error) => error,
            other => refusal(other),
        })?;

        let sequence = Sequence { backup, taken: 0, last_piece: None };
        Ok(Answer::Backup { backup: self.keep(Source::Sharded(Arc::new(sequence.into()))) })
    }

    /// Returns a chunk of a backup. Asking for one after the last frees the backup.
    pub(crate) async fn piece(&self, backup: u64, piece: u64) -> Result<Answer, ClientError> {
        let fetched = match self.pieces_of(backup)? {
            Source::Node(pieces) => pieces.fetch(piece, self.runtime.clone()).await,
            Source::Sharded(sequence) => {
                let fetched = sequence.lock().await.fetch(piece).await;
                if fetched.is_err() {
                    // The backup cannot continue, and its repeat needs the place.
                    lock(&self.kept).remove(&backup);
                }
                fetched
            }
        };

        if let Some(value) = fetched.map_err(refusal)? {
            return Ok(Answer::Value { index: Index::ZERO, value });
        }
        lock(&self.kept).remove(&backup);
        Ok(Answer::Done)
    }

    /// Returns a warning if a backup that is probably abandoned keeps a view of the store.
    pub(super) fn warning(&self) -> Option<String> {
        let kept = lock(&self.kept);
        let mut views = kept.values().filter(|backup| backup.pieces.has_view());
        let warning = "a client has stopped fetching its backup, so the store cannot reuse disk \
                       space: the backup ends after 10 minutes, or sooner if the store grows";
        views
            .any(|view| self.runtime.now() >= view.used_at + ABANDONED_AFTER)
            .then(|| warning.to_owned())
    }

    fn reserve(&self) -> Result<SemaphorePermit<'_>, ClientError> {
        let permit = self.encoding.try_acquire().map_err(|_| ClientError::Full)?;
        if self.make_room() { Ok(permit) } else { Err(ClientError::Full) }
    }

    /// Returns the id of the new backup.
    fn keep(&self, pieces: Source) -> u64 {
        let backup = self.runtime.random();
        lock(&self.kept).insert(backup, KeptBackup { pieces, used_at: self.runtime.now() });
        self.runtime.spawn(expire(Arc::downgrade(&self.kept), backup, self.runtime.clone()));
        backup
    }

    fn pieces_of(&self, backup: u64) -> Result<Source, ClientError> {
        let mut kept = lock(&self.kept);
        let Some(found) = kept.get_mut(&backup) else {
            let reason = "the node has restarted, or has dropped the idle backup, which held room \
                          on its disk: retry with a destination that does not stall";
            return Err(ClientError::Refused { reason: reason.to_owned() });
        };
        found.used_at = self.runtime.now();
        Ok(found.pieces.clone())
    }

    /// Returns whether there is room for another backup. Makes room if one is probably abandoned.
    fn make_room(&self) -> bool {
        let mut kept = lock(&self.kept);
        if kept.len() >= BACKUPS_MAX
            && let Some((&oldest, backup)) = kept.iter().min_by_key(|(_, backup)| backup.used_at)
            && self.runtime.now() >= backup.used_at + ABANDONED_AFTER
        {
            kept.remove(&oldest);
        }
        kept.len() < BACKUPS_MAX
    }
}

impl Source {
    const fn has_view(&self) -> bool {
        matches!(self, Self::Node(pieces) if pieces.view_bytes().is_some())
    }
}

impl Sequence {
    /// Returns `None` for any chunk other than the next one and the last one.
    async fn fetch(&mut self, piece: u64) -> Result<Option<Bytes>, BackupError> {
        if piece == self.taken {
            self.last_piece = self.backup.next_piece().await?;
            self.taken += 1;
        }
        let is_last_taken = self.taken.checked_sub(1) == Some(piece);
        Ok(if is_last_taken { self.last_piece.clone() } else { None })
    }
}

impl Reader {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, BackupError> {
        let Answer::Value { value, .. } = self.backups.piece(self.backup, self.taken).await? else {
            return Ok(None);
        };
        self.taken += 1;
        Ok(Some((value, self)))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        lock(&self.backups.kept).remove(&self.backup);
    }
}

impl AnyNode {
    pub(super) async fn begin_remote_backup(
        &self,
        patience: Duration,
    ) -> Result<Answer, ClientError> {
        let _permit = self.remote().backups.reserve()?;
        let pieces = self.encode_backup(patience).await.map_err(|error| match error {
            BackupError::Read(error) => error.into(),
            other => ClientError::Refused { reason: other.to_string() },
        })?;
        Ok(Answer::Backup { backup: self.keep_backup(pieces) })
    }

    /// Begins a backup for the host, whose own client may die like any other.
    pub(super) async fn begin_hosted_backup(&self) -> Result<Backup, BackupError> {
        let backups = &self.remote().backups;
        // The host limits the number of its backups, so this one may wait for its turn.
        let _permit = backups.encoding.acquire().await;
        let pieces = self.encode_backup(Duration::MAX).await?;

        let reader =
            Reader { backups: backups.clone(), backup: self.keep_backup(pieces), taken: 0 };
        Backup::from_pieces(stream::try_unfold(reader, Reader::next).boxed()).await
    }

    /// Returns the id of the new backup.
    fn keep_backup(&self, pieces: Pieces) -> u64 {
        let backups = &self.remote().backups;
        let view_bytes = pieces.view_bytes();
        let backup = backups.keep(Source::Node(pieces));

        if let Some(bytes) = view_bytes {
            let kept = Arc::downgrade(&backups.kept);
            let max_growth = bytes.max(GROWTH_BYTES_MIN);
            backups.runtime.spawn(limit_growth(kept, backup, self.config.clone(), max_growth));
        }
        backup
    }
}

fn refusal(error: BackupError) -> ClientError {
    let reason = match error {
        BackupError::Interrupted(cause) => cause.to_string(),
        other => other.to_string(),
    };
    ClientError::Refused { reason }
}

/// Frees `backup` once its client has stopped asking for chunks.
async fn expire(kept: Weak<Kept>, backup: u64, runtime: AnyRuntime) {
    loop {
        runtime.sleep(ABANDONED_AFTER).await;
        let Some(kept) = kept.upgrade() else { return };
        let mut kept = lock(&kept);
        if kept.get(&backup).is_none_or(|found| runtime.now() >= found.used_at + KEPT_FOR) {
            kept.remove(&backup);
            return;
        }
    }
}

/// Frees `backup` if its client is idle while the store grows by `max_growth`. A store reuses no
/// page while a view is kept, and its file rarely shrinks, so a dead client would waste disk space.
async fn limit_growth(kept: Weak<Kept>, backup: u64, config: NodeConfig, max_growth: u64) {
    let runtime = config.runtime();
    let mut bytes_at_last_use = None;
    loop {
        let place = config.place();
        let Ok(bytes) = runtime.blocking(move || store_bytes(place)).await else { return };

        match kept.upgrade().and_then(|kept| lock(&kept).get(&backup).map(|it| it.used_at)) {
            None => return,
            Some(used_at) if runtime.now() < used_at + GROWTH_INTERVAL => {
                bytes_at_last_use = Some(bytes);
            }
            Some(_) if bytes > *bytes_at_last_use.get_or_insert(bytes) + max_growth => break,
            // The client is idle, but that has cost little so far.
            Some(_) => {}
        }
        runtime.sleep(GROWTH_INTERVAL).await;
    }

    if let Some(kept) = kept.upgrade() {
        lock(&kept).remove(&backup);
    }
}

/// Returns the size of all files except the log. Blocks.
fn store_bytes(place: Place) -> u64 {
    let Ok(Some(directory)) = DataDir::find(place) else { return 0 };
    directory.bytes_of_files(|name| !name.ends_with(".wal"))
}

fn lock(kept: &Kept) -> MutexGuard<'_, BTreeMap<u64, KeptBackup>> {
    kept.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An idle backup may let its store grow by the size of the state, and by at least so much.
const GROWTH_BYTES_MIN: u64 = 32 << 20;

const GROWTH_INTERVAL: Duration = Duration::from_millis(500);

const BACKUPS_MAX: usize = 2;

/// A backup that was idle for so long yields its place to a new one.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);

/// A pipe into an object store may stall for minutes.
const KEPT_FOR: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use quorate_sim::{Knobs, Network, VirtualTime};

    use super::*;
    use crate::engine::admin::backup::{Content, verify_backup};

    #[test]
    fn a_new_backup_displaces_only_the_one_that_was_idle_longest() {
        let file = include_bytes!("../../../../tests/vectors/backup_1");
        let pieces =
            Pieces::new(&verify_backup(&file[..]).expect("it is whole"), Content::Whole("".into()));
        let time = VirtualTime::new();
        let runtime = Network::new(&time, 1, 0, &Knobs::calm()).runtime(crate::NodeId(1));
        let backups = Backups::new(AnyRuntime::new(runtime));
        let start = time.now();
        time.advance(Duration::from_secs(32));
        for (backup, idle_seconds) in [(1, 31), (2, 32)] {
            let used_at = start + Duration::from_secs(32 - idle_seconds);
            lock(&backups.kept)
                .insert(backup, KeptBackup { pieces: Source::Node(pieces.clone()), used_at });
        }
        assert!(backups.make_room());
        assert!(backups.pieces_of(1).is_ok() && backups.pieces_of(2).is_err());
    }
}
