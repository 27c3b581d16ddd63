//! The lock that a committing transaction holds on a key.

use std::fmt;

use bytes::Bytes;
use quorate_clocks::Timestamp;

use super::ClientId;
use crate::wire::Quoted;

/// Tells readers that a transaction may commit a key, and where its outcome will be.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Lock {
    /// The transaction.
    pub owner: Owner,
    /// The key whose row decides the transaction, or `None` if this is that row.
    pub primary: Option<Bytes>,
    /// From this time on, others may roll the transaction back. Only the primary lock is extended.
    pub expires: Timestamp,
}

/// Identifies a transaction. Older transactions are less.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Owner {
    /// The timestamp of its snapshot. Concurrent transactions may have the same one.
    pub start: Timestamp,
    /// Its [`Client`](super::Client).
    pub client: ClientId,
}

impl fmt::Display for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} until {}", self.owner, self.expires)?;
        match &self.primary {
            Some(primary) => write!(f, " primary={}", Quoted(primary)),
            None => f.write_str(" as primary"),
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.client, self.start)
    }
}
