//! The results of the commands of a lock table.

use bytes::Bytes;
use thiserror::Error;

use super::Mode;
use crate::TransactionId;

/// The answer to a request for a lock.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a caller that ignores an answer blocks others")]
#[must_use = "the lock may not be granted"]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Answer {
    /// The transaction holds the lock.
    Granted,
    /// The request is queued. A later [`release`](super::Table::release) returns its grant.
    Waits,
    /// The request is queued, and these other transactions are aborted. They keep their locks until
    /// the caller has undone their work and released them. Each victim is reported once.
    Wounds(Vec<TransactionId>),
    /// The transaction is aborted. Undo its work, release it, and repeat it with the same age.
    Dies,
}

/// A lock that a waiting transaction has received.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Granted {
    /// The transaction, which can continue.
    pub id: TransactionId,
    /// The key that it waited for.
    pub key: Bytes,
    /// The mode that it asked for.
    pub mode: Mode,
}

/// Why a request for a lock was refused. The table is unchanged.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum AcquireError {
    /// The table is at a limit. Release the transaction, and repeat it later: if it kept its locks
    /// meanwhile, it would wait where the table cannot see a deadlock.
    #[error("the lock table is at {setting} = {limit}: release the transaction, and try later")]
    Full {
        /// The name of the field of [`Config`](super::Config).
        setting: &'static str,
        /// The value of that field.
        limit: usize,
    },
    /// The transaction waits for another request. Ask again after that one is granted.
    #[error("the transaction waits for another lock: ask again after its grant")]
    Waiting,
    /// The transaction is prepared, and could not be aborted in a deadlock. Take all locks first.
    #[error("the transaction is prepared: take all locks before `prepare`")]
    Prepared,
}

/// Why a transaction cannot be prepared. The table is unchanged.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum PrepareError {
    /// The transaction was wounded, or has died. Vote no, and release it.
    #[error("the transaction is aborted: release it, and try again")]
    Aborted,
    /// The transaction waits for a lock. Prepare it after the grant.
    #[error("the transaction waits for a lock: prepare it after the grant")]
    Waiting,
}
