//! The requests that nodes send to each other, beside the messages of their stores.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use bytes::Bytes;
use quorate_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::partition::{Row, Slice};
use crate::ring::StoreId;
use crate::schema::{Change, Schema, TableId};

/// The metadata of a node in gossip.
#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Card {
    /// The address for clients.
    pub(crate) address: SocketAddr,
    pub(crate) forward_port: u16,
    /// Random for each run, so that no call reaches a later user of that port.
    pub(crate) run: u64,
    /// The stores in which this node counts for no consistency level yet.
    pub(crate) refilling: BTreeSet<StoreId>,
    pub(crate) has_full_disk: bool,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Envelope {
    pub(crate) from: NodeId,
    pub(crate) call: Call,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Call {
    Store(StoreId, Operation),
    /// Makes the node read its copy of the schema again, and return the schema.
    Schema,
    Change(Change),
    /// Succeeds if gossip has brought this card of the caller.
    Knows(Card),
}

/// Each operation is idempotent, because cells have their timestamps already.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Operation {
    Write {
        key: Bytes,
        cells: Bytes,
        copies: usize,
    },
    Read {
        key: Bytes,
        slice: Slice,
        copies: usize,
    },
    /// Lists the keys of one replica, in the order of the store.
    List {
        table: TableId,
        after: Option<Bytes>,
    },
}

pub(crate) type Outcome<T = Answer> = Result<T, Miss>;

#[derive(Deserialize, Serialize)]
pub(crate) enum Answer {
    Done,
    Rows(Vec<Row>),
    Keys(Listing),
    Schema(Schema),
    Changed { schema: Schema, had_effect: bool },
}

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Listing {
    pub(crate) keys: Vec<Bytes>,
    /// The last key that was examined, of any table. `None` at the end of the store.
    pub(crate) reached: Option<Bytes>,
}

/// The reason why a call has no answer. Only `TimedOut` may have written something.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Miss {
    /// The node is unreachable, or its replica is refilling.
    Absent,
    /// The replica has too much work.
    Busy,
    DiskFull,
    /// Other replicas would refuse too.
    Refused(Error),
    TimedOut {
        answered: usize,
    },
}

impl Answer {
    pub(crate) fn unexpected() -> Error {
        Error::Server("a node has sent an answer of the wrong form".to_owned())
    }
}

impl From<Error> for Miss {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}
