//! Finishes a restore or a recovery when its part is opened. The parent module describes the files
//! that are read here.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_core::{Disk as _, File as _, NodeId};
use quorate_wal::data_dir::{DataDir, HOST_DIRECTORY, Place};
use quorate_wal::disk::DirectoryFile;

use super::{ALL_PARTS, ANEW, LOGS, LOSS, RECOVER, RECOVERING, REGROW, STATE, SURVIVOR, clear};
use crate::server::bootstrap::Survey;
use crate::server::catalog::parse_members;
use crate::server::{Attached, Part, Shared};

/// The role of a part in a recovery.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "each family must handle a new case")]
pub enum Recovery {
    /// This host has the data with which the cluster continues.
    Survivor,
    /// This host has lost data, and the operator has accepted that.
    AcceptsLoss,
    /// Like `AcceptsLoss`, and the part starts empty if no host has its data.
    BeginsAnew,
}

/// The parts that this start of a host recovers.
#[derive(Default)]
pub(crate) struct Recoveries {
    /// The requested role for each part name, or for `ALL_PARTS`.
    wanted: BTreeMap<String, Recovery>,
    /// The parts that have already been given their role.
    taken: BTreeSet<String>,
    /// The parts that have recovered, and must not do so at a later start.
    confirmed: BTreeSet<String>,
}

/// Adapts a file with positional reads to `Read`.
pub(super) struct FileReader {
    file: DirectoryFile,
    offset: u64,
}

impl Recoveries {
    pub(crate) fn read(directory: &DataDir) -> io::Result<Self> {
        let text = directory.read_text(RECOVER)?.unwrap_or_default();
        let mut wanted = BTreeMap::new();
        for (name, role) in text.lines().filter_map(|line| line.split_once(' ')) {
            // A later command overrides the earlier ones.
            if name == ALL_PARTS {
                wanted.clear();
            }
            let role = match role {
                SURVIVOR => Recovery::Survivor,
                ANEW => Recovery::BeginsAnew,
                _ => Recovery::AcceptsLoss,
            };
            wanted.insert(name.to_owned(), role);
        }
        Ok(Self { wanted, ..Self::default() })
    }

    /// Returns the parts that continue from the data of this host, or `*` for all.
    pub(crate) fn survivors(&self) -> BTreeSet<String> {
        let wanted = self.wanted.iter().filter(|(_, role)| **role == Recovery::Survivor);
        wanted.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the role of a part that is to be recovered, but only once.
    pub(crate) fn take(&mut self, name: &str) -> Option<Recovery> {
        let role = self.pending(name)?;
        let is_first = self.taken.insert(name.to_owned());
        is_first.then_some(role)
    }

    /// Returns the role of a part whose recovery has not been confirmed.
    pub(crate) fn pending(&self, name: &str) -> Option<Recovery> {
        let of_all = self.wanted.get(ALL_PARTS).filter(|_| name != HOST_DIRECTORY);
        self.wanted.get(name).or(of_all).copied().filter(|_| !self.confirmed.contains(name))
    }

    /// Returns the text of `host.recover` without the confirmed parts. It names the `known` parts
    /// in place of all, so that a part which is added much later is not recovered.
    fn remaining(&self, mut known: BTreeSet<String>) -> String {
        known.extend(self.wanted.keys().filter(|name| *name != ALL_PARTS).cloned());
        let lines = known.iter().filter_map(|name| {
            let role = match self.pending(name)? {
                Recovery::Survivor => SURVIVOR,
                Recovery::AcceptsLoss => LOSS,
                Recovery::BeginsAnew => ANEW,
            };
            Some(format!("{name} {role}\n"))
        });
        lines.collect()
    }
}

impl Shared {
    /// Makes this host the only voter of the record, if it is the survivor of a recovery.
    pub(crate) async fn resume_recovery(self: &Arc<Self>) {
        let is_pending = self.recoveries.lock().pending(HOST_DIRECTORY).is_some();
        if !is_pending || self.context.identity().is_none() {
            return;
        }

        // The request may be older than the work of the other hosts.
        let view = self.view();
        let voters = view.own.catalog.record().voters();
        let works = |it: &&Survey| !it.active.is_empty() && it.recovering.is_empty();
        let working = view.answers.values().filter(works).filter(|it| voters.contains(&it.node));
        if 2 * working.count() <= voters.len() {
            let node = view.own.node;
            let recovers_parts = view.own.survivors.len() > 1;
            let recovered = self.edit_catalog(move |catalog| {
                catalog.agreement.overrule(|record| record.recover(node, recovers_parts));
            });
            if recovered.await.is_err() {
                return;
            }
        }
        // After a failure, the next start recovers the record again, which is harmless.
        _ = self.confirm_recovery(HOST_DIRECTORY).await;
    }

    /// Removes the part `name` from `host.recover`.
    async fn confirm_recovery(self: &Arc<Self>, name: &str) -> io::Result<()> {
        let host = Arc::clone(self);
        let name = name.to_owned();
        let written = self.write_exclusively(async move {
            let node = host.context.config.node;
            let catalog = host.context.catalog.lock().clone();
            let local = catalog.local_parts().filter(|part| part.node == node);
            let mut known = host.unopened_parts();
            known.extend(local.map(|part| part.name.to_owned()));
            known.extend(host.attached().iter().map(|it| it.part.name().to_owned()));

            host.recoveries.lock().confirmed.insert(name.clone());
            let text = host.recoveries.lock().remaining(known);
            let context = Arc::clone(&host.context);
            let save = move || {
                let place = context.disks.of_host().map_err(io::Error::other)?;
                let files = DataDir::new(place.open()?);
                if text.is_empty() {
                    files.remove(RECOVER)
                } else {
                    files.replace(RECOVER, text.as_bytes())
                }
            };
            let saved = host.context.runtime.blocking(save).await.flatten();
            saved.inspect_err(|_| _ = host.recoveries.lock().confirmed.remove(&name))
        });
        written.await
    }
}

/// Returns whether a part without peers continues with data that may be old, after a restore or a
/// requested recovery. That holds across crashes, until `Part::finish_recovery`.
///
/// Blocks on disk I/O.
pub(crate) fn mark_recovery(place: &Place, is_requested: bool) -> io::Result<bool> {
    let Some(directory) = DataDir::find(place)? else { return Ok(is_requested) };
    if is_requested || place.has(LOGS)? {
        directory.replace(RECOVERING, &[])?;
    }
    place.has(RECOVERING)
}

/// Imports a restored log image, if there is one. Returns whether a restored state is waiting for
/// `Part::import_state`. Blocks on disk I/O.
pub(crate) fn import_restored(directory: &DataDir) -> io::Result<bool> {
    let place = directory.place();
    if place.has(LOGS)? {
        clear(directory)?;
        directory.import(read(&place, LOGS)?)?;
        directory.remove(LOGS)?;
    }
    place.has(STATE)
}

#[doc(hidden)]
impl Part {
    /// If the part was restored, clears its directory and passes the bytes of its `Capture` to
    /// `import`. Call this before the handle starts. Blocks on disk I/O.
    pub fn import_state(
        &self,
        import: impl FnOnce(&mut dyn Read) -> io::Result<()>,
    ) -> io::Result<()> {
        let place = self.place();
        if !place.has(STATE)? {
            return Ok(());
        }
        let directory = DataDir::new(place.open()?);
        clear(&directory)?;
        import(&mut read(&place, STATE)?)?;
        directory.remove(STATE)
    }

    /// Returns whether the part was restored as a single node, and waits for the peers to confirm
    /// that.
    #[must_use]
    pub fn is_restore_unconfirmed(&self) -> bool {
        self.0.is_restore_unconfirmed.load(Ordering::Relaxed)
    }

    #[must_use]
    pub fn recovery(&self) -> Option<Recovery> {
        self.0.recovery
    }

    /// Returns whether this host is the survivor of a recovery that has not been confirmed yet.
    #[cfg(feature = "replication")]
    pub(crate) fn is_recovering_survivor(&self) -> bool {
        let pending = self.shared().and_then(|host| host.recoveries.lock().pending(self.name()));
        self.recovery() == Some(Recovery::Survivor) && pending.is_some()
    }

    /// Ends the recovery of a part without peers. Call it once its consequences are durable.
    pub async fn finish_recovery(&self) -> io::Result<()> {
        let place = self.place();
        self.runtime().blocking(move || DataDir::new(place.open()?).remove(RECOVERING)).await?
    }

    /// Keeps later starts from recovering the part again. Call it once the recovery is durable.
    pub(crate) async fn confirm_recovery(&self) -> io::Result<()> {
        let host = self.shared().ok_or_else(|| io::Error::other("the host has stopped"))?;
        host.confirm_recovery(self.name()).await
    }

    pub(crate) async fn confirm_restore(&self) -> io::Result<()> {
        if self.is_restore_unconfirmed() {
            let place = self.place();
            self.runtime().blocking(move || DataDir::new(place.open()?).remove(REGROW)).await??;
            self.0.is_restore_unconfirmed.store(false, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Attached {
    /// Confirms the recovery of the part once it is ready. Returns false while one is pending.
    pub(crate) async fn confirm_recovery(&self) -> bool {
        let Some(host) = self.part.shared() else { return true };
        if host.recoveries.lock().pending(self.part.name()).is_none() {
            return true;
        }
        let has_recovered = self.part.recovery().is_none() || self.status().await.is_ready;
        has_recovered && self.part.confirm_recovery().await.is_ok()
    }
}

/// Returns whether the part was restored at `node` alone, and has not run since. Blocks on disk
/// I/O.
pub(crate) fn is_restore_unconfirmed(place: &Place, node: NodeId) -> io::Result<bool> {
    let text = DataDir::new(place.open()?).read_text(REGROW)?.unwrap_or_default();
    Ok(parse_members(text.trim()).is_some_and(|members| members.contains(&node)))
}

fn read(place: &Place, name: &str) -> io::Result<impl Read + use<>> {
    FileReader::open(place, name).map(BufReader::new)
}

impl FileReader {
    pub(super) fn open(place: &Place, name: &str) -> io::Result<Self> {
        Ok(Self { file: place.open()?.open(name)?, offset: 0 })
    }
}

/// A restore only rewinds.
impl Seek for FileReader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Start(offset) = to else { return Err(io::ErrorKind::Unsupported.into()) };
        self.offset = offset;
        Ok(offset)
    }
}

impl Read for FileReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(self.offset, into)?;
        self.offset += count as u64;
        Ok(count)
    }
}
