//! The files that a node keeps beside its log.
//!
//! `docs/FORMAT.md` lists them.
//!
//! Each function that writes expects that the caller has opened the log, which locks the directory.

use std::io;
use std::path::{Path, PathBuf};

use quorate_consensus::{Index, LogId, Term};
use quorate_core::{DecodeError, Disk as _, File as _};
use quorate_wal::Wal;
use quorate_wal::data_dir::{Contents, DataDir, OnRollback, RunConfig, Upkeep};
use quorate_wal::disk::DirectoryLock;

use crate::engine::config::NodeConfig;
use crate::engine::error::StartError;
use crate::engine::protocol::directory_numbers::DirectoryNumbers;

/// Whether an operator accepts that the directory lacks records.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Consent {
    None,
    Recovery,
}

/// Does what a start must do before it looks at the log: it checks the owner of the directory,
/// and finishes an interrupted rebuild.
pub(crate) fn prepare(config: &NodeConfig) -> Result<(), StartError> {
    check_node(config)?;
    if exists(config, YIELDED)? && has_log(config)? {
        let reason = "it belongs to a second cluster, which has yielded to the working one: move \
                      the directory away, or stop that cluster and run `quorate recover`";
        return Err(StartError::OtherState { path: config.data.clone(), reason });
    }

    let Some(directory) = find(config)? else { return Ok(()) };
    directory.use_reserve();
    directory.resume_set_aside(data_filter(config)?).map_err(failed(config.data.clone()))
}

/// Checks that the directory is not that of another node, or of an unfinished restore. Changes
/// nothing.
pub(crate) fn check_owner(config: &NodeConfig) -> Result<(), StartError> {
    if is_sharded(config)? {
        let reason = "it is sharded, or has the backup of a sharded cluster, so only \
                      `Shards::start` opens it";
        return Err(StartError::OtherState { path: config.data.clone(), reason });
    }
    check_node(config)
}

/// Checks that the directory is empty, or belongs to this node of a sharded cluster.
#[doc(hidden)]
pub fn check_sharded(config: &NodeConfig) -> Result<(), StartError> {
    check_node(config)?;
    if exists(config, NODE)? && !exists(config, SHARDS)? {
        let reason = "it has no file SHARDS: bring that back if it was deleted; otherwise it \
                      belongs to a `Node`, and shards begin empty, or from the \
                      backup of a sharded cluster";
        return Err(StartError::OtherState { path: config.data.clone(), reason });
    }
    Ok(())
}

#[doc(hidden)]
pub fn is_sharded(config: &NodeConfig) -> Result<bool, StartError> {
    exists(config, SHARDS)
}

#[doc(hidden)]
pub fn write_sharded(config: &NodeConfig) -> Result<(), StartError> {
    if !exists(config, SHARDS)? {
        write(config, SHARDS, "This node belongs to a sharded cluster.\n")?;
    }
    write_owner(config)
}

pub(crate) fn check_node(config: &NodeConfig) -> Result<(), StartError> {
    if exists(config, RESTORING)? {
        return Err(StartError::HalfRestored { path: config.data.clone() });
    }
    let Some(directory) = find(config)? else { return Ok(()) };
    let node = config.node;

    match directory.owner().map_err(failed(config.data.join(NODE)))? {
        Some(found) if found.is_empty() => {
            let message =
                format!("it is empty: write `{node}` into it if these data are of {node}");
            Err(failed(config.data.join(NODE))(io::Error::new(io::ErrorKind::InvalidData, message)))
        }
        Some(found) if found != node.to_string() => {
            Err(StartError::OtherNode { path: config.data.clone(), node, found })
        }
        _ => Ok(()),
    }
}

/// Returns whether the directory has a segment of a log. A directory that cannot be listed is an
/// error, because a start without a log deletes the other files.
pub(crate) fn has_log(config: &NodeConfig) -> Result<bool, StartError> {
    Ok(contents(config)? == Contents::Log)
}

/// Takes the lock that an open log holds. A node may still run although its log was deleted.
pub(crate) fn lock(config: &NodeConfig) -> Result<DirectoryLock, StartError> {
    open(config)?.lock_log().map_err(failed(config.data.clone()))
}

/// Checks that this process may write each segment.
pub(crate) fn check_writable(config: &NodeConfig) -> Result<(), StartError> {
    match find(config)?.and_then(|directory| directory.find_unwritable()) {
        Some((path, error)) => Err(failed(path)(error)),
        None => Ok(()),
    }
}

/// Keeps a directory whose segments were deleted from bootstrapping a cluster. Call it before a new
/// log removes the mark of the former one, which is the only evidence.
pub(crate) fn note_lost_log(config: &NodeConfig) -> Result<(), StartError> {
    if contents(config)? == Contents::LostLog { write_rejoin(config) } else { Ok(()) }
}

#[doc(hidden)]
pub fn has_lost_log(config: &NodeConfig) -> Result<bool, StartError> {
    exists(config, REJOIN)
}

/// Moves the data of an old copy into a subdirectory, and returns its path. The log must be closed.
pub(crate) fn set_aside(config: &NodeConfig) -> Result<PathBuf, StartError> {
    write_rejoin(config)?;
    open(config)?.set_aside(data_filter(config)?).map_err(failed(config.data.clone()))
}

/// Reads the history of the directory whose log is `log`.
pub(crate) fn open_upkeep(
    config: &NodeConfig,
    log: Wal,
    consent: Consent,
) -> Result<Upkeep, StartError> {
    let is_sharded = exists(config, SHARDS)?;
    let settings = RunConfig {
        on_rollback: OnRollback::Rebuild,
        last_resort: if is_sharded { SHARDED_LAST_RESORT } else { LAST_RESORT },
        accepts_loss: consent == Consent::Recovery,
        run_id: config.runtime().random(),
        wall_millis: config.runtime().wall_millis(),
    };

    let upkeep =
        Upkeep::open(open(config)?, vec![log], settings).map_err(failed(config.data.clone()))?;
    upkeep.run().stand_back_after_forks(if is_sharded { SHARDED_FORK_REMEDY } else { FORK_REMEDY });
    Ok(upkeep)
}

pub(crate) fn write_owner(config: &NodeConfig) -> Result<(), StartError> {
    if exists(config, NODE)? {
        return Ok(());
    }
    open(config)?.set_owner(&config.node.to_string()).map_err(failed(config.data.join(NODE)))
}

pub(crate) fn is_replaced(config: &NodeConfig) -> Result<bool, StartError> {
    exists(config, REPLACED)
}

pub(crate) fn write_replaced(config: &NodeConfig) -> Result<(), StartError> {
    write(config, REPLACED, "The cluster was recovered without this node.\n")
}

pub(crate) fn write_yielded(config: &NodeConfig) -> Result<(), StartError> {
    write(config, YIELDED, "Another cluster works, and lists this node.\n")
}

pub(crate) fn begin_restore(config: &NodeConfig) -> Result<(), StartError> {
    write(config, RESTORING, "A restore has not finished. Empty the directory, and repeat it.\n")
}

pub(crate) fn end_restore(config: &NodeConfig) -> Result<(), StartError> {
    remove(config, RESTORING)
}

pub(crate) fn has_store(config: &NodeConfig) -> Result<bool, StartError> {
    exists(config, STORE)
}

pub(crate) fn write_has_store(config: &NodeConfig) -> Result<(), StartError> {
    if has_store(config)? {
        return Ok(());
    }
    write(config, STORE, "The state of this node is on disk.\n")
}

pub(crate) fn restored_path(config: &NodeConfig) -> PathBuf {
    config.data.join(RESTORED)
}

pub(crate) fn remove_restored(config: &NodeConfig) -> Result<(), StartError> {
    remove(config, RESTORED)
}

#[doc(hidden)]
pub fn is_recovering(config: &NodeConfig) -> Result<bool, StartError> {
    exists(config, RECOVERING)
}

pub(crate) fn begin_recovery(config: &NodeConfig) -> Result<(), StartError> {
    write(config, RECOVERING, "The next start makes this node a cluster of one.\n")?;
    remove(config, YIELDED)
}

#[doc(hidden)]
pub fn end_recovery(config: &NodeConfig) -> Result<(), StartError> {
    remove(config, RECOVERING)
}

/// Returns 0 if there is no file.
pub(crate) fn read_applied(config: &NodeConfig) -> Result<Index, StartError> {
    let Some(text) = read(config, APPLIED)? else { return Ok(Index::ZERO) };
    text.parse().map(Index).map_err(|_| {
        let message = "expected an index; start and stop the node to replace the file";
        failed(config.data.join(APPLIED))(io::Error::new(io::ErrorKind::InvalidData, message))
    })
}

pub(crate) fn raise_applied(config: &NodeConfig, applied: Index) -> Result<(), StartError> {
    if read_applied(config).is_ok_and(|stored| applied <= stored) {
        return Ok(());
    }
    write(config, APPLIED, format!("{applied}\n"))
}

/// Removes the files that are obsolete after a recovery: this node is a member again, and the
/// recovered cluster may put other entries at indexes that were applied before.
pub(crate) fn forget_former_cluster(config: &NodeConfig) -> Result<(), StartError> {
    remove(config, REPLACED)?;
    remove(config, YIELDED)?;
    remove(config, DIRECTORIES)?;
    remove(config, APPLIED)?;
    remove(config, RECOVERING)
}

/// Removes the files that describe a log that was deleted.
pub(crate) fn remove_notes(config: &NodeConfig) -> Result<(), StartError> {
    forget_former_cluster(config)?;
    remove_restored(config)?;
    remove(config, SKIP)
}

pub(crate) fn read_directory_numbers(config: &NodeConfig) -> Result<DirectoryNumbers, StartError> {
    let path = config.data.join(DIRECTORIES);
    let unreadable = |error| match error {
        DecodeError::UnknownKind { found, .. } => {
            let message = format!("it has version {found}: upgrade this binary");
            io::Error::new(io::ErrorKind::Unsupported, message)
        }
        _ => io::Error::new(io::ErrorKind::InvalidData, "it is corrupt: empty the directory"),
    };
    let Some(bytes) = read_bytes(config, DIRECTORIES)? else {
        return Ok(DirectoryNumbers::default());
    };
    DirectoryNumbers::from_file(&bytes).map_err(unreadable).map_err(failed(path))
}

pub(crate) fn write_directory_numbers(
    config: &NodeConfig,
    numbers: &DirectoryNumbers,
) -> Result<(), StartError> {
    write(config, DIRECTORIES, numbers.to_file())
}

/// Returns the free space on the disk, if the system tells it. Creates the directory.
pub(crate) fn free_bytes(config: &NodeConfig) -> Option<u64> {
    DataDir::create(config.place()).ok()?.free_bytes()
}

/// Returns the size of all files. Those that are deleted meanwhile do not count.
pub(crate) fn used_bytes(config: &NodeConfig) -> u64 {
    find(config).ok().flatten().map_or(0, |directory| directory.used_bytes())
}

/// Keeps some space for a start on a full disk.
pub(crate) fn keep_reserve(config: &NodeConfig) {
    if let Ok(Some(directory)) = find(config) {
        directory.keep_reserve();
    }
}

/// Cuts the file `name` off after `length` bytes, durably.
pub(crate) fn cut_file(config: &NodeConfig, name: &str, length: u64) -> Result<(), StartError> {
    let path = config.data.join(name);
    let file = config.place().open().and_then(|directory| directory.open(name));
    file.and_then(|file| file.set_len(length).and_then(|()| file.sync_data())).map_err(failed(path))
}

pub(crate) fn read_skips(config: &NodeConfig) -> Result<Vec<LogId>, StartError> {
    let parse = |word: &str| {
        let (index, term) = word.split_once('@')?;
        Some(LogId { term: Term(term.parse().ok()?), index: Index(index.parse().ok()?) })
    };
    let text = read(config, SKIP)?.unwrap_or_default();
    let skips: Option<Vec<LogId>> = text.split_whitespace().map(parse).collect();
    skips.filter(|skips| skips.len() <= SKIPS_MAX).ok_or_else(|| {
        let message = format!("expected at most {SKIPS_MAX} lines such as 17@2; delete the file");
        failed(config.data.join(SKIP))(io::Error::new(io::ErrorKind::InvalidData, message))
    })
}

/// Replaces the file `SKIP`. Keeps only the last `SKIPS_MAX` entries.
pub(crate) fn write_skips(config: &NodeConfig, skips: &[LogId]) -> Result<(), StartError> {
    if skips.is_empty() {
        return remove(config, SKIP);
    }
    let kept = &skips[skips.len().saturating_sub(SKIPS_MAX)..];
    write(config, SKIP, kept.iter().map(|skip| format!("{skip}\n")).collect::<String>())
}

pub(crate) fn write_rejoin(config: &NodeConfig) -> Result<(), StartError> {
    write(config, REJOIN, "This directory has lost its log, so its node founds no cluster.\n")
}

/// Returns which entries a rebuild sets aside, besides the log.
fn data_filter(config: &NodeConfig) -> Result<impl Fn(&str) -> bool + use<>, StartError> {
    // An interrupted rebuild may have moved this file already.
    let is_moved = config.place().join("set-aside.tmp").has(STORE);
    let had_store = exists(config, STORE)? || is_moved.map_err(failed(config.data.clone()))?;
    let has_store = had_store || exists(config, SHARDS)?;

    Ok(move |name: &str| {
        if !has_store {
            return [DIRECTORIES, REPLACED, APPLIED, SKIP].contains(&name);
        }
        // A store chooses the names of its files. Settings and certificates may be beside them.
        let extension = Path::new(name).extension().and_then(|it| it.to_str());
        let is_setting = extension.is_some_and(|it| ["toml", "pem", "crt", "key"].contains(&it));
        !is_setting && ![NODE, SHARDS, REJOIN, "certs", "lost+found"].contains(&name)
    })
}

fn contents(config: &NodeConfig) -> Result<Contents, StartError> {
    let Some(directory) = find(config)? else { return Ok(Contents::NoLog) };
    directory.contents().map_err(failed(config.data.clone()))
}

/// Returns the text of a file without the marks and spaces that editors add.
pub(crate) fn read(config: &NodeConfig, name: &str) -> Result<Option<String>, StartError> {
    let Some(directory) = find(config)? else { return Ok(None) };
    let text = directory.read_text(name).map_err(failed(config.data.join(name)))?;
    Ok(text.map(|text| text.trim().to_owned()))
}

fn read_bytes(config: &NodeConfig, name: &str) -> Result<Option<Vec<u8>>, StartError> {
    let Some(directory) = find(config)? else { return Ok(None) };
    directory.read(name).map_err(failed(config.data.join(name)))
}

/// Replaces a file atomically and durably.
pub(crate) fn write(
    config: &NodeConfig,
    name: &str,
    content: impl AsRef<[u8]>,
) -> Result<(), StartError> {
    open(config)?.replace(name, content.as_ref()).map_err(failed(config.data.join(name)))
}

fn remove(config: &NodeConfig, name: &str) -> Result<(), StartError> {
    if !exists(config, name)? {
        return Ok(());
    }
    open(config)?.remove(name).map_err(failed(config.data.join(name)))
}

fn exists(config: &NodeConfig, name: &str) -> Result<bool, StartError> {
    config.place().has(name).map_err(failed(config.data.join(name)))
}

fn find(config: &NodeConfig) -> Result<Option<DataDir>, StartError> {
    DataDir::find(config.place()).map_err(failed(config.data.clone()))
}

/// Opens a directory that must exist. Creating it again would hide its deletion.
fn open(config: &NodeConfig) -> Result<DataDir, StartError> {
    find(config)?.ok_or_else(|| failed(config.data.clone())(io::ErrorKind::NotFound.into()))
}

fn failed(path: PathBuf) -> impl FnOnce(io::Error) -> StartError {
    |source| StartError::Folder { path, source }
}

const NODE: &str = "NODE";
const DIRECTORIES: &str = "DIRECTORIES";
const REPLACED: &str = "REPLACED";
const YIELDED: &str = "YIELDED";
const RESTORING: &str = "RESTORING";
const SHARDS: &str = "SHARDS";
const STORE: &str = "STORE";
pub(crate) const RESTORED: &str = "RESTORED";
const RECOVERING: &str = "RECOVERING";
const APPLIED: &str = "APPLIED";
pub(crate) const SKIP: &str = "SKIP";
const REJOIN: &str = "REJOIN";

const LAST_RESORT: &str = "stop all nodes, and run `quorate recover` at the node with the newest \
                           data, which has no such warning";

const SHARDED_LAST_RESORT: &str =
    "stop all nodes, and delete the file HISTORY in each directory, which accepts the loss";

const FORK_REMEDY: &str = "run `quorate recover` at the node whose history is to continue";

const SHARDED_FORK_REMEDY: &str = "move this directory to a safe place, and delete the file \
                                   HISTORY at the other nodes, whose history continues";

/// The most entries in the file `SKIP`. All of them must fit into one message to a peer.
const SKIPS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::NodeId;

    #[cfg(unix)]
    #[test]
    fn a_directory_that_cannot_be_read_is_not_taken_for_an_empty_one() {
        let parent = tempfile::tempdir().expect("there is room for a directory");
        let data = parent.path().join("data");
        let config = NodeConfig::new(NodeId(1), &data, [(NodeId(1), "127.0.0.1:0")]);
        assert!(matches!(has_log(&config), Ok(false)));
        assert!(matches!(is_replaced(&config), Ok(false)));

        // Unlike a missing permission, a link to itself also stops the superuser.
        std::os::unix::fs::symlink(&data, &data).expect("the name is free");
        assert!(matches!(has_log(&config), Err(StartError::Folder { .. })));
        assert!(matches!(is_replaced(&config), Err(StartError::Folder { .. })));
        assert!(matches!(remove_notes(&config), Err(StartError::Folder { .. })));
    }

    #[test]
    fn the_notes_of_skip_entry_keep_their_format() {
        let data = tempfile::tempdir().expect("there is room for a directory");
        let config = NodeConfig::new(NodeId(1), data.path(), [(NodeId(1), "host-1")]);
        let text = |name| fs::read_to_string(data.path().join(name)).expect("it was written");
        let skips =
            [(17, 2), (20, 3)].map(|(index, term)| LogId { index: Index(index), term: Term(term) });
        write_skips(&config, &skips).expect("there is room");
        raise_applied(&config, Index(16)).expect("there is room");
        assert_eq!(text("SKIP"), "17@2\n20@3\n");
        assert_eq!(text("APPLIED"), "16\n");
        assert_eq!(read_skips(&config).expect("it is valid"), skips);
        assert_eq!(read_applied(&config).expect("it is valid"), Index(16));
    }

    #[test]
    fn the_files_that_mark_a_directory_keep_their_names() {
        type Write = fn(&NodeConfig) -> Result<(), StartError>;
        let cases: [(Write, &str); 8] = [
            (write_yielded, "YIELDED"),
            (write_rejoin, "REJOIN"),
            (write_owner, "NODE"),
            (write_sharded, "SHARDS"),
            (write_replaced, "REPLACED"),
            (begin_restore, "RESTORING"),
            (begin_recovery, "RECOVERING"),
            (write_has_store, "STORE"),
        ];
        let data = tempfile::tempdir().expect("there is room for a directory");
        let config = NodeConfig::new(NodeId(1), data.path(), [(NodeId(1), "host-1")]);
        for (write, name) in cases {
            write(&config).expect("there is room");
            assert!(data.path().join(name).exists(), "{name}");
        }
        assert_eq!(fs::read(data.path().join("NODE")).expect("it was written"), b"n1\n");
    }

    #[test]
    fn directory_numbers_of_a_later_version_are_not_called_corrupt() {
        let data = tempfile::tempdir().expect("there is room for a directory");
        let config = NodeConfig::new(NodeId(1), data.path(), [(NodeId(1), "host-1")]);
        let file = [&[2][..], &crc32fast::hash(&[2]).to_le_bytes()].concat();
        fs::write(data.path().join("DIRECTORIES"), file).expect("there is room");
        let Err(StartError::Folder { source, .. }) = read_directory_numbers(&config) else {
            panic!("the file must be refused");
        };
        assert_eq!(source.to_string(), "it has version 2: upgrade this binary");
    }
}
