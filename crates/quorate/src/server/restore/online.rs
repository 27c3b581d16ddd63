//! Restores a backup to hosts that run, and are empty. This takes the place of `init`.
//!
//! ```text
//! 1. stage    one host gets the backup, and copies it into `host.staged` at each other one
//! 2. check    each host verifies its copy, and that it could restore it
//! 3. commit   each host renames the file to `host.restore`, and asks for a restart
//! 4. start    the host restores that file before it opens a part, and then deletes it
//! ```
//!
//! The handles of a running host cannot exchange their data, so the restart is needed. If the first
//! host dies during step 3, a host with a staged copy commits once a peer has restored that backup.

use std::io::{self, BufReader, Read};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use quorate_core::{Bytes, Disk as _, File as _, NodeId};
use quorate_wal::data_dir::{DataDir, Place};

use super::resume::FileReader;
use super::{Verified, check_restorable};
use crate::server::admin::Request;
use crate::server::backup::{BackupName, BlockReader, CHUNK_BYTES};
use crate::server::bootstrap::{View, list};
use crate::server::context::Context;
use crate::server::disks::Disks;
use crate::server::root::HostDirectory;
use crate::server::{AdminError, BackupInfo, Config, Host, Shared};

/// How far this host is in a restore.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum Staged {
    #[default]
    Nothing,
    /// It receives the copy with this random id.
    Receiving { copy: u64 },
    /// It has a verified backup. Its time, in milliseconds since 1970, identifies a backup.
    Checked { wall_millis: u64 },
    /// It waits for its restart.
    Committed,
}

/// The outcome of `resume_restore` at the start of a host.
pub(crate) enum Resumed {
    /// It has just restored a backup, which has changed its catalog and its parts.
    Restored,
    Pending(Staged),
}

/// A step of a restore at one host.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum RestoreStep {
    /// The offset 0 begins a new copy.
    Write {
        copy: u64,
        offset: u64,
        data: Bytes,
    },
    Check,
    /// Commits the backup that was taken at this time.
    Commit {
        wall_millis: u64,
    },
}

impl Host {
    /// Founds a new cluster from a [backup](Self::backup), in place of [`init`](Self::init). All
    /// first members must run on empty directories. Reading `backup` must not block for long.
    ///
    /// Each host stores the backup, and then reports itself as not live. It restores the backup at
    /// its next start, which a liveness probe brings about. The hosts may start in any order.
    /// [`HostBuilder::restore`](crate::host::HostBuilder::restore) describes the result.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if a host does not answer or has data, or the backup is corrupt or needs
    /// other hosts. Nothing has changed then, unless the error says so.
    pub async fn restore(&self, backup: impl Read + Send + 'static) -> Result<String, AdminError> {
        let restoring = async {
            self.shared.check_all_empty().await?;
            self.shared.copy_to(&[self.node()], backup).await?;
            self.shared.restore_staged().await
        };
        restoring.await.map_err(AdminError::failed)
    }

    /// Like [`restore`](Self::restore), with the last backup of the
    /// [schedule](crate::Config::backup).
    ///
    /// # Errors
    ///
    /// Also if the place has no backup, or it is unclear which one is meant.
    pub async fn restore_last(&self) -> Result<String, AdminError> {
        self.shared.restore_last().await.map_err(AdminError::failed)
    }
}

impl Shared {
    pub(crate) async fn restore_last(self: &Arc<Self>) -> Result<String, String> {
        self.check_all_empty().await?;
        let fetched = self.with_archive(|archive| {
            archive.fetch(&BackupName::last(&archive.list()?).map_err(io::Error::other)?)
        });
        let file =
            fetched.await.map_err(|error| format!("cannot read the last backup: {error}"))?;
        self.copy_to(&[self.context.config.node], file).await?;
        self.restore_staged().await
    }

    /// Restores the backup that this host has just received at all first members.
    pub(crate) async fn restore_staged(self: &Arc<Self>) -> Result<String, String> {
        let config = &self.context.config;
        self.check_all_empty().await?;
        let wall_millis = self.take_restore_step(RestoreStep::Check).await?;

        let others = Vec::from_iter(config.peers.keys().copied().filter(|it| *it != config.node));
        let file = self.on_root(|root| FileReader::open(root, STAGED)).await?;
        self.copy_to(&others, file).await?;
        for node in &others {
            if self.step_at(*node, RestoreStep::Check).await? != wall_millis {
                return Err(format!("{node} has got another backup meanwhile: repeat the restore"));
            }
        }

        self.take_restore_step(RestoreStep::Commit { wall_millis }).await?;
        for node in others {
            // After a failure, that host commits once it has heard from this one.
            _ = self.step_at(node, RestoreStep::Commit { wall_millis }).await;
        }
        let hosts = list(&config.peers.keys().copied().collect());
        Ok(format!(
            "{hosts} have the backup, and restore it at their next start: restart them, unless \
             a liveness probe does"
        ))
    }

    /// Returns the time of the backup, or 0 after a `Write`.
    pub(crate) async fn take_restore_step(
        self: &Arc<Self>,
        step: RestoreStep,
    ) -> Result<u64, String> {
        let mut staged = self.staged.lock().await;
        if *staged == Staged::Committed {
            return Err(RESTART.to_owned());
        }
        if self.context.identity().is_some() || self.context.old_data.lock().is_some() {
            let node = self.context.config.node;
            return Err(format!("{node} has data already: start all hosts on empty directories"));
        }

        match (step, *staged) {
            (RestoreStep::Write { copy, offset, data }, state)
                if offset == 0 || state == (Staged::Receiving { copy }) =>
            {
                *staged = Staged::Receiving { copy };
                self.on_root(move |root| write_chunk(root, offset, &data)).await?;
                Ok(0)
            }
            (RestoreStep::Check, Staged::Receiving { .. } | Staged::Checked { .. }) => {
                let context = Arc::clone(&self.context);
                let wall_millis = self.on_root(move |root| check_staged(root, &context)).await?;
                *staged = Staged::Checked { wall_millis };
                Ok(wall_millis)
            }
            (RestoreStep::Commit { wall_millis }, state)
                if state == (Staged::Checked { wall_millis }) =>
            {
                // Even a rename that reports a failure may have happened.
                *staged = Staged::Committed;
                self.wait_for_restart();
                self.on_root(commit_staged).await?;
                Ok(wall_millis)
            }
            _ => Err("another restore has begun meanwhile".to_owned()),
        }
    }

    /// Commits a checked backup that a peer in `view` has restored. Returns whether this host must
    /// not join a cluster now, because it could then lack its own data.
    pub(crate) async fn follow_restore(self: &Arc<Self>, view: &View) -> bool {
        if view.own.catalog.identity.is_some() {
            return false;
        }
        let wall_millis = match self.staged.try_lock().as_deref() {
            Ok(Staged::Checked { wall_millis }) => *wall_millis,
            Ok(Staged::Nothing | Staged::Receiving { .. }) => return false,
            // An error means that a step is running.
            Ok(Staged::Committed) | Err(_) => return true,
        };

        let mut restored =
            view.answers.values().flat_map(|answer| answer.catalog.restored.values());
        let is_restored = restored.any(|time| *time == wall_millis);
        if is_restored {
            // After a failure, the next start finds the checked backup again.
            _ = self.take_restore_step(RestoreStep::Commit { wall_millis }).await;
        }
        is_restored
    }

    /// Returns why this host is not live, if a restore waits for its restart.
    pub(crate) fn why_restart(&self) -> Option<String> {
        self.context.warnings.lock().get(RESTART_TOPIC).cloned()
    }

    /// Fails the liveness probe. The host also counts as one with data, which `init` refuses.
    fn wait_for_restart(&self) {
        self.context.old_data.lock().get_or_insert_default();
        self.context.set_warning(RESTART_TOPIC, Some(RESTART.to_owned()));
    }

    async fn copy_to(
        self: &Arc<Self>,
        hosts: &[NodeId],
        mut backup: impl Read + Send + 'static,
    ) -> Result<(), String> {
        let runtime = &self.context.runtime;
        let copy = runtime.random();
        let mut offset = 0;
        loop {
            let read = move || {
                let mut data = Vec::new();
                backup
                    .by_ref()
                    .take(CHUNK_BYTES as u64)
                    .read_to_end(&mut data)
                    .map(|_| (backup, data))
            };
            let chunk = runtime.blocking(read).await.flatten();
            let (rest, data) = chunk.map_err(|error| format!("cannot read the backup: {error}"))?;
            backup = rest;

            let data = Bytes::from(data);
            for node in hosts {
                self.step_at(*node, RestoreStep::Write { copy, offset, data: data.clone() })
                    .await?;
            }
            if data.is_empty() {
                return Ok(());
            }
            offset += data.len() as u64;
        }
    }

    async fn step_at(self: &Arc<Self>, node: NodeId, step: RestoreStep) -> Result<u64, String> {
        let answer = self.call(node, &Request::RestoreStep { step }, STEP_WITHIN).await;
        answer.map_err(|reason| format!("{node}: {reason}"))
    }

    async fn on_root<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Place) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let context = Arc::clone(&self.context);
        let work = move || work(&context.disks.of_host().map_err(io::Error::other)?);
        self.context.runtime.blocking(work).await.flatten().map_err(|error| error.to_string())
    }
}

/// Restores a committed backup, or else examines a staged one. Blocks on disk I/O.
pub(crate) fn resume_restore(
    config: &Config,
    disks: &Disks,
    root: &mut HostDirectory,
) -> Result<Resumed, AdminError> {
    let place = root.files.place();
    if place.has(COMMITTED)? {
        let backup = BufReader::new(FileReader::open(&place, COMMITTED)?);
        Verified::read(backup, &[])?.restore_into(config, disks, root)?;
        root.files.remove(COMMITTED)?;
        return Ok(Resumed::Restored);
    }
    if !place.has(STAGED)? {
        return Ok(Resumed::Pending(Staged::Nothing));
    }

    let outline = BlockReader::open(BufReader::new(FileReader::open(&place, STAGED)?))
        .and_then(BlockReader::into_outline);
    let staged = match outline {
        Ok(outline) if root.catalog.identity.is_none() => {
            Staged::Checked { wall_millis: millis_of(&outline.info) }
        }
        Err(error @ AdminError::Io(_)) => return Err(error),
        // The copy was interrupted, or the hosts have founded a cluster without it.
        Ok(_) | Err(_) => {
            root.files.remove(STAGED)?;
            Staged::Nothing
        }
    };
    Ok(Resumed::Pending(staged))
}

pub(super) fn millis_of(info: &BackupInfo) -> u64 {
    let time = info.time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn write_chunk(root: &Place, offset: u64, data: &[u8]) -> io::Result<()> {
    let disk = root.open()?;
    if offset == 0 {
        DataDir::new(root.open()?).remove(STAGED)?;
        disk.create_new(STAGED)?;
    }
    disk.open(STAGED)?.write_all_at(offset, data)
}

/// Makes the staged backup durable, and returns its time if this host can restore it.
fn check_staged(root: &Place, context: &Context) -> io::Result<u64> {
    let disk = root.open()?;
    disk.open(STAGED)?.sync_data()?;
    disk.sync_dir()?;

    let check = || {
        let outline =
            BlockReader::open(BufReader::new(FileReader::open(root, STAGED)?))?.into_outline()?;
        if outline.sections.is_empty() {
            return Err(AdminError::failed("the backup has no data: run `quorate init` instead"));
        }
        for section in &outline.sections {
            check_restorable(
                section,
                &context.config,
                &context.disks.of_part(&section.file.name)?,
            )?;
        }
        Ok(millis_of(&outline.info))
    };
    check().map_err(io::Error::other)
}

fn commit_staged(root: &Place) -> io::Result<()> {
    let disk = root.open()?;
    disk.rename(STAGED, COMMITTED)?;
    disk.sync_dir()
}

const STAGED: &str = "host.staged";
const COMMITTED: &str = "host.restore";

const RESTART_TOPIC: &str = "restore";
const RESTART: &str = "a backup waits to be restored: restart this host";

/// A check reads the whole backup.
const STEP_WITHIN: Duration = Duration::from_secs(3600);
