//! The requests of transactions to a whole range, and their answers. `protocol/forms.rs` has their
//! layout.

mod forms;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Timestamp;
use quorate_consensus::Term;
use quorate_core::Wire;
use quorate_transactions::percolator::{Lock, Owner, Response};

use super::key_set::{Footprint, KeySet};
use crate::command::SPAN_PREFIX;

/// Travels as a linearizable read, and changes only the memory of the leader.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum LeaderRequest {
    /// Locks `keys` for a one-phase commit. The first one is the primary, and `lock` is its lock.
    Reserve {
        lock: Lock,
        keys: Vec<Bytes>,
    },
    /// Asks the oracle for a new timestamp, unless a claim blocks `writer`.
    Timestamp {
        wall_nanos: u64,
        writer: Writer,
    },
    /// Enters a claim into the lock queue, or renews it in its place.
    Claim {
        id: u64,
        life_millis: u64,
        keys: Footprint,
    },
    Release {
        id: u64,
    },
    /// Asks the oracle for its last timestamp, and reads `keys` in that snapshot.
    Snapshot {
        keys: Vec<Bytes>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum LeaderResponse {
    Reserved(Fence),
    /// A row needs the two-phase commit, or the leader has no room for the request.
    Declined,
    /// The keys lie on both sides of `boundary`, which is a placed key.
    ManyRanges {
        boundary: Bytes,
        is_hashed: bool,
    },
    /// `rows` answers those reads of the request that the range could serve at once.
    Timestamp {
        at: Timestamp,
        rows: Vec<(Bytes, Response)>,
    },
    /// No claim blocks the writer, but the oracle cannot issue a timestamp without a write.
    NoTimestamp {
        has_claims: bool,
    },
    /// A claim covers `key`.
    Blocked {
        key: Bytes,
    },
    /// The number of earlier claims that conflict. With 0, the claim is granted.
    Queued {
        ahead: u64,
    },
    Released,
}

/// Follows [`SPAN_PREFIX`] in a write.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RangeCommand {
    /// The answer is a [`Decision`].
    Commit(OnePhaseCommit),
    /// Lets the leader of the oracle issue timestamps up to `ceiling`. The answer is empty.
    RaiseCeiling { ceiling: Timestamp },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OnePhaseCommit {
    pub(crate) fence: Fence,
    pub(crate) owner: Owner,
    pub(crate) at: Timestamp,
    /// The keys of the user with their values, from the primary on. `None` is a deletion.
    pub(crate) writes: Vec<(Bytes, Option<Bytes>)>,
}

/// The outcome of a [`OnePhaseCommit`]. No later copy of the command can change it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Decision {
    /// The state of the transaction at its primary.
    Status(Response),
    /// Another transaction has written or locked `key`. This one is rolled back.
    Conflict { key: Bytes },
    /// The reservation is lost, and nothing was written.
    Fenced,
}

/// One leadership of one range with unchanged bounds. The memory of a leader is valid for one
/// fence.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Fence {
    pub(crate) range: u32,
    pub(crate) epoch: u64,
    pub(crate) term: Term,
}

/// A committing transaction, as the oracle sees it. The default writes nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Writer {
    pub(crate) claim: Option<u64>,
    pub(crate) keys: KeySet,
    pub(crate) validation: Option<Validation>,
}

/// Some keys to validate at the new timestamp.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Validation {
    pub(crate) owner: Owner,
    pub(crate) keys: Vec<Bytes>,
}

impl LeaderRequest {
    /// The name of the query that carries the request.
    pub(crate) const NAME: &str = "quorate-transactions";
}

impl RangeCommand {
    /// Returns whether the command of a write is a range command that decodes.
    pub(crate) fn is_valid(command: &Bytes) -> bool {
        Self::find(command).is_some_and(|encoded| Self::from_bytes(encoded).is_ok())
    }

    /// Returns the encoded command within the command of a write, if it has one.
    pub(crate) fn find(command: &Bytes) -> Option<Bytes> {
        let rest = command.strip_prefix(SPAN_PREFIX)?;
        matches!(rest.first(), Some(20 | 21)).then(|| command.slice_ref(rest))
    }
}

/// Limits the harm of a dead client with a very long `lock_life`.
pub(crate) const CLAIM_LIFE_MAX: Duration = Duration::from_secs(60);
/// The most keys that are read together with a timestamp.
pub(crate) const PREFETCH_KEYS_MAX: usize = 16;
