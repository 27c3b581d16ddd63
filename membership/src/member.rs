//! The record of one process in the list of members.

#[cfg(feature = "serde")]
mod serialized;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::NodeId;

use crate::name;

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
    /// Behind a pointer, because records are most of the memory of a node.
    pub(crate) named: Option<Arc<Named>>,
}

/// Whether a member runs. Members that are `Alive` or `Suspect` are called up.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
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

/// The name of a member, and its metadata with that name attached.
#[derive(Debug, Eq, PartialEq)]
pub(crate) struct Named {
    name: String,
    sent_metadata: Bytes,
}

impl Member {
    /// Returns the name of a member that was started with [`Config::named`](crate::Config::named).
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.named.as_ref().map(|named| named.name.as_str())
    }

    /// Returns the metadata as messages carry it. Order and hashes of records use this form, so
    /// that they are the same at members that know no names.
    #[inline]
    pub(crate) fn sent_metadata(&self) -> &[u8] {
        self.named.as_ref().map_or(&self.metadata, |named| &named.sent_metadata)
    }

    /// Separates the name from `metadata`, which must be in the form of messages.
    #[inline]
    pub(crate) fn detach_name(mut self) -> Self {
        if let Some(name) = name::find(&self.metadata, self.node) {
            let named = Named { name: name.to_owned(), sent_metadata: self.metadata.clone() };
            self.metadata.truncate(self.metadata.len() - name::sent_bytes(&named.name));
            self.named = Some(Arc::new(named));
        }
        self
    }

    /// Returns the name, or else the id.
    pub(crate) fn label(&self) -> &dyn fmt::Display {
        match &self.named {
            Some(named) => &named.name,
            None => &self.node,
        }
    }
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
