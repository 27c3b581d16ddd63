//! Finishes a restore or a recovery, when its part is opened.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read};
use std::time::Duration;

use quorate_core::{Disk as _, File as _, NodeId};
use quorate_wal::DirectoryFile;
use quorate_wal::data_dir::{DataDir, Place};

use super::{ALL_PARTS, LOGS, RECOVER, REGROW, STATE, SURVIVOR, clear};
use crate::host::catalog::{members_text, parse_members, text_of};
use crate::host::{Attached, MemberChange, Part};

/// The role of a part in a recovery.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "each family must handle a new case")]
pub enum Recovery {
    /// It has the data with which the cluster continues.
    Survivor,
    /// The operator accepts that it lacks data.
    AcceptsLoss,
}

/// The parts that this start of a host recovers.
#[derive(Default)]
pub(crate) struct Recoveries {
    wanted: BTreeMap<String, Recovery>,
    taken: BTreeSet<String>,
}

struct FileReader {
    file: DirectoryFile,
    offset: u64,
}

impl Recoveries {
    /// Deletes the note at once. A later start must not recover again: that would drop the members
    /// that were added meanwhile, and their newest writes.
    pub(crate) fn take_from(directory: &DataDir) -> io::Result<Self> {
        let Some(bytes) = directory.read(RECOVER)? else { return Ok(Self::default()) };
        directory.remove(RECOVER)?;

        let mut wanted = BTreeMap::new();
        for (name, role) in text_of(&bytes).lines().filter_map(|line| line.split_once(' ')) {
            // A later command overrides the earlier ones.
            if name == ALL_PARTS {
                wanted.clear();
            }
            let role = if role == SURVIVOR { Recovery::Survivor } else { Recovery::AcceptsLoss };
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

/// Makes the logs of a restored part. Returns whether the part still has to import a state. Blocks.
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
    /// Calls `import` with the pieces of its `Capture`, if the part was restored. The directory has
    /// no other data then. Call it before the handle starts. Blocks.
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

    /// Returns whether the part is a restored cluster of one that is still held.
    #[must_use]
    pub fn is_restore_unconfirmed(&self) -> bool {
        self.0.regrowing.lock().contains(&self.node())
    }

    #[must_use]
    pub fn recovery(&self) -> Option<Recovery> {
        self.0.recovery
    }
}

impl Attached {
    /// Adds the other members to a restored cluster of one. Ends at once for all other parts.
    pub(crate) async fn add_members_after_restore(&self) {
        let part = &self.part;
        while self.next_to_regrow().is_some() && part.wait_for_release().await.is_err() {}

        while let Some(node) = self.next_to_regrow() {
            // A host that the operator has removed meanwhile is skipped.
            if let Some(address) = part.hosts().remove(&node) {
                let adding = self.operations.change(MemberChange::Add { node, address });
                if part.runtime().within(ADD_WITHIN, adding).await != Some(Ok(())) {
                    // A host that is down must not keep the others waiting.
                    part.0.regrowing.lock().rotate_left(1);
                    part.runtime().sleep(RETRY_AFTER).await;
                    continue;
                }
            }

            // After a failure, the next start adds this member again, which changes nothing.
            if part.note_regrown(node).await.is_err() {
                part.0.regrowing.lock().retain(|member| *member != node);
            }
        }
    }

    fn next_to_regrow(&self) -> Option<NodeId> {
        self.part.0.regrowing.lock().first().copied()
    }
}

impl Part {
    /// Stores that `node` needs no adding. For the own node, that confirms the restore.
    pub(crate) async fn note_regrown(&self, node: NodeId) -> io::Result<()> {
        let mut members: BTreeSet<NodeId> = self.0.regrowing.lock().iter().copied().collect();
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
        self.0.regrowing.lock().retain(|member| *member != node);
        Ok(())
    }
}

/// Returns the members that a restored cluster of one has yet to add. Blocks.
pub(crate) fn read_regrowing(place: &Place) -> io::Result<Vec<NodeId>> {
    let bytes = DataDir::new(place.open()?).read(REGROW)?.unwrap_or_default();
    Ok(parse_members(text_of(&bytes).trim()).into_iter().flatten().collect())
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

/// A change continues after this time, and is awaited again later.
const ADD_WITHIN: Duration = Duration::from_secs(60);

const RETRY_AFTER: Duration = Duration::from_secs(1);
