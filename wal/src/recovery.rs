//! Opening a log: finding its files and its end, and repairing a torn tail.
//!
//! The documentation of `Wal` describes the steps, and `sync_mark` the files of replicas.

mod choose;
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
pub use self::recovered::{Cut, Recovered};
use self::salvage::Salvaged;
pub(crate) use self::scan::{Scan, scan};
use self::survey::{Found, survey};
use crate::config::{Config, Recovery};
use crate::error::{Damage, Lost, OpenError, Why, WriteError};
use crate::format::header::Header;
use crate::format::name::Name;
use crate::index::Index;
use crate::log::create;
use crate::log::segment::{Active, Segments};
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
        Err(error) if is_read_only(&error) => None,
        Err(source) if source.kind() == io::ErrorKind::WouldBlock => {
            return Err(OpenError::Locked { path: LOCK.to_owned() });
        }
        Err(source) => return Err(OpenError::Io { doing: "take the lock", source }),
    };
    let names = disk.list().map_err(doing("list the files"))?;
    let chosen = choose(disk, &names)?;
    let Some(oldest) = oldest_of(&chosen.names) else {
        if lock.is_none() {
            // A process that can write may be about to create one.
            return Err(doing("create the log")(io::ErrorKind::PermissionDenied.into()));
        }
        check_end(config, Index(1))?;
        let mark = sync_mark::begin(disk, &names, marking).map_err(doing("remove the mark"))?;
        return Ok(Opened { mark, ..begin(disk, config, lock, &names)? });
    };
    let LogFiles { mut found, lost, doubtful, broken } =
        read_files(disk, config, &chosen.names, oldest)?;
    found.damaged.extend(chosen.damaged);
    let mark = check_mark(disk, &names, &found, marking)?;
    let mut read_only = broken.map(|damage| WriteError::ReadOnly { damage: Some(damage) });
    if lock.is_none() {
        // A process that can write may have the log open.
        read_only.get_or_insert(WriteError::ReadOnly { damage: None });
    }
    let mut cut = None;
    if read_only.is_none() {
        let temporary = names.iter().filter(|name| Name::is_temporary(name)).cloned();
        let log_id = found.segments.active.header.log_id;
        let dead = find_leftovers(disk, &chosen.names[..oldest], log_id, &mut found.damaged)?;
        let obsolete = chosen.obsolete.iter().chain(&dead).map(Name::to_string);
        let active = &mut found.segments.active;
        let whole = keep_doubt(disk, mark.as_ref()).and_then(|()| {
            keep_names(disk, &chosen.obsolete)?;
            for name in temporary.chain(obsolete) {
                disk.remove(&name).map_err(doing("remove an obsolete file"))?;
            }
            tail::repair(disk, config, active, found.torn, &mut cut)
                .map_err(doing("repair the tail"))
        });
        match whole {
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
        is_garbled,
    };
    SyncMark::check(disk, names, end, marking).map(Some)
}

/// Makes a doubt durable. The tail is its only evidence, so this comes before the cut.
fn keep_doubt<D: Disk>(disk: &D, mark: Option<&SyncMark>) -> Result<(), OpenError> {
    match mark {
        Some(mark) => mark.keep_doubt(disk).map_err(doing("note that the log is in doubt")),
        None => Ok(()),
    }
}

/// Syncs the folder before the segments `replaced` are removed. A killed process may have renamed
/// the compacted segment without syncing its name.
fn keep_names<D: Disk>(disk: &D, replaced: &[Name]) -> Result<(), OpenError> {
    if replaced.is_empty() {
        return Ok(());
    }
    disk.sync_dir().map_err(doing("sync the folder"))
}

/// The content of the log's files.
struct LogFiles<F> {
    found: Found<F>,
    lost: Vec<Lost>,
    doubtful: Vec<Range<Index>>,
    broken: Option<Damage>,
}

/// Reads the files. Their sequences have no gap from `names[oldest]` on. Changes nothing.
fn read_files<D: Disk>(
    disk: &D,
    config: &Config,
    names: &[Name],
    oldest: usize,
) -> Result<LogFiles<D::File>, OpenError> {
    let is_salvage = config.recovery == Recovery::Salvage;
    let mut strict = config.clone();
    strict.verify_sealed |= is_salvage;
    let looked = survey(disk, &strict, &names[oldest..]);
    let looked = looked.and_then(|found| {
        check_complete(disk, config, &found, names[oldest].first)?;
        Ok(found)
    });
    let error = match looked {
        Ok(found) => {
            let lost = Vec::new();
            let doubtful = Vec::new();
            return Ok(LogFiles { found, lost, doubtful, broken: None });
        }
        Err(error) => error,
    };
    if !is_salvage || !matches!(error, OpenError::Corrupt(_) | OpenError::MissingSegment { .. }) {
        return Err(error);
    }
    let log_id = salvage::log_id(disk, names).map_err(doing("read a segment"))?;
    let Some(log_id) = log_id else { return Err(error) };
    let mut salvaged = salvage::salvage(disk, config, &names[oldest..], log_id)?;
    if 0 < oldest && !salvaged.is_all() {
        // The segments before the gap are needed, or nothing else can be read. Include them.
        salvaged = salvage::salvage(disk, config, names, log_id)?;
    }
    let Salvaged { segments, torn, damaged, lost, doubtful, broken } = salvaged;
    check_end(config, Index(segments.active.content.next_index))?;
    Ok(LogFiles { found: Found { segments, torn, damaged }, lost, doubtful, broken })
}

/// Returns the segments before a gap that an interrupted removal left. Refuses segments of another
/// log. Segments with a damaged header may belong to any log, so they are reported and stay.
fn find_leftovers<D: Disk>(
    disk: &D,
    names: &[Name],
    log_id: u64,
    damaged: &mut Vec<Damage>,
) -> Result<Vec<Name>, OpenError> {
    let mut dead = Vec::new();
    for name in names {
        let file = disk.open(&name.to_string()).map_err(doing("open a segment"))?;
        let header = Source::peek(&file).and_then(|mut it| Header::read(&mut it, name.merged));
        match header.map_err(doing("read a segment"))? {
            Ok(Ok(header)) if header.log_id == log_id && header.name() == *name => dead.push(*name),
            Ok(_) => return Err(OpenError::ForeignSegment { path: name.to_string() }),
            Err(why) => damaged.push(Damage::new(*name, 0, None, why)),
        }
    }
    Ok(dead)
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
    /// Damage that does not prevent opening.
    pub(crate) damaged: Vec<Damage>,
}

/// Returns the result that opening the log on `disk` would have, without changing anything. `None`
/// if there is no log.
pub(crate) fn examine<D: Disk>(disk: &D, config: &Config) -> Result<Option<Examined>, OpenError> {
    config.check()?;
    let names = disk.list().map_err(doing("list the files"))?;
    let chosen = choose(disk, &names)?;
    let Some(oldest) = oldest_of(&chosen.names) else { return Ok(None) };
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

fn doing(doing: &'static str) -> impl Fn(io::Error) -> OpenError {
    move |source| OpenError::Io { doing, source }
}

/// Returns the position of the first name after the last gap. Earlier segments are left from an
/// interrupted removal, or some are missing: see `check_complete`.
fn oldest_of(names: &[Name]) -> Option<usize> {
    let last = names.len().checked_sub(1)?;
    let is_joined = |at: &usize| names[*at - 1].last() + 1 == names[*at].first;
    Some(last - (1..=last).rev().take_while(is_joined).count())
}

/// Creates a log.
fn begin<D: Disk>(
    disk: &D,
    config: &Config,
    lock: Option<D::Lock>,
    names: &[String],
) -> Result<Opened<D>, OpenError> {
    for name in names.iter().filter(|name| Name::is_temporary(name)) {
        disk.remove(name).map_err(doing("remove an obsolete file"))?;
    }
    let header = Header {
        log_id: config.seed.unwrap_or_else(random_id),
        sequence: 1,
        merged: None,
        next_index: 1,
        first_index: 1,
        previous_crc: 0,
        state: config.initial_state.clone(),
    };
    let begun = create::new_segment(disk, &header).and_then(|made| {
        made.publish(disk).inspect_err(|_| {
            made.discard(disk);
            // The file may have its final name already. Remove it, so that the next opening does
            // not find a log.
            _ = disk.remove(&header.name().to_string());
        })?;
        Ok(made.file)
    });
    let file = begun.map_err(|it| doing("create the log")(it.into()))?;
    let active = Active::new(header, file);
    let segments = Segments::new(active, config.footer_cache_bytes);
    let recovered = Recovered {
        range: Index(1)..Index(1),
        cut: None,
        segments: 1,
        damaged: Vec::new(),
        lost: Vec::new(),
        doubtful: Vec::new(),
        read_only: None,
    };
    Ok(Opened { lock, segments, recovered, mark: None })
}

/// Returns a random number. The standard library offers no other source of random bits.
fn random_id() -> u64 {
    use std::hash::{BuildHasher as _, Hasher as _, RandomState};
    RandomState::new().build_hasher().finish()
}

fn check_complete<D: Disk>(
    disk: &D,
    config: &Config,
    found: &Found<D::File>,
    oldest: u64,
) -> Result<(), OpenError> {
    let segments = &found.segments;
    let content = &found.segments.active.content;
    let start =
        segments.sealed.first().map_or(segments.active.header.next_index, |it| it.start_index);
    if content.first_index < start {
        // A segment is removed only after the new low-water mark is durable. If the tail is damaged
        // and the mark is missing, it was in the tail.
        if let Some(damage) = found.torn {
            return Err(OpenError::Corrupt(damage));
        }
        // The same holds for a deleted last segment. The removed ones only seem to be missing.
        let last = &segments.active.header;
        let marked_end = sync_mark::marked_end(disk, last.log_id);
        let lacks_end = marked_end.is_some_and(|end| end.0 > content.next_index);
        let sequence = if lacks_end { last.sequence.saturating_add(1) } else { oldest - 1 };
        return Err(OpenError::MissingSegment { sequence });
    }
    if !segments.is_complete() {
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

fn check_end(config: &Config, found: Index) -> Result<(), OpenError> {
    match config.expect_at_least {
        Some(expected) if found < expected => Err(OpenError::TailLost { expected, found }),
        _ => Ok(()),
    }
}
