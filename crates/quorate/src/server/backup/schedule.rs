//! Takes backups at intervals, and deletes old ones.
//!
//! The place itself says when a backup is due, so the hosts need no agreement. The lowest voter
//! that answers takes it, and each further one does so if it is still missing a little later.

use std::io::{self, Seek as _, Write as _};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::StreamExt as _;

use super::archive::{Archive, BackupName, Extent, is_url};
use super::verify_backup;
use crate::server::{Selection, Shared};

/// The settings for scheduled backups, which are the table `[backup]` of a file.
///
/// One host takes each backup. A host that is down does not prevent it: the file then ends in
/// `.degraded`, and names what it lacks. [`init`](crate::Host::init) refuses to found a cluster
/// while the place has backups, and [`Host::restore_last`](crate::Host::restore_last) reads it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct BackupSchedule {
    /// A directory that all hosts share, or `s3://BUCKET/DIRECTORY` with the feature `s3`. A backup
    /// for a bucket passes through a temporary file in `TMPDIR`.
    pub to: String,
    /// The time between two backups, at least a second. Default: an hour.
    pub every: Duration,
    /// The number of complete backups to keep. The cluster deletes only its own, and only after it
    /// has verified a newer, complete one. Default: 48.
    pub keep: usize,
}

impl BackupSchedule {
    /// Returns the default schedule for the place `to`.
    pub fn new(to: impl Into<String>) -> Self {
        Self { to: to.into(), every: Duration::from_secs(3600), keep: 48 }
    }

    pub(crate) fn check(&self) -> Result<(), &'static str> {
        if self.to.trim().is_empty() {
            return Err("name a directory or a bucket in `to`");
        }
        if self.every < Duration::from_secs(1) || self.keep == 0 {
            return Err("`every` must be at least a second, and `keep` at least 1");
        }
        if cfg!(not(feature = "s3")) && is_url(&self.to) {
            return Err("this binary was built without the feature `s3` of quorate");
        }
        Ok(())
    }
}

impl Shared {
    /// Never ends if the settings have a schedule.
    pub(crate) async fn keep_backing_up(self: Arc<Self>) {
        let context = &self.context;
        let Some(schedule) = &context.config.backup else { return };
        let started_at = self.wall_time();
        *self.backed_up_at.lock() = Some(started_at);

        let interval = (schedule.every / 4).min(CHECK_INTERVAL_MAX);
        loop {
            context.runtime.sleep(interval).await;
            let Some(identity) = context.identity() else { continue };
            let outcome = self.back_up_if_due(schedule, identity, started_at, interval).await;
            let warning = outcome.err().map(|error| format!("scheduled backups fail: {error}"));
            context.set_warning("backups", warning);
        }
    }

    /// Returns the time since the last complete backup, or since the start if there is none.
    pub(crate) fn backup_age(&self) -> Option<Duration> {
        let time = (*self.backed_up_at.lock())?;
        Some(self.wall_time().duration_since(time).unwrap_or_default())
    }

    /// Runs `work` on the place for backups, on a thread that may block.
    pub(crate) async fn with_archive<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Archive) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let missing = || io::Error::other("the settings have no table `[backup]`");
        let place = self.context.config.backup.as_ref().ok_or_else(missing)?.to.clone();
        let work = move || match Archive::open(&place).and_then(|archive| work(&archive)) {
            // A URL may have a secret.
            Err(error) if !is_url(&place) => {
                Err(io::Error::new(error.kind(), format!("{place}: {error}")))
            }
            outcome => outcome,
        };
        self.context.runtime.blocking(work).await?
    }

    async fn back_up_if_due(
        self: &Arc<Self>,
        schedule: &BackupSchedule,
        identity: u64,
        started_at: SystemTime,
        interval: Duration,
    ) -> io::Result<()> {
        let cluster = format!("{identity:016x}");
        let names = self.with_archive(Archive::list).await?;
        let own = || names.iter().filter(|it| it.cluster == cluster && it.extent != Extent::Subset);
        if let Some(complete) = own().rfind(|name| name.extent == Extent::Complete) {
            *self.backed_up_at.lock() = complete.time().or(Some(started_at));
        }

        // A backup from the future has a wrong date, and must not hold up the next one.
        let now = self.wall_time();
        let last =
            own().next_back().and_then(BackupName::time).filter(|it| *it <= now + schedule.every);
        let turn = (schedule.every / 2).max(2 * interval).min(TURN_MAX);
        let delay = turn * u32::try_from(self.rank()).unwrap_or(u32::MAX);
        let is_due = now >= last.map_or(started_at, |last| last + schedule.every) + delay;

        let is_voter = self.agreement().record.voters().contains(&self.context.config.node);
        if is_due && is_voter && !self.active_parts().is_empty() {
            self.back_up(names, schedule.keep).await?;
        }
        Ok(())
    }

    async fn back_up(self: &Arc<Self>, mut names: Vec<BackupName>, keep: usize) -> io::Result<()> {
        let runtime = &self.context.runtime;
        let mut file = self.with_archive(Archive::spool).await?;
        let mut chunks =
            self.backup(Selection { skips_silent_hosts: true, ..Selection::default() });
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(io::Error::other)?;
            file = runtime.blocking(move || file.write_all(&chunk).map(|()| file)).await??;
        }

        let random = runtime.random();
        let complete_at = self.with_archive(move |archive| {
            file.rewind()?;
            let info = verify_backup(io::BufReader::new(&file)).map_err(io::Error::other)?;
            let name = BackupName::after(&names, &info, false, random);
            archive.store(&name, file)?;
            if name.extent != Extent::Complete {
                return Ok(None);
            }

            names.retain(|it| it.cluster == name.cluster && it.extent != Extent::Subset);
            names.push(name.clone());
            let expired = expired(&names, keep);
            if !expired.is_empty() {
                verify_backup(io::BufReader::new(archive.fetch(&name)?))
                    .map_err(io::Error::other)?;
                archive.delete(expired)?;
            }
            Ok(Some(info.time))
        });

        if let Some(time) = complete_at.await? {
            *self.backed_up_at.lock() = Some(time);
        }
        Ok(())
    }

    fn wall_time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.context.runtime.wall_millis())
    }
}

/// Returns the backups before the oldest of the last `keep` complete ones.
fn expired(names: &[BackupName], keep: usize) -> &[BackupName] {
    let complete = names.iter().enumerate().filter(|(_, name)| name.extent == Extent::Complete);
    let oldest_kept = complete.rev().nth(keep - 1);
    &names[..oldest_kept.map_or(0, |(at, _)| at)]
}

/// Each check lists the place, which costs one request in a bucket.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The longest time for which a host leaves a backup to the one before it.
const TURN_MAX: Duration = Duration::from_secs(1800);
