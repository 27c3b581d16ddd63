//! The requests that a node passes to the leader of a range, and their outcomes.

use bytes::Bytes;
use quorate::internal::Ticket;

use crate::merge::MergePiece;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Request {
    Write { ticket: Ticket, command: Bytes },
    Read { read: Read },
    Absorb { piece: Box<MergePiece> },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Read {
    pub(crate) name: String,
    pub(crate) query: Bytes,
    pub(crate) extent: Extent,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Extent {
    Key,
    StaleKey {
        max_age_micros: u64,
    },
    /// The keys from that of the request on.
    Scan {
        end: Option<Bytes>,
        max_keys: u64,
    },
    /// A page of the catalog, which the first node answers.
    Ranges,
    /// Waits until the catalog of this node is current.
    Catalog,
    /// Like `Ranges`, with the size and the health of each.
    Statuses,
}

/// The node that waits for an outcome, and its number for the request.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Requester {
    pub(crate) node: u32,
    pub(crate) id: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    /// `result` comes from `encode_result`.
    Done {
        result: Bytes,
    },
    Unknown,
    /// This attempt had no effect. An earlier one may have had.
    Again,
}

impl Requester {
    /// A bit of the id, which every request has. Logs of release 0.1 also have writes without it,
    /// which store `Some(None)` as `None`.
    pub(crate) const KEEPS_SOMES: u64 = 1 << 63;
}

impl Read {
    pub(crate) fn of<S: quorate::Machine, Q: quorate::Query<S>>(
        query: &Q,
        extent: Extent,
    ) -> Result<Self, quorate::ClientError> {
        Ok(Self {
            name: Q::NAME.to_owned(),
            query: quorate::internal::encode_request(query)?,
            extent,
        })
    }

    pub(crate) const fn without_query(extent: Extent) -> Self {
        Self { name: String::new(), query: Bytes::new(), extent }
    }
}

impl Extent {
    pub(crate) fn stale(max_age: std::time::Duration) -> Self {
        Self::StaleKey { max_age_micros: u64::try_from(max_age.as_micros()).unwrap_or(u64::MAX) }
    }
}
