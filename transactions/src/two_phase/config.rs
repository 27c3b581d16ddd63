//! The settings of atomic commit, and its errors. After an error, nothing has changed.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::NodeId;
use thiserror::Error;

use super::Status;
use crate::TransactionId;

/// Settings of a [`TwoPhaseCommit`](super::TwoPhaseCommit). The limits hold for the coordinator and
/// for the participant of a node separately. Give all nodes the same ones.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this node.
    pub node: NodeId,
    /// Tells the logs of this node apart. A new log derives the range of its ids from this number
    /// and from the `now` of its first start, so that a node that has lost its log does not use its
    /// ids again. Pass a random number or the wall time. It may differ at each start. Default: 0.
    pub seed: u64,
    /// The time after which a transaction aborts if a vote is missing. It includes the transfer of
    /// the work. Longer times tolerate slower nodes and links, but keep the locks of the others
    /// longer. Default: 5 s.
    pub vote_timeout: Duration,
    /// The time after which an unanswered message is overdue. It is repeated once a probe has shown
    /// its loss, or at once if it is short and the only one. Default: 100 ms.
    pub min_pause: Duration,
    /// The longest pause. Pauses are random, and their ceiling doubles. Default: 10 s.
    pub max_pause: Duration,
    /// The maximum number of open transactions. A committed one is open until all participants have
    /// acknowledged it. Default: 65,536.
    pub max_transactions: usize,
    /// The maximum length of the work and the redo of all open transactions. Default: 256 MiB.
    pub max_bytes: usize,
    /// The maximum number of participants in a transaction. Default: 256.
    pub max_participants: usize,
    /// The maximum length of one piece of work, and of one redo. It must fit into a frame of the
    /// transport and into a record of the storage. Default: 1 MiB.
    pub max_work_bytes: usize,
    /// The number of waiting outputs at which no more messages are sent. Default: 1,000,000.
    pub max_outputs: usize,
    /// The number of records after which a node makes a checkpoint by itself, if the application
    /// has no commit to make durable. Lower values write more and restart faster. Default: 4,096.
    pub checkpoint_after: usize,
}

/// Why a core cannot start.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ConfigError {
    /// `vote_timeout` or `min_pause` is 0.
    #[error("vote_timeout and min_pause must be greater than 0")]
    ZeroTime,
    /// The records were written by this other node.
    #[error("the records belong to {0}: use that id, or the log of this node")]
    OtherNode(NodeId),
    /// A record after the last checkpoint is missing. It may be a vote or a decision, so the node
    /// can only begin again with an empty log.
    #[error("a record after the last checkpoint is missing: pass all records of the log")]
    Incomplete,
}

/// Why a transaction has not begun.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum CommitError {
    /// There are no participants, or more than this limit.
    #[error("a transaction needs work for 1 to {0} nodes")]
    Participants(usize),
    /// This node has two pieces of work.
    #[error("{0} has two pieces of work: join them")]
    Repeated(NodeId),
    /// A piece of work is longer than this limit.
    #[error("a piece of work has more than {0} bytes: split it, or raise max_work_bytes")]
    TooLarge(usize),
    /// `max_transactions` or `max_bytes` is reached, for example because a participant is down.
    #[error("too many transactions are open: try again later")]
    Full,
}

/// Why a command for an open transaction was refused.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum CommandError {
    /// The transaction has this status in the role that the command concerns. It is `Unknown` for
    /// finished transactions, and for those of other nodes.
    #[error("the command is too early, too late or at the wrong node: {0} is {1:?} here")]
    Status(TransactionId, Status),
    /// The redo of a vote is longer than this, the room within `max_work_bytes` and `max_bytes`.
    #[error("the redo has more than {0} bytes: vote no")]
    TooLarge(usize),
}

impl Config {
    /// Returns the default settings for the node `node`.
    #[must_use]
    pub const fn new(node: NodeId) -> Self {
        Self {
            node,
            seed: 0,
            vote_timeout: Duration::from_secs(5),
            min_pause: Duration::from_millis(100),
            max_pause: Duration::from_secs(10),
            max_transactions: 65_536,
            max_bytes: 256 << 20,
            max_participants: 256,
            max_work_bytes: 1 << 20,
            max_outputs: 1_000_000,
            checkpoint_after: 4096,
        }
    }

    /// Returns the work of a new transaction by node, if it is within the limits.
    pub(crate) fn collect(
        &self,
        work: impl IntoIterator<Item = (NodeId, Bytes)>,
    ) -> Result<BTreeMap<NodeId, Bytes>, CommitError> {
        let mut by_node = BTreeMap::new();
        // One item above the limit proves the error, and the iterator may be endless.
        for (node, work) in work.into_iter().take(self.max_participants.saturating_add(1)) {
            if work.len() > self.max_work_bytes {
                return Err(CommitError::TooLarge(self.max_work_bytes));
            }
            if by_node.insert(node, work).is_some() {
                return Err(CommitError::Repeated(node));
            }
        }
        if by_node.is_empty() || by_node.len() > self.max_participants {
            return Err(CommitError::Participants(self.max_participants));
        }
        Ok(by_node)
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        if self.vote_timeout.min(self.min_pause).is_zero() {
            return Err(ConfigError::ZeroTime);
        }
        Ok(())
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new(node),
    check: Self::check,
    required { node: NodeId }
    readable { vote_timeout: Duration, min_pause: Duration, max_pause: Duration }
    plain {
        seed: u64,
        max_transactions: usize,
        max_bytes: usize,
        max_participants: usize,
        max_work_bytes: usize,
        max_outputs: usize,
        checkpoint_after: usize,
    }
}
