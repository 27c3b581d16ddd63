//! The requests that nodes send to each other, beside the messages of the store and of Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::metadata::{Addresses, Applicant, Metadata, Version};
use crate::operation::{Answer, Operation};
use crate::uuid::Uuid;

#[derive(Deserialize, Serialize)]
pub(crate) struct Envelope {
    pub(crate) from: NodeId,
    /// The run of the callee, if the caller knows it. Another run answers only heartbeats.
    pub(crate) run: Option<u64>,
    pub(crate) call: Call,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Call {
    /// Returns an [`Answer`].
    Store(Operation),
    /// Returns the [`Card`] of the callee.
    Heartbeat(Box<Heartbeat>),
    /// Returns the [`Metadata`] of the callee.
    Fetch,
    /// Passes on a version that Raft has committed, and returns the [`Card`] of the callee.
    Adopt(Arc<Metadata>),
    /// Returns the [`Founder`].
    Found,
    /// Returns nothing.
    Join(Box<Applicant>),
}

/// Introduces the caller, which the callee may not know yet.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Heartbeat {
    /// The address may have passed to another node, or to another cluster.
    pub(crate) to: NodeId,
    pub(crate) cluster: Uuid,
    /// The caller's own entry in `--peers`.
    pub(crate) address: String,
    pub(crate) card: Card,
}

/// The state of a node, which each of its heartbeats carries.
#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Card {
    /// Random for each start of the node.
    pub(crate) run: u64,
    /// Rises with each change, because heartbeats may overtake each other.
    pub(crate) sequence: u64,
    pub(crate) version: Option<Version>,
    pub(crate) schema_version: Option<Uuid>,
    pub(crate) live_peers: BTreeSet<NodeId>,
    /// Whether the store counts for consistency levels.
    pub(crate) is_complete: bool,
    pub(crate) has_full_disk: bool,
    /// The digest of the runs of all nodes, into which this node has imported its rows of 0.1.1.
    pub(crate) imported_into: Option<Uuid>,
}

/// The contribution of one node to the first metadata.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Founder {
    pub(crate) addresses: Addresses,
    /// The values of the schema of 0.1.1.
    pub(crate) schemas: Vec<Bytes>,
    /// The stores of 0.1.1, each with the epochs that it knows of its replicas.
    pub(crate) stores: BTreeMap<String, BTreeMap<NodeId, u64>>,
    pub(crate) accepts_loss: bool,
}

pub(crate) type Outcome<T = Answer> = Result<T, Miss>;

/// The reason why a call has no answer. Only `TimedOut` may have written something.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Miss {
    /// The node is unreachable, or its replica is refilling.
    Absent,
    /// The node is no replica of the key in its own layout.
    Moved,
    /// The replica has too much work.
    Busy,
    DiskFull,
    /// Other replicas would refuse too.
    Refused(Error),
    TimedOut {
        answered: usize,
    },
}

impl From<Error> for Miss {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}
