//! Moves the files of a directory that has gone back into a subdirectory. Nothing is deleted.
//!
//! ```text
//! create set-aside.tmp --> move the files into it --> rename it to set-aside-N
//! ```
//!
//! Half of a log does not open, so each start first finishes an interrupted move.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use quorate_core::Disk as _;

use super::DataDir;
use super::history_file::HISTORY;
use super::reserve::RESERVE;
use crate::disk::Directory;
use crate::format::name::Name;
use crate::recovery::LOCK;
use crate::sync_mark::{DOUBT, MARK};

impl DataDir {
    /// Moves the log, its history, and the other entries that `is_data` selects. Returns their new
    /// place. Close the logs first.
    pub fn set_aside(&self, is_data: impl Fn(&str) -> bool) -> io::Result<PathBuf> {
        let _lock = self.lock(LOCK)?;
        let unfinished = Directory::new(self.path().join(UNFINISHED))?;

        let entries: Vec<_> = fs::read_dir(self.path())?.collect::<Result<_, _>>()?;
        for name in entries.iter().filter_map(|entry| entry.file_name().into_string().ok()) {
            let stays = name == LOCK || name == RESERVE || name.starts_with(PREFIX);
            if !stays && (belongs_to_log(&name) || is_data(&name)) {
                fs::rename(self.path().join(&name), unfinished.path().join(&name))?;
            }
        }
        unfinished.sync_dir()?;
        self.disk.sync_dir()?;
        // Some systems rename no directory that is open.
        drop(unfinished);

        let mut places = (1..).map(|number: u64| self.path().join(format!("{PREFIX}-{number}")));
        let place = places.find(|place| !place.exists()).unwrap_or_default();
        fs::rename(self.path().join(UNFINISHED), &place)?;
        self.disk.sync_dir()?;
        Ok(place)
    }

    /// Finishes a call of [`set_aside`](Self::set_aside) that a crash has interrupted.
    pub fn resume_set_aside(&self, is_data: impl Fn(&str) -> bool) -> io::Result<()> {
        if self.path().join(UNFINISHED).try_exists()? {
            self.set_aside(is_data)?;
        }
        Ok(())
    }

    /// Returns the warning of a run that has begun by setting its files aside.
    #[must_use]
    pub fn rebuild_warning(place: &Path) -> String {
        format!(
            "the data directory was an old copy, so this node is rebuilt from its peers: delete \
             {} once it has caught up",
            place.display()
        )
    }
}

fn belongs_to_log(name: &str) -> bool {
    let is_segment = Name::parse(name).is_some() || Name::is_temporary(name);
    is_segment || name.ends_with(".cut") || [MARK, DOUBT, HISTORY].contains(&name)
}

const PREFIX: &str = "set-aside";
const UNFINISHED: &str = "set-aside.tmp";
