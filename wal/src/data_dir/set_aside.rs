//! Moves the files of a directory that was rolled back into a subdirectory. Nothing is deleted.
//!
//! ```text
//! create set-aside.tmp --> move the files into it --> rename it to set-aside-N
//! ```
//!
//! A partly moved log cannot be opened, so each start first finishes an interrupted move.

use std::io;
use std::path::PathBuf;

use quorate_core::Disk as _;

use super::history_file::HISTORY;
use super::reserve::RESERVE;
use super::{DataDir, HOST_DIRECTORY, PART, Place};
use crate::format::name::Name;
use crate::newest;
use crate::recovery::LOCK;
use crate::sync_mark::{DOUBT, MARK};

impl DataDir {
    /// Moves the log, its history, and the other entries that `is_data` selects. Returns their new
    /// place. Close the logs first.
    pub fn set_aside(&self, is_data: impl Fn(&str) -> bool) -> io::Result<PathBuf> {
        let _lock = self.lock(LOCK)?;
        let root = self.place();
        let unfinished = root.join(UNFINISHED).create()?;

        for name in root.entries()? {
            let stays =
                [LOCK, RESERVE, PART, HOST_DIRECTORY].contains(&&*name) || name.starts_with(PREFIX);
            if !stays && (belongs_to_log(&name) || is_data(&name)) {
                root.move_entry(&name, &unfinished.place(), &name)?;
            }
        }
        unfinished.sync_dir()?;
        self.disk.sync_dir()?;
        // Some systems rename no directory that is open.
        drop(unfinished);

        let name = root.unused_name(PREFIX)?;
        root.move_entry(UNFINISHED, &root, &name)?;
        self.disk.sync_dir()?;
        Ok(self.path().join(name))
    }

    /// Finishes a call of [`set_aside`](Self::set_aside) that a crash has interrupted. Entries
    /// that `is_data` does not select stay, even if the interrupted call would have moved them.
    pub fn resume_set_aside(&self, is_data: impl Fn(&str) -> bool) -> io::Result<()> {
        if self.place().has(UNFINISHED)? {
            self.set_aside(is_data)?;
        }
        Ok(())
    }
}

/// The files that a run has set aside at its start.
#[derive(Clone)]
pub(super) struct SetAside {
    pub(super) root: Place,
    pub(super) path: PathBuf,
}

impl SetAside {
    /// Returns whether the operator has deleted them. Blocks on disk I/O.
    pub(super) fn is_deleted(&self) -> bool {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        matches!(self.root.has(&name), Ok(false))
    }

    pub(super) fn warning(&self) -> String {
        format!(
            "the data directory was an old copy, so this node is rebuilt from its peers: delete \
             {} once it has caught up",
            self.path.display()
        )
    }
}

fn belongs_to_log(name: &str) -> bool {
    let is_segment = Name::parse(name).is_some() || Name::is_temporary(name);
    let is_note = newest::parse(name).is_some() || [MARK, DOUBT, HISTORY].contains(&name);
    is_segment || is_note || name.ends_with(".cut")
}

const PREFIX: &str = "set-aside";
/// Starts with `PREFIX`, so that it is never moved itself.
const UNFINISHED: &str = "set-aside.tmp";
