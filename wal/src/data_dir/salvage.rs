//! Replaces the corrupt log of a `RecordStore` by its readable records. Nothing is deleted.
//!
//! The name of one subdirectory is the step that a start continues after a crash:
//!
//! ```text
//! salvage.tmp   gets the new log in new/, and the file LOST; the damaged log is unchanged
//! salvage.out   the damaged files move into it
//! salvage.in    the files of new/ take their place
//! damaged-N     has the damaged files, and LOST
//! ```

use std::error::Error;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::PathBuf;

use quorate_core::Disk as _;

use super::{Contents, DataDir, Place, not_found_as_none};
use crate::config::{Config, Durability, Preallocate};
use crate::disk::Directory;
use crate::error::{OpenError, ReadError};
use crate::format::name::Name;
use crate::index::Index;
use crate::log::Wal;
use crate::maintenance::repair::{CopyError, DamagedLog};
use crate::newest;
use crate::recovery::{LOCK, Recovered};
use crate::sync_mark::{DOUBT, MARK, marked_end};

/// The result of a salvage. Its `Display` is the warning for the operator.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Salvaged {
    /// The subdirectory with the corrupt files.
    place: PathBuf,
    /// The first line of its file `LOST`.
    summary: String,
}

impl DataDir {
    /// Returns whether `error`, or one of its causes, is corruption that a salvage gets past.
    #[must_use]
    pub fn is_salvageable(error: &(dyn Error + 'static)) -> bool {
        let fails_opening = matches!(
            error.downcast_ref(),
            Some(OpenError::Corrupt(_) | OpenError::MissingSegment { .. })
        );
        let fails_replay = matches!(error.downcast_ref(), Some(ReadError::Corrupt(_)));
        fails_opening || fails_replay || error.source().is_some_and(Self::is_salvageable)
    }

    /// Replaces a corrupt log by one with its readable records, which get new indexes. Returns
    /// `None` if at most its tail is bad. Reads the whole log, and needs room for a copy.
    ///
    /// The new log is in doubt, so each start needs consent until the core has written to it. Call
    /// [`resume_salvage`](Self::resume_salvage) first.
    pub fn salvage(&self, config: &Config) -> io::Result<Option<Salvaged>> {
        if self.contents()? != Contents::Log {
            return Ok(None);
        }
        let _lock = self.lock(LOCK)?;
        let log = DamagedLog::open(&self.disk).map_err(with_last_resort)?;
        if !log.needs_salvage() {
            return Ok(None);
        }

        let root = self.place();
        not_found_as_none(root.remove_all(COPYING))?;
        let synced_end = marked_end(&self.disk, log.log_id());
        if let Err(error) = copy_readable(&log, synced_end, &root.join(COPYING), config) {
            // The disk may be full, and other logs need the space.
            _ = root.remove_all(COPYING);
            return Err(error);
        }
        drop(log);

        self.rename_step(COPYING, MOVING_OUT)?;
        self.swap_logs().map(Some)
    }

    /// Finishes a salvage that a crash has interrupted. Each start calls it before it looks at the
    /// log, because half of a log could pass for a whole one.
    pub fn resume_salvage(&self) -> io::Result<Option<Salvaged>> {
        let is_at = |step| self.place().has(step);
        if !is_at(MOVING_OUT)? && !is_at(MOVING_IN)? {
            return Ok(None);
        }
        let _lock = self.lock(LOCK)?;
        self.swap_logs().map(Some)
    }

    fn swap_logs(&self) -> io::Result<Salvaged> {
        // Both logs have the same file names, so the two moves are separate steps.
        let root = self.place();
        if root.has(MOVING_OUT)? {
            move_log(&root, &root.join(MOVING_OUT))?;
            self.rename_step(MOVING_OUT, MOVING_IN)?;
        }

        let moving_in = root.join(MOVING_IN);
        if moving_in.has(NEW)? {
            move_log(&moving_in.join(NEW), &root)?;
            moving_in.remove_all(NEW)?;
        }

        let name = root.unused_name("damaged")?;
        self.rename_step(MOVING_IN, &name)?;
        let damaged = Self::new(root.join(&name).open()?);
        let report = damaged.read(REPORT)?.unwrap_or_default();
        let summary = String::from_utf8_lossy(&report).lines().next().unwrap_or_default().into();
        Ok(Salvaged { place: damaged.path().to_owned(), summary })
    }

    fn rename_step(&self, step: &str, next: &str) -> io::Result<()> {
        let root = self.place();
        root.move_entry(step, &root, next)?;
        self.disk.sync_dir()
    }
}

impl fmt::Display for Salvaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the log was corrupt ({}): {} has its files, and lists the losses in {REPORT}",
            self.summary,
            self.place.display()
        )
    }
}

/// Adds the remaining remedy if even a salvage finds the log corrupt.
fn with_last_resort(error: CopyError) -> io::Error {
    if let CopyError::Read(source) = &error
        && let Some(cause) = source.get_ref().filter(|cause| DataDir::is_salvageable(*cause))
    {
        return io::Error::other(format!(
            "no record can be salvaged ({cause}): restore a backup, or empty the directory to \
             start without its data"
        ));
    }
    io::Error::other(error)
}

fn copy_readable(
    log: &DamagedLog<'_, Directory>,
    synced_end: Option<Index>,
    to: &Place,
    config: &Config,
) -> io::Result<()> {
    let place = DataDir::create(to)?;
    let new = DataDir::create(to.join(NEW))?;
    let config = Config {
        // With the same id, the file `HISTORY` stays valid, and keeps the claims of the peers.
        seed: Some(log.log_id()),
        durability: Durability::Never,
        preallocate: Preallocate::None,
        ..config.clone()
    };
    let (copy, _) = Wal::open_on(new.place().open()?, config).map_err(io::Error::other)?;

    let gaps = log.read(|_, record| {
        copy.append(record).and_then(|ack| ack.wait()).map_err(CopyError::Write)?;
        Ok(())
    });
    let gaps = gaps.map_err(io::Error::other)?;
    copy.close().map_err(io::Error::other)?;

    new.replace(DOUBT, &[])?;
    place.replace(REPORT, report(&log.recovered, &gaps, synced_end).as_bytes())
}

fn report(recovered: &Recovered, gaps: &[Range<Index>], synced_end: Option<Index>) -> String {
    let count = |range: &Range<Index>| range.end.0 - range.start.0;
    let lost: u64 = gaps.iter().map(count).sum();
    let lost_end = synced_end.map(|end| recovered.range.end..end).filter(|it| !it.is_empty());
    let tail = match (&lost_end, &recovered.cut) {
        (Some(newest), _) => format!(", and at least the newest {}", count(newest)),
        (None, Some(_)) => ", and a bad tail".to_owned(),
        (None, None) => String::new(),
    };

    let mut text = format!("lost {lost} of {} records{tail}\n", count(&recovered.range));
    for gap in gaps.iter().chain(&lost_end) {
        text += &format!("lost: records {} to {}\n", gap.start.0, gap.end.0 - 1);
    }

    let mut causes = recovered.damaged.clone();
    causes.extend(recovered.lost.iter().map(|lost| lost.damage));
    causes.extend(recovered.cut.iter().map(|cut| cut.damage));
    causes.dedup();
    for damage in causes {
        text += &format!("damage: {damage}\n");
    }
    text
}

fn move_log(from: &Place, to: &Place) -> io::Result<()> {
    let source = from.open()?;
    for name in source.list()? {
        let is_numbered = Name::parse(&name).is_some() || newest::parse(&name).is_some();
        if is_numbered || name == MARK || name == DOUBT {
            from.move_entry(&name, to, &name)?;
        }
    }
    to.open()?.sync_dir()?;
    source.sync_dir()
}

const COPYING: &str = "salvage.tmp";
const MOVING_OUT: &str = "salvage.out";
const MOVING_IN: &str = "salvage.in";
const NEW: &str = "new";
const REPORT: &str = "LOST";
