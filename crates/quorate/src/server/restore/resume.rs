//! Finishes a restore or a recovery when its part is opened. The parent module describes the files
//! that are read here.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read};
use std::time::Duration;

use quorate_core::{Disk as _, File as _, NodeId};
use quorate_wal::data_dir::{DataDir, Place};
use quorate_wal::disk::DirectoryFile;

use super::{ALL_PARTS, ANEW, LOGS, RECOVER, RECOVERING, REGROW, STATE, SURVIVOR, clear};
use crate::server::catalog::{members_text, parse_members};
use crate::server::{Attached, MemberChange, Part};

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
}

/// Adapts a file with positional reads to `Read`.
struct FileReader {
    file: DirectoryFile,
    offset: u64,
}

impl Recoveries {
    /// Reads and deletes `host.recover`. A later start must not recover again, because that would
    /// drop the members added since, along with their newest writes.
    pub(crate) fn take_from(directory: &DataDir) -> io::Result<Self> {
        let Some(text) = directory.read_text(RECOVER)? else { return Ok(Self::default()) };
        directory.remove(RECOVER)?;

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
        Ok(Self { wanted, taken: BTreeSet::new() })
    }

    /// Returns the parts that continue from the data of this host, or `*` for all.
    pub(crate) fn survivors(&self) -> BTreeSet<String> {
        let wanted = self.wanted.iter().filter(|(_, role)| **role == Recovery::Survivor);
        wanted.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the role of a part that is to be recovered, but only once.
    pub(crate) fn take(&mut self, name: &str) -> Option<Recovery> {
        let role = *self.wanted.get(name).or_else(|| self.wanted.get(ALL_PARTS))?;
        let is_first = self.taken.insert(name.to_owned());
        is_first.then_some(role)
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
        self.0.pending_members.lock().contains(&self.node())
    }

    #[must_use]
    pub fn recovery(&self) -> Option<Recovery> {
        self.0.recovery
    }

    /// Ends the recovery of a part without peers. Call it once its consequences are durable.
    pub async fn finish_recovery(&self) -> io::Result<()> {
        let place = self.place();
        self.runtime().blocking(move || DataDir::new(place.open()?).remove(RECOVERING)).await?
    }
}

impl Attached {
    /// Adds the other members to a part that was restored as a single node. Returns at once for any
    /// other part.
    pub(crate) async fn add_members_after_restore(&self) {
        let part = &self.part;

        // Wait until the restore is confirmed. Each call times out after 10 s.
        while self.next_pending_member().is_some() && part.wait_for_release().await.is_err() {}

        while let Some(node) = self.next_pending_member() {
            // A host that the operator has removed meanwhile is skipped.
            if let Some(address) = part.hosts().remove(&node) {
                let adding = self.operations.change(MemberChange::Add { node, address });
                if part.runtime().within(ADD_WITHIN, adding).await != Some(Ok(())) {
                    // Move this host to the back of the queue, so that it does not block the
                    // others.
                    part.0.pending_members.lock().rotate_left(1);
                    part.runtime().sleep(RETRY_AFTER).await;
                    continue;
                }
            }

            // If the list cannot be saved, the next start adds this member again, which is
            // harmless.
            if part.remove_pending_member(node).await.is_err() {
                part.0.pending_members.lock().retain(|member| *member != node);
            }
        }
    }

    fn next_pending_member(&self) -> Option<NodeId> {
        self.part.0.pending_members.lock().first().copied()
    }
}

impl Part {
    /// Durably removes `node` from the pending members. Removing this node confirms the restore.
    pub(crate) async fn remove_pending_member(&self, node: NodeId) -> io::Result<()> {
        let mut members: BTreeSet<NodeId> = self.0.pending_members.lock().iter().copied().collect();
        if !members.remove(&node) {
            return Ok(());
        }

        let place = self.place();
        let save = move || {
            let directory = DataDir::new(place.open()?);
            if members.is_empty() {
                return directory.remove(REGROW);
            }
            directory.replace(REGROW, members_text(&members).as_bytes())
        };
        self.runtime().blocking(save).await??;
        self.0.pending_members.lock().retain(|member| *member != node);
        Ok(())
    }
}

/// Returns the members that a restored part has yet to add. Blocks on disk I/O.
pub(crate) fn read_pending_members(place: &Place) -> io::Result<Vec<NodeId>> {
    let text = DataDir::new(place.open()?).read_text(REGROW)?.unwrap_or_default();
    Ok(parse_members(text.trim()).into_iter().flatten().collect())
}

fn read(place: &Place, name: &str) -> io::Result<impl Read + use<>> {
    Ok(BufReader::new(FileReader { file: place.open()?.open(name)?, offset: 0 }))
}

impl Read for FileReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(self.offset, into)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// How long to wait for one member. The change continues after this, and is awaited again later.
const ADD_WITHIN: Duration = Duration::from_secs(60);

const RETRY_AFTER: Duration = Duration::from_secs(1);
