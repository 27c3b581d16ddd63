//! The operator's changes to the directory of a node that is stopped.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use quorate_consensus::raft::{HardState, Record, RestoreError};
use quorate_consensus::{Entry as RaftEntry, Index, LogId, Membership, Payload, Term};
use quorate_core::{Instant, NodeId, Storage as _, StorageError, Wire as _, WriteId};
use quorate_raft_store::RaftStore;
use quorate_wal::{Damage, Directory, OpenError, Recovery, Wal};

use crate::engine::admin::backup::snapshot_records;
use crate::engine::config::NodeConfig;
use crate::engine::error::StartError;
use crate::engine::node::start::log_config;
use crate::engine::protocol::entry::{Entry, Member};
use crate::engine::protocol::header::Label;
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::relay::restore;
use crate::engine::protocol::requests::{Group, Key, Request};
use crate::engine::server::directory::{self, Consent};
use crate::engine::state::disk::MARKER_TAG;
use crate::server::StoppedHost;
use crate::server::config::MAIN;

/// Makes the data of this node a cluster of one, after more than half of the nodes have lost their
/// data. Then start this node, and the others with empty directories, which it adds again.
///
/// Entries that only the lost disks had are gone, although they may have been acknowledged. Stop
/// all other nodes first. If several disks remain, take the one whose [`Status`](crate::Status) had
/// the greatest term and then the greatest last index.
///
/// The cluster gets a new identity, so a former member that starts with its old data ends with
/// [`StopError::Replaced`](crate::StopError::Replaced) once it reaches this node. The state learns
/// of the recovery by [`after_restore`](crate::StateMachine::after_restore).
///
/// A missing end of the log and a corrupt last record are accepted, even if they were acknowledged.
/// If the newest snapshot was in that end, the state may go back to the one before.
///
/// For a state on disk, this call leaves a note, and the next start checks the store and makes the
/// change. Keep the other directories until that start has succeeded. A store also suffices without
/// its log, but it lacks the writes since its last commit, which is usually some seconds old.
///
/// A sharded node gets such a note too, but needs its log. Its next start recovers all ranges from
/// its replicas, and keeps the identity and the members. If it has no replica of some keys, that
/// start fails, lists them, and changes nothing: use `Shards::recover` with all survivors then.
///
/// # Errors
///
/// [`StartError`] if the node is running, or if its directory has no data of this node. They may
/// also be incomplete: then, other nodes were about to rebuild the directory.
///
/// # Examples
///
/// ```
/// use std::error::Error;
///
/// use quorate::{Config, Node, NodeId, StateMachine, recover_alone};
///
/// async fn recover<S: StateMachine>(config: Config) -> Result<Node<S>, Box<dyn Error>> {
///     recover_alone(&config)?;
///     let node = Node::<S>::start(config).await?;
///     node.add(NodeId(4), "db-4.internal:7100").await?;
///     node.add(NodeId(5), "db-5.internal:7100").await?;
///     Ok(node)
/// }
/// ```
pub fn recover_alone(config: &crate::Config) -> Result<(), StartError> {
    let node = NodeConfig::of_stopped_part(config, MAIN)?;
    if !directory::has_log(&node)? && !directory::has_store(&node)? {
        return Err(StartError::NoData { path: node.data });
    }

    let host = StoppedHost::open(config)?;
    recover_node(&node)?;
    Ok(host.establish()?)
}

/// Like `recover_alone`, for any part.
#[doc(hidden)]
pub fn recover_node(config: &NodeConfig) -> Result<(), StartError> {
    if directory::is_sharded(config)? {
        return begin_sharded_recovery(config);
    }

    directory::check_owner(config)?;
    if directory::has_store(config)? && !directory::has_log(config)? {
        let _lock = directory::lock(config)?;
        return directory::begin_recovery(config);
    }

    let storage = open_for_recovery(config)?;
    let records = recovery_records(config, &storage, None)?;
    if directory::has_store(config)? {
        // The store may be ahead of the log, and only the binary of the node can open it.
        directory::begin_recovery(config)?;
        return append(&storage, Vec::new());
    }
    finish_recovery(config, &storage, records)
}

/// Leaves a note for the next start, because only the binary of the node can open its store.
fn begin_sharded_recovery(config: &NodeConfig) -> Result<(), StartError> {
    directory::check_node(config)?;
    if !directory::has_log(config)? {
        return Err(StartError::NoData { path: config.data.clone() });
    }

    let _lock = directory::lock(config)?;
    directory::begin_recovery(config)
}

/// Appends the `records` of a recovery, and voids all that the former cluster knows of this node.
pub(crate) fn finish_recovery(
    config: &NodeConfig,
    storage: &RaftStore<Directory>,
    records: Vec<Record>,
) -> Result<(), StartError> {
    let upkeep =
        directory::open_upkeep(config, storage.records().wal().clone(), Consent::Recovery)?;
    append(storage, records)?;

    // After a crash before this step, the former members still refuse an old copy.
    let path = config.data.clone();
    upkeep.run().save().map_err(|source| StartError::Folder { path, source })?;
    directory::forget_former_cluster(config)
}

pub(crate) fn open_for_recovery(config: &NodeConfig) -> Result<RaftStore<Directory>, StartError> {
    directory::check_owner(config)?;
    if !directory::has_log(config)? && !directory::has_store(config)? {
        return Err(StartError::NoData { path: config.data.clone() });
    }
    // A corrupt last record is cut off, although it may have been acknowledged.
    match open(config, RaftStore::inline_ignoring_mark) {
        Err(StartError::Open { source: OpenError::Corrupt(damage), .. })
            if is_last_record(config, damage) =>
        {
            directory::cut_file(config, &damage.file(), damage.offset)?;
            open(config, RaftStore::inline_ignoring_mark)
        }
        opened => opened,
    }
}

/// The last commit of a store.
pub(crate) struct StoredState {
    pub(crate) last: LogId,
    pub(crate) identity: Identity,
    pub(crate) members: BTreeSet<NodeId>,
}

/// Returns the records after which this node is alone. The log may be empty if there is a `store`.
pub(crate) fn recovery_records(
    config: &NodeConfig,
    storage: &RaftStore<Directory>,
    store: Option<&StoredState>,
) -> Result<Vec<Record>, StartError> {
    let mut hard_state = HardState::default();
    let cut = cut_after_snapshot(config, storage);
    let records = storage.replay().chain(cut.clone().map(Ok)).inspect(|record| {
        if let Ok(Record::HardState(state)) = record {
            hard_state = *state;
        }
    });
    let restored = restore(config, records, 0, Instant::default())?;
    let is_member = !hard_state.is_log_lost && restored.raft.membership().contains(config.node);
    let former = match store {
        Some(store) if !restored.has_entries() => store.identity.clone(),
        _ if !is_member => return Err(StartError::NoData { path: config.data.clone() }),
        _ => restored.identity.clone().unwrap_or_else(|| Identity::computed(config.identity())),
    };
    let identity = former.successor(config.runtime().random(), config.cluster);

    let mut records = Vec::from_iter(cut);
    if !is_member {
        // The log is new, or a crash has interrupted this recovery.
        records.push(Label::of(identity.clone()).into_record(config.node));
    }
    let stored = store.map(|store| store.last).unwrap_or_default();
    let term = Term(hard_state.term.max(stored.term).0 + 1);
    records.push(Record::HardState(HardState { term, vote: Some(config.node), ..hard_state }));

    let raft = &restored.raft;
    let mut last = raft.status().last_index;
    if !restored.reaches(stored) {
        // Without this marker, the store would take the new entries for ones that it has.
        let mut header = BytesMut::new();
        Label::of(identity.clone()).into_header().encode(&mut header);
        header.extend_from_slice(MARKER_TAG);
        records.extend(snapshot_records(config.node, stored, header.freeze(), Bytes::new()));
        last = stored.index;
    }

    let mut members: BTreeSet<NodeId> = raft.membership().nodes().chain([config.node]).collect();
    members.extend(store.into_iter().flat_map(|store| &store.members));
    records.push(Record::Entries(recovery_entries(config, members, identity, term, last)));
    Ok(records)
}

/// Notes that this node skips the command at `index`, because `apply` panics for it, overflows the
/// stack, or never returns. [`StopError::Panicked`](crate::StopError::Panicked) has the index.
///
/// Call it for every stopped node, and start them. Each node waits before the entry until a
/// majority of the voters has the same note. The command is then never read, and its request ends
/// as [`Unknown`](crate::WriteError::Unknown). So do the other writes of a remote client that share
/// its entry. If a member has applied the command, the node removes the note, and ends with
/// [`StopError::NotSkipped`](crate::StopError::NotSkipped).
///
/// ```text
/// entries before the noted one   are applied
/// the noted entry                waits, with all later ones
///   a member without the note has applied it:   this node stops
///   a majority of the voters has the note:      skip, continue, write a snapshot, drop the log
/// ```
///
/// # Errors
///
/// [`StartError::NoCommand`] if the log of this node has no command at `index`, and
/// [`StartError::Applied`] if the node had applied it when it stopped. A killed node does not know
/// this, so check the index. Other variants if the node is running, or if its directory has no data
/// of this node.
///
/// # Examples
///
/// All nodes have stopped with "applying entry 17 has panicked". Each machine runs:
///
/// ```
/// use quorate::{Config, Index, Node, StartError, StateMachine, skip_entry};
///
/// async fn restart<S: StateMachine>(config: Config) -> Result<Node<S>, StartError> {
///     skip_entry(&config, Index(17))?;
///     Node::start(config).await
/// }
/// ```
pub fn skip_entry(config: &crate::Config, index: Index) -> Result<(), StartError> {
    skip_entry_of(&NodeConfig::of_stopped_part(config, MAIN)?, index)
}

/// Like `skip_entry`, for any part.
#[doc(hidden)]
pub fn skip_entry_of(config: &NodeConfig, index: Index) -> Result<(), StartError> {
    directory::check_owner(config)?;
    if !directory::has_log(config)? {
        return Err(StartError::NoData { path: config.data.clone() });
    }
    let storage = open(config, RaftStore::inline_marked)?;
    let mut found = None;
    let records = storage.replay().inspect(|record| {
        if let Ok(Record::Entries(entries)) = record
            && let Some(entry) = entries.iter().find(|entry| entry.index == index)
        {
            found = Some(entry.clone());
        }
    });
    let raft = restore(config, records, 0, Instant::default())?.raft;
    // A later leader may have replaced the entry, or a snapshot may contain it.
    let is_in_log = |entry: &RaftEntry| {
        raft.term_at(index) == Some(entry.term) && index > raft.status().snapshot_index
    };
    let Some(entry) = found.filter(is_in_log).filter(is_command) else {
        return Err(StartError::NoCommand { path: config.data.clone(), index });
    };
    if index <= directory::read_applied(config)? {
        return Err(StartError::Applied { path: config.data.clone(), index });
    }
    let mut skips = directory::read_skips(config)?;
    skips.retain(|skip| skip.index != index);
    skips.push(entry.id());
    directory::write_skips(config, &skips)?;
    // No records: this only closes the log.
    append(&storage, Vec::new())
}

/// Returns a record that ends the log at its snapshot, if the entries after that are missing. A
/// later snapshot has freed them, and was then lost with the end of the log.
fn cut_after_snapshot(config: &NodeConfig, storage: &RaftStore<Directory>) -> Option<Record> {
    let mut snapshot = None;
    let records = storage.replay().inspect(|record| {
        if let Ok(Record::SnapshotChunk { meta, last: true, .. }) = record {
            snapshot = Some(meta.last);
        }
    });
    let restored = restore(config, records, 0, Instant::default());
    let Err(StartError::Restore(RestoreError::Gap { expected, .. })) = restored else {
        return None;
    };

    let last = snapshot.filter(|last| last.index > Index::ZERO && last.index.next() == expected)?;
    let blank = RaftEntry { index: expected, term: last.term, payload: Payload::Blank };
    Some(Record::Entries(vec![blank]))
}

/// Returns whether `damage` is the only one, and no intact record follows it.
fn is_last_record(config: &NodeConfig, damage: Damage) -> bool {
    let mut salvaging = log_config(config);
    salvaging.recovery = Recovery::Salvage;
    let Ok(disk) = config.place().open() else { return false };
    let Ok((log, found)) = Wal::open_on(disk, salvaging) else { return false };
    // A log that is corrupt in other ways is read-only, and fails to close.
    _ = log.close();
    let is_last = damage.index.is_some_and(|index| index.0 + 1 >= found.range.end.0);
    is_last && found.damaged.iter().all(|other| other.index == damage.index)
}

fn is_command(entry: &RaftEntry) -> bool {
    let Payload::Data(data) = &entry.payload else { return false };
    matches!(
        Entry::decode(&mut data.clone()),
        Ok(Entry::Write(..) | Entry::KeyedWrite { .. } | Entry::Batch(..) | Entry::Foreign(_))
    )
}

/// Returns the entries after which only this node remains of the `members`, with a new `identity`.
fn recovery_entries(
    config: &NodeConfig,
    members: BTreeSet<NodeId>,
    identity: Identity,
    term: Term,
    last: Index,
) -> Vec<RaftEntry> {
    let own = config.node;
    let data = |entry: Entry| {
        let mut data = BytesMut::new();
        entry.encode(&mut data);
        Payload::Data(data.freeze())
    };
    let micros = u64::try_from(config.runtime().time_since_1970().as_micros()).unwrap_or(u64::MAX);
    let mut payloads = vec![
        data(Entry::Restored { identity, micros }),
        Payload::Membership(Arc::new(Membership::of([own]))),
    ];
    // The desired members must match. Otherwise, the node would try to add the members that are
    // gone, or to remove itself.
    let generation = config.runtime().random().into();
    for (node, number) in members.into_iter().zip(1..) {
        let request = Request { group: Group::Node, sender: generation, number };
        let key = Key { request, oldest: number };
        let member = Member::new(node, node == own, String::new());
        payloads.push(data(Entry::Member(key, member)));
    }
    let indexes = (last.0 + 1..).map(Index);
    indexes.zip(payloads).map(|(index, payload)| RaftEntry { index, term, payload }).collect()
}

type Opened = Result<(RaftStore<Directory>, quorate_wal::Recovered), OpenError>;

pub(crate) fn open(
    config: &NodeConfig,
    open_store: impl FnOnce(Directory, quorate_wal::Config) -> Opened,
) -> Result<RaftStore<Directory>, StartError> {
    directory::check_writable(config)?;
    let disk = config
        .place()
        .create()
        .map_err(|source| OpenError::Io { doing: "open the directory", source });
    match disk.and_then(|disk| open_store(disk, log_config(config))) {
        Ok((storage, _)) => Ok(storage),
        Err(source) => Err(StartError::Open { path: config.data.clone(), source }),
    }
}

/// Makes `records` durable, and closes the log.
pub(crate) fn append(
    storage: &RaftStore<Directory>,
    records: Vec<Record>,
) -> Result<(), StartError> {
    for (write, record) in (1..).map(WriteId).zip(records) {
        let is_piece = matches!(record, Record::SnapshotChunk { offset: 1.., .. });
        storage.append(write, record)?;
        // The chunks of a large snapshot must not all wait in memory.
        if is_piece {
            storage.sync().now_or_never().ok_or(StorageError::Full)??;
        }
    }
    // An inline storage is pending only while its disk is full.
    storage.sync().now_or_never().ok_or(StorageError::Full)??;
    storage.save_mark().now_or_never().ok_or(StorageError::Full)??;
    let closed = storage.records().wal().clone().close();
    closed.map_err(|error| StorageError::failed(error).into())
}
