//! Quorums of different sizes for elections and commits.

use quorate_core::NodeId;

use super::{Quorum, QuorumError, count, reached_by, sorted};
use crate::Index;

/// Any `read` voters can elect a leader, and any `write` voters can commit entries.
///
/// A smaller write quorum commits sooner, but then an election needs more voters. Of five voters,
/// two can commit if an election needs four.
///
/// # Invariants
///
/// - `voters.len() < read + write`, and neither is above `voters.len()`.
///
/// # Examples
///
/// ```
/// use quorate_consensus::{Flexible, NodeId, Quorum as _};
///
/// // Of five voters, four elect a leader and two commit.
/// let voters = Flexible::new((1..=5).map(NodeId), 4, 2)?;
/// assert!(voters.is_write_quorum(&|node| node.0 <= 2));
/// assert!(!voters.is_read_quorum(&|node| node.0 <= 3));
/// # Ok::<(), quorate_consensus::QuorumError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Flexible {
    voters: Vec<NodeId>,
    read: usize,
    write: usize,
}

impl Flexible {
    /// Makes a quorum system of `voters`. Duplicates are ignored.
    ///
    /// # Errors
    ///
    /// - [`QuorumError::Empty`] if there are no voters.
    /// - [`QuorumError::Unreachable`] if a quorum is larger than the number of voters.
    /// - [`QuorumError::Disjoint`] if `read + write` is not above the number of voters.
    pub fn new(
        voters: impl IntoIterator<Item = NodeId>,
        read: usize,
        write: usize,
    ) -> Result<Self, QuorumError> {
        let voters = sorted(voters)?;
        let count = voters.len();
        if count < read.max(write) {
            return Err(QuorumError::Unreachable { quorum: read.max(write), voters: count });
        }
        if read + write <= count {
            return Err(QuorumError::Disjoint { read, write, voters: count });
        }
        Ok(Self { voters, read, write })
    }
}

impl Quorum for Flexible {
    fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    fn is_write_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.write <= count(&self.voters, has)
    }

    fn is_read_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.read <= count(&self.voters, has)
    }

    fn reads_meet(&self) -> bool {
        self.voters.len() < 2 * self.read
    }

    fn committed(&self, reached: &dyn Fn(NodeId) -> Index) -> Index {
        reached_by(self.write, &self.voters, reached)
    }
}

/// Applies the checks of [`Flexible::new`].
#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Flexible {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(deny_unknown_fields, rename = "Flexible")]
        struct Form {
            voters: Vec<NodeId>,
            read: usize,
            write: usize,
        }

        let form = Form::deserialize(deserializer)?;
        Self::new(form.voters, form.read, form.write).map_err(serde::de::Error::custom)
    }
}
