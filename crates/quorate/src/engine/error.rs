//! The errors of a node.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_consensus::raft::{ChangeError, RestoreError};
use quorate_consensus::{Index, LogId};
use quorate_core::{Certainty, NodeId, StorageError};
use quorate_wal::OpenError;
use thiserror::Error;

use crate::{ClusterId, ConfigError, host};

/// Why a write has no answer.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum WriteError {
    /// The command is too long. Nothing was written.
    #[error("the command has {bytes} bytes, {max} are allowed")]
    TooLarge {
        /// The size of the encoded command.
        bytes: usize,
        /// [`Tuning::max_command_bytes`](crate::Tuning::max_command_bytes).
        max: usize,
    },
    /// The command is nested too deeply. Nothing was written: store its parts in a list or a map.
    #[error("the command is too deep: {reason}")]
    TooDeep {
        /// The field, and the limit that it exceeds.
        reason: String,
    },
    /// The command cannot be encoded, or does not round-trip. Nothing was written. This happens if
    /// serde does not write every field that it reads, or reads another value than it has written.
    /// [`Status::command_error`](crate::Status::command_error) names the field.
    #[error("the command does not round-trip through serde: the node's status names the field")]
    Unreadable,
    /// This node is [overloaded](crate::Node#overload): its open requests are too many or too long,
    /// or the state applies them too slowly. Nothing was written: try again later.
    #[error("{limit} requests are already open")]
    Full {
        /// [`Tuning::max_requests`](crate::Tuning::max_requests), or the number of open writes if
        /// their bytes or their waiting time have reached a limit first.
        limit: usize,
    },
    /// The idempotency key is an empty text, such as that of a missing header. Nothing was written.
    #[error("the idempotency key is empty: give each request a key of its own")]
    EmptyKey,
    /// The idempotency key was used for another command. This one was not written.
    #[error("the idempotency key was used for another command")]
    Mismatch,
    /// The table of idempotency keys is full, and none of them has expired. Nothing was written:
    /// try again later, or call [`set_key_limits`](crate::Node::set_key_limits).
    #[error("the idempotency keys of the last {retention:?} fill their {max_bytes} bytes")]
    TooManyKeys {
        /// The size of the table.
        max_bytes: u64,
        /// The time for which a key is kept at least.
        retention: Duration,
    },
    /// This node found no leader in time, or has not caught up since its start. Nothing was
    /// written: try again later.
    #[error("there is no leader")]
    NoLeader,
    /// The disk of this node is full, or its log cannot be written for a reason that the
    /// [status](crate::Status::warnings) names. Nothing was written: correct that, or ask another
    /// node.
    #[error("the disk is full, or the log cannot be written: see the status")]
    DiskFull,
    /// The members cannot be changed in this way. Nothing was written.
    #[error(transparent)]
    Members(#[from] ChangeError),
    /// A member runs a program that would not read the command, or would lose a part of it. Nothing
    /// was written: finish the upgrade first.
    #[error("{node} must be upgraded before this can be written: {reason}")]
    NotUpgraded {
        /// The member.
        node: NodeId,
        /// Its objection.
        reason: String,
    },
    /// After the removal, too few of the remaining voters would run. Nothing was written: start or
    /// remove the absent ones first, or call [`force_remove`](crate::Node::force_remove).
    #[error(
        "the cluster would lose its majority, because {} cannot vote: start or remove the failed \
         members first, or force the removal",
        names(absent)
    )]
    NoMajority {
        /// The remaining voters that have not answered, or that are still being filled.
        absent: Vec<NodeId>,
    },
    /// No node can be added with this address. Nothing was written.
    #[error("the address `{address}` is wrong: {reason}")]
    Address {
        /// The address.
        address: String,
        /// The mistake.
        reason: String,
    },
    /// The hosts have refused a change of the members, which has not begun.
    #[error("the members stay as they are: {reason}")]
    NotChanged {
        /// The obstacle and the remedy.
        reason: String,
    },
    /// The leader is not the one that [`transfer`](crate::Node::transfer) has asked for.
    #[error("the leadership has not moved: {reason}")]
    NotTransferred {
        /// The obstacle.
        reason: &'static str,
    },
    /// The node has stopped. Nothing was written.
    #[error("the node has stopped")]
    Stopped,
    /// The command may have been written, or may be written later.
    #[error("it is unknown whether the command was written")]
    Unknown,
}

/// Why a read has failed. Reads change nothing, so they can be repeated.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ReadError {
    /// The state of this node is older than the read allows.
    #[error("the state is too old{}", if *age == Duration::MAX {
        String::new()
    } else {
        format!(": {age:?}")
    })]
    TooOld {
        /// The age of the state, or [`Duration::MAX`] if it is unknown.
        age: Duration,
    },
    /// Too many requests are open at this node. Try again later.
    #[error("{limit} requests are already open")]
    Full {
        /// [`Tuning::max_requests`](crate::Tuning::max_requests).
        limit: usize,
    },
    /// This node found no leader in time. Try again later.
    #[error("there is no leader")]
    NoLeader,
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

/// Why a node does not start. Its data were not changed, except that a write that a crash has
/// interrupted may be cut off.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The node cannot listen at its address: another process uses it, or it does not belong to
    /// this machine.
    #[error("cannot listen at {address}")]
    Listen {
        /// The address.
        address: String,
        /// The error of the system.
        source: io::Error,
    },
    /// The directory has the data of another node.
    #[error("{path} has the data of {found}, but this node is {node}: correct `data` or `node`")]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// This node.
        node: NodeId,
        /// The node whose data are in the directory.
        found: String,
    },
    /// The data are from another cluster.
    #[error("the data are from the cluster {found:#x}, but this node belongs to {cluster:#x}")]
    OtherCluster {
        /// [`Config::cluster`](crate::Config::cluster).
        cluster: u64,
        /// The name of the cluster of the data, or its identity if it has no name.
        found: u64,
    },
    /// The log cannot be opened: another process uses it, it is corrupt, or it has lost synced
    /// records. In the last two cases, empty the directory: the other nodes rebuild it.
    #[error("cannot open the log in {path}{}", remedy(source))]
    Open {
        /// The directory.
        path: PathBuf,
        /// The reason.
        source: OpenError,
    },
    /// There is nothing to recover: the directory has no data of a node, or only a part of them.
    #[error("{path} does not have all data of a node")]
    NoData {
        /// The directory.
        path: PathBuf,
    },
    /// A [`restore`](crate::restore) into the directory was interrupted.
    #[error("a restore into {path} has not finished: empty the directory, and retry")]
    HalfRestored {
        /// The directory.
        path: PathBuf,
    },
    /// [`skip_entry`](crate::skip_entry) has found no command at the index. The log ends before it,
    /// a snapshot contains it, or the entry is no command.
    #[error("the log in {path} has no command at index {index}: start this node without a note")]
    NoCommand {
        /// The directory.
        path: PathBuf,
        /// The index.
        index: Index,
    },
    /// [`skip_entry`](crate::skip_entry) was called for a command that this node has applied.
    /// Skipping it could take back an acknowledged write.
    #[error("the node in {path} has applied entry {index}: check the index")]
    Applied {
        /// The directory.
        path: PathBuf,
        /// The index.
        index: Index,
    },
    /// A file of the directory cannot be read or written.
    #[error("cannot use {path}")]
    Folder {
        /// The directory.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// The log cannot be read or written.
    #[error("cannot use the log")]
    Storage(#[from] StorageError),
    /// The configuration is invalid, or the log is not that of one node.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The certificates cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The system cannot start a thread.
    #[error("cannot start a thread")]
    Thread(#[source] io::Error),
    /// The store of a state on disk cannot be opened or read.
    #[error("cannot open the store: {}", store_remedy(.0))]
    Store(#[source] Arc<io::Error>),
    /// The store does not belong to the log beside it, or the directory has the other kind of
    /// state.
    #[error("the state in {path} cannot be used: {reason}")]
    OtherState {
        /// The directory.
        path: PathBuf,
        /// The difference, and its remedy.
        reason: &'static str,
    },
    /// The host cannot start, or has refused the part: its name is invalid or in use, or its
    /// directory belongs to another kind of part.
    #[error(transparent)]
    Host(host::StartError),
}

/// Why a node has ended. Everything that it has acknowledged is on its disk.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StopError {
    /// The disk failed. Replace it, or start the node again.
    #[error("the storage of the node has failed")]
    Storage(#[source] Arc<StorageError>),
    /// The store of a state on disk has failed, or cannot wait for room. No answer has depended on
    /// the failure, and the log has all entries that the store lacks.
    #[error("the store has failed: {}", store_remedy(.0))]
    Store(#[source] Arc<io::Error>),
    /// A newer binary, or one with another state, has written an entry or a snapshot that this one
    /// cannot read. Start that binary: it continues with this entry.
    #[error("cannot read entry {index}: {reason}")]
    Unreadable {
        /// The entry, or the last one of the snapshot.
        index: Index,
        /// Why it cannot be read.
        reason: String,
    },
    /// `apply` has panicked. Correct the program, and start it again: it continues with this entry.
    /// If it panics on every `Node`, [`skip_entry`](crate::skip_entry) is the alternative.
    #[error("applying entry {index} has panicked: {message}")]
    Panicked {
        /// The entry.
        index: Index,
        /// The message of the panic.
        message: String,
    },
    /// The cluster has removed this node.
    #[error("the cluster has removed this node: restart it, and `add` it again")]
    Removed,
    /// [`recover_alone`](crate::recover_alone) has replaced the cluster of this node. Every further
    /// start ends in the same way. Empty the directory, and add the node to the new cluster. If
    /// this node has writes that the recovered one lacks, recover this directory instead.
    #[error(
        "the cluster was recovered without this node: if the recovered node has all writes that \
         matter, empty this directory, and add the node again"
    )]
    Replaced,
    /// This node has run with another directory since it last used this one, for example after a
    /// mistake in its path. It has voted and acknowledged writes there, so this directory could
    /// lose them. Start the node with the other directory, or with an empty one.
    #[error(
        "this node has run with another directory since it last used this one: start it with that \
         directory, or with an empty one"
    )]
    Superseded,
    /// The state of this node differs from that of a majority with the same binary: `apply` is not
    /// deterministic, or has changed. Empty the directory, and start the node: it receives the
    /// state of the others.
    #[error(
        "after entry {index}, the state of this node differs from that of the majority: empty its \
         directory, and start it again"
    )]
    Diverged {
        /// The last entry of the compared states.
        index: Index,
    },
    /// This node had a note of [`skip_entry`](crate::skip_entry), but a member has applied the
    /// entry. The note is removed. Start the binary of that member here. If the node stops again,
    /// empty its directory.
    #[error(
        "entry {index} is not skipped, because {node} has applied it: start again, with the \
         binary of {node}"
    )]
    NotSkipped {
        /// The entry.
        index: Index,
        /// The member.
        node: NodeId,
    },
    /// The task of the node has panicked, or was dropped with its runtime. Start the node again.
    #[error("the task of the node has panicked, or its runtime has ended")]
    Aborted,
    /// The directory is an old copy, and the other nodes work without this one. The next start
    /// moves its files into a subdirectory, and the peers rebuild the node.
    #[error("the data directory is an old copy: start the node again, and its peers rebuild it")]
    WentBack,
    /// This node had a second cluster, after a [`restore`](crate::restore) or because it had
    /// bootstrapped one on an empty directory, but the first cluster still works. Further starts
    /// are refused, and the files are unchanged. Move the directory away, so that the first cluster
    /// rebuilds the node. To continue with these data instead, stop that cluster, and call
    /// [`recover_alone`](crate::recover_alone).
    #[error(
        "{node} belongs to the working cluster {cluster}, which lists this node, so this node has \
         left the second cluster that it was in: move its directory away, and start it again"
    )]
    Yielded {
        /// A member of the working cluster.
        node: NodeId,
        /// The identity of that cluster.
        cluster: ClusterId,
    },
    /// The cluster has two histories: an old copy of a directory has helped to elect a leader that
    /// lacks a committed entry. The files of this node are unchanged, and may be the only ones with
    /// that entry. Keep a copy of the directories of both nodes. Then stop all nodes, and call
    /// [`recover_alone`](crate::recover_alone) for the history that is to continue.
    #[error(
        "the leader {leader} lacks the committed entry {entry}, so the cluster has two histories: \
         copy the directories of both nodes, and run `quorate recover` at the one that is to \
         continue; a sharded cluster continues without the directory of this node"
    )]
    Forked {
        /// The last entry that this node knows to be committed.
        entry: LogId,
        /// The leader of the other history.
        leader: NodeId,
    },
}

const fn remedy(error: &OpenError) -> &'static str {
    match error {
        OpenError::Corrupt(_) | OpenError::MissingSegment { .. } => {
            " (it has lost records: if other nodes have the data, empty the directory; otherwise \
             run `quorate recover` on the output of `quorate-wal repair DIR --out NEW`, or, for a \
             state on disk, after moving the files *.wal away)"
        }
        OpenError::SyncedRecordsLost { .. } => {
            " (it has lost records: if other nodes have the data, empty the directory; otherwise \
             `quorate recover` accepts the loss)"
        }
        OpenError::Locked { .. } => " (a node runs there: stop it first)",
        _ => "",
    }
}

pub(crate) fn names(nodes: impl IntoIterator<Item = impl ToString>) -> String {
    nodes.into_iter().map(|node| node.to_string()).collect::<Vec<_>>().join(", ")
}

impl Certainty for WriteError {
    fn is_definite(&self) -> bool {
        !matches!(self, Self::Unknown)
    }

    fn is_permanent(&self) -> bool {
        match self {
            Self::Members(error) => error.is_permanent(),
            Self::TooLarge { .. }
            | Self::TooDeep { .. }
            | Self::Unreadable
            | Self::EmptyKey
            | Self::Mismatch
            | Self::NotUpgraded { .. }
            | Self::NoMajority { .. }
            | Self::Address { .. } => true,
            _ => false,
        }
    }
}

impl Certainty for ReadError {
    fn is_definite(&self) -> bool {
        true
    }
}

fn store_remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "free some space, and start the node again"
        }
        io::ErrorKind::InvalidData => {
            "it is corrupt; empty the directory if other nodes have the data, or restore a backup"
        }
        io::ErrorKind::Unsupported => "a newer version has written it; upgrade this binary",
        _ => "check the disk and the rights, and start the node again",
    }
}

impl From<host::StartError> for StartError {
    fn from(error: host::StartError) -> Self {
        // The owner of a directory begins with its id.
        let id_in = |owner: &str| owner.split(' ').next()?.parse::<NodeId>().ok();
        match error {
            host::StartError::Listen { address, source } => Self::Listen { address, source },
            host::StartError::Invalid { key, reason } => {
                ConfigError::Invalid { key, reason }.into()
            }
            host::StartError::Config(error) => Self::Config(error),
            host::StartError::Thread(error) => Self::Thread(error),
            host::StartError::OtherOwner { path, expected, found }
                if let Some(node) = id_in(&expected)
                    && let Some(other) = id_in(&found).filter(|other| *other != node) =>
            {
                Self::OtherNode { path, node, found: other.to_string() }
            }
            other => Self::Host(other),
        }
    }
}
