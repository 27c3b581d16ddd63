//! Verifies a backup, and makes a cluster of one from it.

use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::{HardState, Record, SnapshotMeta};
use quorate_consensus::{Entry as RaftEntry, LogId, Membership, Payload, Term};
use quorate_core::{NodeId, Wire as _};
use quorate_raft_store::RaftStore;

use super::format::{HEAD_BYTES, is_sharded};
use super::staged::StagedWriter;
use super::{BackupError, BackupInfo, Blocks};
use crate::engine::admin::offline;
use crate::engine::config::NodeConfig;
use crate::engine::error::StartError;
use crate::engine::protocol::entry::Entry;
use crate::engine::protocol::header::{Header, Label};
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::requests::{Group, Key, Request};
use crate::engine::server::directory;
use crate::engine::server::part::Restore;
use crate::engine::state::disk::after_marker;
use crate::engine::state::machine::Machine;
use crate::engine::values::encode_value;
use crate::server::config::MAIN;
use crate::server::{StoppedHost, backup_of_handle};

/// Reads all of a backup, and checks that it is whole. Needs about 1 MiB of memory. Does not check
/// that a certain program can read the state.
///
/// # Errors
///
/// [`BackupError`] if the backup is cut or corrupt, or cannot be read.
///
/// # Examples
///
/// ```
/// use quorate::{BackupError, verify_backup};
///
/// let no_backup: &[u8] = b"a shopping list";
/// assert!(matches!(verify_backup(no_backup), Err(BackupError::NoBackup)));
/// ```
pub fn verify_backup(source: impl Read) -> Result<BackupInfo, BackupError> {
    let mut blocks = Blocks::open(backup_of_handle(source).map_err(BackupError::Io)?)?;
    while blocks.next_block()?.is_some() {}
    Ok(blocks.info)
}

/// Makes the empty directory of this node a cluster of one, with the state in a backup. Then start
/// this node, and its peers with empty directories, which it adds. The backup may also be
/// from `quorate backup`, if the hosts had no other part.
///
/// The cluster gets a new identity, and has none of the old members. Former clients get
/// [`OtherCluster`](crate::ClientError::OtherCluster). The state learns of the restore by
/// [`after_restore`](crate::StateMachine::after_restore).
///
/// Stop the former members first, and empty their directories. They belong to another cluster from
/// now on, and this node serves nothing while most of its peers do.
///
/// The whole backup is verified before the log is written, so `source` may be a pipe. A state in
/// memory is read into memory. The backup of a state on disk is copied into the directory, and the
/// next start moves it into the store, so the disk needs room for both.
///
/// The backup of a sharded cluster is restored like a state on disk, and `Shards::start` opens the
/// directory.
///
/// # Errors
///
/// [`BackupError`]. Except after [`Directory`](BackupError::Directory) and
/// [`Unfinished`](BackupError::Unfinished), the disk is unchanged.
///
/// # Examples
///
/// ```
/// use std::error::Error;
/// use std::fs::File;
///
/// use quorate::{Config, Node, NodeId, StateMachine, restore};
///
/// async fn rebuild<S: StateMachine>(config: Config) -> Result<Node<S>, Box<dyn Error>> {
///     restore(&config, File::open("nightly.backup")?)?;
///     let node = Node::<S>::start(config).await?;
///     node.add(NodeId(2), "db-2.internal:7100").await?;
///     node.add(NodeId(3), "db-3.internal:7100").await?;
///     Ok(node)
/// }
/// ```
pub fn restore(config: &crate::Config, source: impl Read) -> Result<BackupInfo, BackupError> {
    restore_main(config, source, |node, source| restore_node(node, source))
}

/// Lets `restore` fill the part `main`, and gives its host a cluster.
pub(crate) fn restore_main(
    config: &crate::Config,
    source: impl Read,
    restore: Restore,
) -> Result<BackupInfo, BackupError> {
    let node = NodeConfig::of_stopped_part(config, MAIN)?;
    let info = restore(&node, &mut backup_of_handle(source).map_err(BackupError::Io)?)?;

    let established = StoppedHost::open(config).and_then(StoppedHost::establish);
    established
        .map_err(|error| BackupError::Unfinished { path: node.data, source: error.into() })?;
    Ok(info)
}

/// Like `restore`, for the directory of any part.
#[doc(hidden)]
pub fn restore_node(config: &NodeConfig, source: impl Read) -> Result<BackupInfo, BackupError> {
    restore_with(config, source, None)
}

/// Like `restore_node`, and the state applies `command` just before `after_restore`.
#[cfg_attr(not(feature = "coordination"), expect(dead_code, reason = "it has no other user"))]
pub(crate) fn restore_after<S: Machine>(
    config: &NodeConfig,
    source: impl Read,
    command: &S::Command,
) -> Result<BackupInfo, BackupError> {
    let command = encode_value(command).map_err(|reason| BackupError::Unreadable { reason })?;
    restore_with(config, source, Some(command))
}

fn restore_with(
    config: &NodeConfig,
    mut source: impl Read,
    command: Option<Bytes>,
) -> Result<BackupInfo, BackupError> {
    check_empty(config)?;
    let mut head = Vec::new();
    source.by_ref().take(HEAD_BYTES as u64).read_to_end(&mut head).map_err(BackupError::Io)?;
    let source = head.chain(source);
    if is_sharded(&head) {
        return super::sharded::stage(config, source);
    }

    let mut copy = None;
    let keep_piece = |piece: &[u8]| {
        copy = Some(keep(config, copy.take(), piece)?);
        Ok(())
    };
    let runtime = config.runtime();
    let succeed = |former: &Identity| former.tentative_successor(runtime.random(), None);
    let (info, mut records) =
        restored_records(config, source, || runtime.time_since_1970(), succeed, keep_piece)?;
    if let Some(command) = command
        && let Some(Record::Entries(entries)) = records.last_mut()
    {
        prepend(command, runtime.random(), entries);
    }

    // A pipe may have taken long, and a node may have run meanwhile.
    check_empty(config)?;
    let storage = offline::open(config, RaftStore::inline_marked)?;
    let unfinished = |source| BackupError::Unfinished { path: config.data.clone(), source };
    directory::begin_restore(config).map_err(unfinished)?;
    directory::write_owner(config).map_err(unfinished)?;
    directory::remove_notes(config).map_err(unfinished)?;
    if let Some(copy) = copy {
        let path = directory::restored_path(config);
        copy.finish().map_err(|source| unfinished(StartError::Folder { path, source }))?;
        directory::write_has_store(config).map_err(unfinished)?;
    }
    offline::append(&storage, records).map_err(unfinished)?;
    directory::end_restore(config).map_err(unfinished)?;
    Ok(info)
}

/// Puts an entry with `command` before the `entries` of a restore.
fn prepend(command: Bytes, sender: u64, entries: &mut Vec<RaftEntry>) {
    let request = Request { group: Group::Node, sender: sender.into(), number: 1 };
    let mut data = BytesMut::new();
    Entry::Write(Key { request, oldest: 1 }, command).encode(&mut data);
    let first = RaftEntry { payload: Payload::Data(data.freeze()), ..entries[0] };

    for entry in entries.iter_mut() {
        entry.index = entry.index.next();
    }
    entries.insert(0, first);
}

/// Reads a backup, and returns the log of its restore. `clock` returns the time since 1970, and
/// `succeed` the identity that follows that of the backup.
///
/// For a state on disk, the log has only a marker, and `keep` gets all chunks of the backup.
pub(crate) fn restored_records(
    config: &NodeConfig,
    source: impl Read,
    clock: impl FnOnce() -> Duration,
    succeed: impl FnOnce(&Identity) -> Identity,
    mut keep: impl FnMut(&[u8]) -> Result<(), BackupError>,
) -> Result<(BackupInfo, Vec<Record>), BackupError> {
    let mut blocks = Blocks::open(source)?;
    let head = blocks.piece.clone();
    let first = blocks.next_block()?.unwrap_or_default();
    let mut snapshot = BytesMut::from(&first[..]);
    if let Some(stream) = after_marker(first) {
        snapshot.truncate(snapshot.len() - stream.len());
        keep(&head)?;
        keep(&blocks.piece)?;
        while blocks.next_block()?.is_some() {
            keep(&blocks.piece)?;
        }
    } else {
        while let Some(data) = blocks.next_block()? {
            snapshot.extend_from_slice(&data);
        }
    }
    let info = blocks.info;
    let now = clock();
    if let Ok(behind) = info.time.duration_since(UNIX_EPOCH + now) {
        return Err(BackupError::Clock { behind });
    }
    let micros = u64::try_from(now.as_micros()).unwrap_or(u64::MAX);
    let records = records_of(config, info.last, snapshot.freeze(), micros, succeed)
        .ok_or(BackupError::Corrupt { offset: HEAD_BYTES as u64 })?;
    Ok((info, records))
}

pub(super) fn check_empty(config: &NodeConfig) -> Result<(), BackupError> {
    directory::check_node(config)?;
    if directory::has_log(config)?
        || directory::is_sharded(config)?
        || directory::has_store(config)?
    {
        return Err(BackupError::NotEmpty { path: config.data.clone() });
    }
    Ok(())
}

/// Appends `piece` to the copy of a backup in the directory, which it creates first.
pub(super) fn keep(
    config: &NodeConfig,
    copy: Option<StagedWriter>,
    piece: &[u8],
) -> Result<StagedWriter, BackupError> {
    copy.map_or_else(|| StagedWriter::create(config), Ok)
        .and_then(|copy| copy.append(piece))
        .map_err(|source| BackupError::File { path: directory::restored_path(config), source })
}

/// Returns the log of a node that is alone after the entry `last`, or `None` if the snapshot is
/// invalid. The log continues at that index, so the floor of the deduplication table stays valid.
fn records_of(
    config: &NodeConfig,
    last: LogId,
    mut snapshot: Bytes,
    micros: u64,
    succeed: impl FnOnce(&Identity) -> Identity,
) -> Option<Vec<Record>> {
    let old = Header::decode(&mut snapshot).ok()??;
    if last.index.0 == 0 || last.index.0 > POSITION_MAX || last.term.0 > POSITION_MAX {
        return None;
    }
    let mut identity = succeed(&old.label.identity);
    identity.name = config.cluster.or(identity.name);
    let label = Label::of(identity.clone());
    let mut header = BytesMut::new();
    Header { label: label.clone(), members: [].into(), ..old }.encode(&mut header);

    let term = Term(last.term.0 + 1);
    let hard_state = HardState { term, vote: Some(config.node), ..HardState::default() };
    let mut records = vec![label.into_record(config.node), Record::HardState(hard_state)];
    records.extend(snapshot_records(config.node, last, header.freeze(), snapshot));
    let mut restored = BytesMut::new();
    Entry::Restored { identity, micros }.encode(&mut restored);
    let payload = Payload::Data(restored.freeze());
    records.push(Record::Entries(vec![RaftEntry { index: last.index.next(), term, payload }]));
    Some(records)
}

/// Returns the chunks of the snapshot of `node` alone: its `header`, and the `rest`.
pub(crate) fn snapshot_records(
    node: NodeId,
    last: LogId,
    header: Bytes,
    mut rest: Bytes,
) -> Vec<Record> {
    let meta = SnapshotMeta { last, membership: Arc::new(Membership::of([node])), writer: node };
    let mut records = Vec::new();
    let mut offset = 0;
    let mut data = header;
    while !data.is_empty() {
        let length = data.len() as u64;
        let last = rest.is_empty();
        records.push(Record::SnapshotChunk { meta: meta.clone(), offset, data, last });
        offset += length;
        data = rest.split_to(rest.len().min(PIECE_BYTES));
    }
    records
}

/// The size of the chunks that a node writes itself.
const PIECE_BYTES: usize = 256 << 10;

/// No log reaches such an index or term, and later ones would overflow.
const POSITION_MAX: u64 = 1 << 62;
