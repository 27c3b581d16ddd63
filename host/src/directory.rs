//! The owner and the log of a directory.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use quorate_core::{Disk as _, Storage as _, Wire};
use quorate_wal::{Directory, DirectoryLock, IoThread, OpenError, RecordStore};

use crate::{BoxError, Config, Environment, StartError, pins};

/// Locks the directory, and makes this node its owner if it has none.
pub(crate) fn claim(config: &Config, protocol: &str) -> Result<DirectoryLock, StartError> {
    let owner = format!("{} {protocol} {}", config.node, config.cluster);
    let no_data = || StartError::NoData { path: config.data.clone() };
    if !config.creates_directory && !config.data.try_exists().map_err(failed(config))? {
        return Err(no_data());
    }
    let directory = Directory::new(&config.data).map_err(failed(config))?;
    // The lock is a file, which the directory of another owner must not get.
    if !is_owned(config, &directory, &owner)? && !config.creates_directory {
        return Err(no_data());
    }
    let lock = directory.lock(LOCK).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => StartError::InUse { path: config.data.clone() },
        _ => failed(config)(error),
    })?;
    if !is_owned(config, &directory, &owner)? {
        replace_file(&config.data, OWNER, &format!("{owner}\n")).map_err(failed(config))?;
    }
    Ok(lock)
}

/// Notices a log that has lost all its segments. Opening it would begin a new one.
pub(crate) fn check_segments(config: &Config, environment: &Environment) -> Result<(), StartError> {
    let names = Directory::new(&config.data).and_then(|it| it.list()).map_err(failed(config))?;
    let has_mark = names.iter().any(|name| name == "MARK" || name == "DOUBT");
    if has_mark && !has_segments(&names) {
        accept_loss(config, environment)?;
    }
    Ok(())
}

/// Opens the log, and starts the thread that writes it.
pub(crate) fn open_log<R: Wire>(
    config: &Config,
    environment: &Environment,
) -> Result<(RecordStore<R>, IoThread<Directory>), StartError> {
    let directory = || Directory::new(&config.data).map_err(failed(config));
    let names = directory()?.list().map_err(failed(config))?;
    // With this file, the peers would take a new log for the former one.
    if names.iter().any(|name| name == pins::FILE) && !has_segments(&names) {
        accept_loss(config, environment)?;
    }
    let mut settings = quorate_wal::Config::default();
    // No record is read after the replay.
    settings.tail_cache_bytes = 0;
    settings.segment_bytes = SEGMENT_BYTES;
    let store = match RecordStore::open_marked(directory()?, settings.clone()) {
        Ok((store, _)) if !store.is_in_doubt() => store,
        damaged @ (Ok(_) | Err(OpenError::SyncedRecordsLost { .. })) => {
            // An open log holds its lock.
            drop(damaged);
            accept_loss(config, environment)?;
            RecordStore::open_ignoring_mark(directory()?, settings).map_err(failed(config))?.0
        }
        Err(error) => return Err(failed(config)(error)),
    };
    let thread = store.wal().spawn_io_thread().map_err(StartError::Thread)?;
    Ok((store, thread))
}

/// Fails unless the operator accepts the loss of synced records.
pub(crate) fn accept_loss(config: &Config, environment: &Environment) -> Result<(), StartError> {
    if !config.accept_lost_records {
        return Err(StartError::LostRecords { path: config.data.clone() });
    }
    let warning = "the log may have lost records: unset `accept_lost_records` after the next write";
    environment.set_warning(LOST_RECORDS, Some(warning.to_owned()));
    Ok(())
}

/// Warns if the directory was deleted, emptied or moved. Writes to its open files still succeed.
pub(crate) fn check_presence(directory: &Path, environment: &Environment) {
    let is_gone = matches!(directory.join(OWNER).try_exists(), Ok(false));
    let warning = "the data directory was deleted or moved, so a restart loses its data: restart \
                   this node only if the others have a copy, and else save the state first";
    environment.set_warning("directory", is_gone.then(|| warning.to_owned()));
}

pub(crate) fn failed<E: Into<BoxError>>(config: &Config) -> impl FnOnce(E) -> StartError {
    |error| StartError::Open { path: config.data.clone(), source: error.into() }
}

/// Returns `true` for a directory of `owner`, and `false` for one that is free.
fn is_owned(config: &Config, directory: &Directory, owner: &str) -> Result<bool, StartError> {
    let path = config.data.clone();
    let expected = owner.to_owned();
    match read_owner(&path) {
        Ok(found) if found == expected => Ok(true),
        Ok(found) => Err(StartError::OtherOwner { path, expected, found }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let names = directory.list().map_err(failed(config))?;
            if has_segments(&names) {
                // Some cores keep a second log in a subdirectory.
                if read_owner(&path.join("..")).is_ok_and(|found| found == owner) {
                    let reason = "it is a part of this node's directory: use its parent".to_owned();
                    return Err(StartError::Invalid { key: "data", reason });
                }
                return Err(StartError::NoOwner { path, expected });
            }
            if let Some(child) = owned_child(&path, owner) {
                let child = child.display();
                let reason =
                    format!("the data of this node are in {child}: use it, or move it away");
                return Err(StartError::Invalid { key: "data", reason });
            }
            Ok(false)
        }
        Err(error) => Err(failed(config)(error)),
    }
}

fn has_segments(names: &[String]) -> bool {
    names.iter().any(|name| name.ends_with(".wal"))
}

fn read_owner(directory: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(directory.join(OWNER))?.take(OWNER_BYTES_MAX).read_to_end(&mut bytes)?;
    // An operator may have written the file, with a byte-order mark, in UTF-16, or with any spaces.
    bytes.retain(|byte| *byte != 0);
    let words = bytes.split(|byte| !byte.is_ascii_graphic()).filter(|word| !word.is_empty());
    Ok(words.map(String::from_utf8_lossy).collect::<Vec<_>>().join(" "))
}

/// Writes a small file, durably and atomically.
pub(crate) fn replace_file(directory: &Path, name: &str, text: &str) -> io::Result<()> {
    let path = directory.join(name);
    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    Directory::new(directory)?.sync_dir()
}

/// Returns a subdirectory that belongs to `owner`, as `data/1` does if the setting is only `data`.
fn owned_child(directory: &Path, owner: &str) -> Option<PathBuf> {
    let mut children = fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path());
    children.find(|child| read_owner(child).is_ok_and(|found| found == owner))
}

/// The topic of the warning after an accepted loss.
pub(crate) const LOST_RECORDS: &str = "lost records";

/// `quorate::Node` has a file of the same name, so each refuses the directory of the other.
const OWNER: &str = "NODE";
const LOCK: &str = "NODE.lock";

/// Room for an id and two names, in any encoding.
const OWNER_BYTES_MAX: u64 = 1024;

/// Space is freed in whole segments, and most hosted cores have little data.
const SEGMENT_BYTES: u32 = 1 << 20;
