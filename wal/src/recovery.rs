//! The findings of recovery, which looks for the files and the end of a log when it is opened.

// A crash can leave an incomplete write at the end of the last segment (a *torn tail*), temporary
// files, and old segments that were about to be deleted. `open` cleans these up. It reads and
// checks everything first, so a log that it refuses as corrupt stays untouched.
//
// `choose` selects the segment files, `survey` reads them, and `tail` repairs a torn tail.
// `salvage` reads what is left of a corrupt log. The documentation of `Wal` explains how a torn
// tail is told from corruption.
//
// Replicas also keep a *sync mark*, a file with the number of synced records. Their log is *in
// doubt* if the tail that is cut off may have held acknowledged records. See `sync_mark`.

mod choose;
mod creation;
mod doubt;
mod edges;
mod garbled;
mod recovered;
mod salvage;
mod scan;
mod survey;
mod tail;
mod tear;

use std::io;
use std::ops::Range;

use quorate_core::Disk;

pub(crate) use self::choose::choose;
use self::creation::create_log;
pub use self::recovered::{Cut, Recovered};
use self::salvage::Salvaged;
pub(crate) use self::scan::{Scan, scan};
use self::survey::{Found, survey};
use crate::config::{Config, Recovery};
pub use crate::error::{Damage, Lost, Unsupported, Why};
use crate::error::{OpenError, WriteError};
use crate::format::header::Header;
use crate::format::name::Name;
use crate::index::Index;
use crate::log::segment::Segments;
use crate::newest;
use crate::reading::source::Source;
use crate::sync_mark::{self, Marking, SyncMark};

/// An open log. It can be changed unless `recovered.read_only` is set.
#[derive(Debug)]
pub(crate) struct Opened<D: Disk> {
    /// `None` if the disk is read-only for this process.
    pub(crate) lock: Option<D::Lock>,
    pub(crate) segments: Segments<D::File>,
    pub(crate) recovered: Recovered,
    /// `None` with [`Marking::Off`].
    pub(crate) mark: Option<SyncMark>,
}

/// Opens the log on `disk`, or creates it.
pub(crate) fn open<D: Disk>(
    disk: &D,
    config: &Config,
    marking: Marking,
) -> Result<Opened<D>, OpenError> {
    config.check()?;
    let lock = match disk.lock(LOCK) {
        Ok(lock) => Some(lock),
        // Without write access, the log can still be opened for reading.
        Err(error) if is_read_only(&error) => None,
        Err(source) if source.kind() == io::ErrorKind::WouldBlock => {
            return Err(OpenError::Locked { path: LOCK.to_owned() });
        }
        Err(source) => return Err(OpenError::Io { doing: "take the lock", source }),
    };

    // Find the segments. If there are none, create a new log.
    let names = disk.list().map_err(doing("list the files"))?;
    let chosen = choose(disk, &names)?;
    let Some(oldest) = contiguous_start(&chosen.names) else {
        return create_log(disk, config, marking, lock, &names);
    };

    // Read and check the files, without changing them.
    let LogFiles { mut found, lost, doubtful, mut broken } =
        read_files(disk, config, &chosen.names, oldest)?;
    found.damaged.extend(chosen.damaged);
    let last = found.segments.active.header.sequence;
    let missing = newest::find_missing(&names, last);
    let mark = check_mark(disk, &names, &found, missing.is_some(), marking)?;

    if let Some(sequence) = missing {
        let first_lost = Some(found.segments.active.content.next_index);
        let damage = Damage::new(Name::plain(sequence), 0, first_lost, Why::Missing);
        found.damaged.push(damage);

        // Peers can replace the newest segment of a marked log, so such a log is only in doubt.
        if marking == Marking::Off {
            if config.recovery != Recovery::Salvage {
                return Err(OpenError::MissingSegment { sequence });
            }
            broken.get_or_insert(damage);
        }
    }

    let mut read_only = broken.map(|damage| WriteError::ReadOnly { damage: Some(damage) });
    if lock.is_none() {
        // A process that can write may have the log open.
        read_only.get_or_insert(WriteError::ReadOnly { damage: None });
    }

    // Delete what a crash has left behind, and repair the tail.
    let mut cut = None;
    if read_only.is_none() {
        let temporary = names.iter().filter(|name| Name::is_temporary(name)).cloned();
        let log_id = found.segments.active.header.log_id;
        let leftovers = find_leftovers(disk, &chosen.names[..oldest], log_id, &mut found.damaged)?;
        let obsolete = chosen.obsolete.iter().chain(&leftovers).map(Name::to_string);
        let active = &mut found.segments.active;
        let repaired = persist_doubt(disk, mark.as_ref()).and_then(|()| {
            sync_replacements(disk, &chosen.obsolete)?;
            for name in temporary.chain(obsolete) {
                disk.remove(&name).map_err(doing("remove an obsolete file"))?;
            }
            tail::repair(disk, config, active, found.torn, &mut cut)
                .map_err(doing("repair the tail"))?;
            newest::reset(disk, &names, last).map_err(doing("note the newest segment"))
        });
        match repaired {
            // The lock file was writable, but the log is not. Fall back to reading.
            Err(OpenError::Io { source, .. }) if is_read_only(&source) => {
                read_only = Some(WriteError::ReadOnly { damage: None });
            }
            result => result?,
        }
    }

    let Found { segments, damaged, .. } = found;
    let content = &segments.active.content;
    let range = Index(content.first_index)..Index(content.next_index);
    let count = segments.sealed.len() as u64 + 1;
    let recovered = Recovered { range, cut, segments: count, damaged, lost, doubtful, read_only };
    Ok(Opened { lock, recovered, segments, mark })
}

/// Compares the end of the log with its mark, and finds out whether it is in doubt. Changes
/// nothing.
fn check_mark<D: Disk>(
    disk: &D,
    names: &[String],
    found: &Found<D::File>,
    lacks_newest: bool,
    marking: Marking,
) -> Result<Option<SyncMark>, OpenError> {
    if marking == Marking::Off {
        return Ok(None);
    }
    let active = &found.segments.active;
    let is_garbled = match found.torn {
        Some(damage) => garbled::is_garbled(active, damage).map_err(doing("read a segment"))?,
        None => false,
    };

    let end = sync_mark::End {
        log_id: active.header.log_id,
        next_index: Index(active.content.next_index),
        is_doubtful: is_garbled || lacks_newest,
    };
    SyncMark::check(disk, names, end, marking).map(Some)
}

/// Records on disk that the log is in doubt, if it is. This must happen before the tail is cut off,
/// because the tail is the only evidence.
fn persist_doubt<D: Disk>(disk: &D, mark: Option<&SyncMark>) -> Result<(), OpenError> {
    match mark {
        Some(mark) => mark.keep_doubt(disk).map_err(doing("note that the log is in doubt")),
        None => Ok(()),
    }
}

/// Syncs the directory before the segments `replaced` are removed. A killed process may have
/// renamed the compacted segment without syncing its name.
fn sync_replacements<D: Disk>(disk: &D, replaced: &[Name]) -> Result<(), OpenError> {
    if replaced.is_empty() {
        return Ok(());
    }
    disk.sync_dir().map_err(doing("sync the directory"))
}

/// The content of the log's files.
struct LogFiles<F> {
    found: Found<F>,
    /// Records that cannot be read. Only a salvage sets this field and the next two.
    lost: Vec<Lost>,
    /// Records that a corrupt frame may have truncated or replaced.
    doubtful: Vec<Range<Index>>,
    /// Corruption that cannot be repaired in place, and so makes the log read-only.
    broken: Option<Damage>,
}

/// Reads the segments without changing them. `names[oldest..]` are the newest segments, whose
/// sequence numbers are consecutive.
fn read_files<D: Disk>(
    disk: &D,
    config: &Config,
    names: &[Name],
    oldest: usize,
) -> Result<LogFiles<D::File>, OpenError> {
    // First try to read the log as an intact one. A salvage must list all corruption, so it also
    // verifies the sealed segments.
    let is_salvage = config.recovery == Recovery::Salvage;
    let mut strict = config.clone();
    strict.verify_sealed |= is_salvage;
    let surveyed = survey(disk, &strict, &names[oldest..]);
    let surveyed = surveyed.and_then(|found| {
        check_complete(disk, config, &found, names[oldest].first)?;
        Ok(found)
    });
    let error = match surveyed {
        Ok(found) => {
            let lost = Vec::new();
            let doubtful = Vec::new();
            return Ok(LogFiles { found, lost, doubtful, broken: None });
        }
        Err(error) => error,
    };

    // The log is not intact. Salvage it, if the caller asked for that.
    if !is_salvage || !matches!(error, OpenError::Corrupt(_) | OpenError::MissingSegment { .. }) {
        return Err(error);
    }
    let log_id = salvage::log_id(disk, names).map_err(doing("read a segment"))?;
    let Some(log_id) = log_id else { return Err(error) };
    let mut salvaged = salvage::salvage(disk, config, &names[oldest..], log_id)?;
    if oldest > 0 && !salvaged.is_all() {
        // The segments before the gap are needed, or nothing else can be read. Include them.
        salvaged = salvage::salvage(disk, config, names, log_id)?;
    }

    let Salvaged { segments, torn, damaged, lost, doubtful, broken } = salvaged;
    check_end(config, Index(segments.active.content.next_index))?;
    Ok(LogFiles { found: Found { segments, torn, damaged }, lost, doubtful, broken })
}

/// Returns those of `names` that can be deleted. `names` are the segments before a gap in the
/// sequence, which an interrupted deletion leaves behind.
fn find_leftovers<D: Disk>(
    disk: &D,
    names: &[Name],
    log_id: u64,
    damaged: &mut Vec<Damage>,
) -> Result<Vec<Name>, OpenError> {
    let mut leftovers = Vec::new();
    for name in names {
        let file = disk.open(&name.to_string()).map_err(doing("open a segment"))?;
        let header =
            Source::peek(&file).and_then(|mut source| Header::read(&mut source, name.merged));
        match header.map_err(doing("read a segment"))? {
            Ok(Ok(header)) if header.log_id == log_id && header.name() == *name => {
                leftovers.push(*name);
            }
            // Never delete a segment of another log, or one in an unsupported format.
            Ok(_) => return Err(OpenError::ForeignSegment { path: name.to_string() }),
            // The header is corrupt, so the file may belong to any log. Report it and keep it.
            Err(why) => damaged.push(Damage::new(*name, 0, None, why)),
        }
    }
    Ok(leftovers)
}

/// Returns whether the disk refuses changes by this process.
pub(crate) fn is_read_only(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}

/// The result that opening a log would have.
#[derive(Debug)]
pub(crate) struct Examined {
    pub(crate) range: Range<Index>,
    pub(crate) torn: Option<Damage>,
    /// Corruption that does not prevent opening.
    pub(crate) damaged: Vec<Damage>,
}

/// Returns the result that opening the log on `disk` would have, without changing anything. `None`
/// if there is no log.
pub(crate) fn examine<D: Disk>(disk: &D, config: &Config) -> Result<Option<Examined>, OpenError> {
    config.check()?;
    let names = disk.list().map_err(doing("list the files"))?;
    let chosen = choose(disk, &names)?;
    let last = chosen.names.last().map_or(0, |name| name.last());
    if let Some(sequence) = newest::find_missing(&names, last) {
        return Err(OpenError::MissingSegment { sequence });
    }
    let Some(oldest) = contiguous_start(&chosen.names) else { return Ok(None) };

    let mut found = survey(disk, config, &chosen.names[oldest..])?;
    check_complete(disk, config, &found, chosen.names[oldest].first)?;
    found.damaged.extend(chosen.damaged);
    let log_id = found.segments.active.header.log_id;
    find_leftovers(disk, &chosen.names[..oldest], log_id, &mut found.damaged)?;
    let content = &found.segments.active.content;
    let range = Index(content.first_index)..Index(content.next_index);
    Ok(Some(Examined { range, torn: found.torn, damaged: found.damaged }))
}

/// The name of the lock file.
pub(crate) const LOCK: &str = "LOCK";

/// Returns a function that wraps an I/O error with the step that failed.
fn doing(doing: &'static str) -> impl Fn(io::Error) -> OpenError {
    move |source| OpenError::Io { doing, source }
}

/// Returns the position of the first segment after the last gap in the sequence numbers, or `None`
/// if there are no segments. `check_complete` decides whether a gap is harmless or means that a
/// segment is missing.
fn contiguous_start(names: &[Name]) -> Option<usize> {
    let mut start = names.len().checked_sub(1)?;
    while start > 0 && names[start - 1].last() + 1 == names[start].first {
        start -= 1;
    }
    Some(start)
}

/// Checks that the segments cover all records from the low-water mark on, and that the end of the
/// log satisfies `config`. `oldest` is the sequence number of the first segment in `found`.
fn check_complete<D: Disk>(
    disk: &D,
    config: &Config,
    found: &Found<D::File>,
    oldest: u64,
) -> Result<(), OpenError> {
    let segments = &found.segments;
    let content = &found.segments.active.content;
    let start = segments
        .sealed
        .first()
        .map_or(segments.active.header.next_index, |first| first.start_index);
    if content.first_index < start {
        // Records above the low-water mark are missing. Segments are deleted only after a higher
        // low-water mark is durable, so a bad tail may have held that synced frame. Such a tail
        // counts as corrupt, not as torn.
        if let Some(damage) = found.torn {
            return Err(OpenError::Corrupt(damage));
        }

        // The higher low-water mark may also have been in a newest segment that was deleted. If the
        // sync mark shows that the log was longer, report that segment as the missing one.
        let last = &segments.active.header;
        let marked_end = sync_mark::marked_end(disk, last.log_id);
        let lacks_end = marked_end.is_some_and(|end| end.0 > content.next_index);
        let sequence = if lacks_end { last.sequence.saturating_add(1) } else { oldest - 1 };
        return Err(OpenError::MissingSegment { sequence });
    }

    if !segments.is_consistent() {
        let name = segments.active.header.name();
        return Err(OpenError::Corrupt(Damage::new(name, content.end, None, Why::Footer)));
    }
    if let Some(damage) = found.torn
        && config.recovery == Recovery::Strict
    {
        return Err(OpenError::Torn(damage));
    }
    check_end(config, Index(content.next_index))
}

/// Checks the end of the log, `found`, against `Config::expect_at_least`.
fn check_end(config: &Config, found: Index) -> Result<(), OpenError> {
    match config.expect_at_least {
        Some(expected) if found < expected => Err(OpenError::TailLost { expected, found }),
        _ => Ok(()),
    }
}
