//! The record of one process in the list of members.

use std::net::SocketAddr;

use bytes::Bytes;
use quorate_core::NodeId;

/// The record of one process, as the local node knows it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Member {
    /// The id, which stays the same when the process restarts.
    pub node: NodeId,
    /// The address at which other members reach the process.
    pub address: SocketAddr,
    /// At most 512 bytes that the process has chosen, such as its role or the port of its service.
    pub metadata: Bytes,
    /// Whether the process runs.
    pub state: State,
    /// A number that is greater at every start of the process.
    pub generation: u64,
    /// A number that the process raises to refute a suspicion, or to change its metadata.
    pub incarnation: u64,
}

/// Whether a member runs. Members that are `Alive` or `Suspect` are called up.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum State {
    /// The member answers.
    Alive,
    /// The member has missed a probe, and still has time to refute the suspicion.
    Suspect,
    /// The member has not refuted a suspicion in time.
    Dead,
    /// The member has announced its departure.
    Left,
}

impl State {
    pub(crate) const fn is_up(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
            Self::Left => "left",
        }
    }
}
