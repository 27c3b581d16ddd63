//! Majority quorums.

use quorate_core::NodeId;

use super::{Quorum, QuorumError, count, reached_by, sorted};
use crate::Index;

/// More than half of the voters, for elections and commits.
///
/// # Examples
///
/// ```
/// use quorate_consensus::{Index, Majority, NodeId, Quorum as _};
///
/// let voters = Majority::new((1..=5).map(NodeId))?;
/// assert_eq!(voters.quorum(), 3);
/// assert_eq!(voters.committed(&|node| Index(node.0 * 10)), Index(30));
/// # Ok::<(), quorate_consensus::QuorumError>(())
/// ```
///
/// # Invariants
///
/// - `voters` is sorted, without repeats, and not empty.
#[doc(alias = "majority quorum")]
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Majority {
    voters: Vec<NodeId>,
}

impl Majority {
    /// Makes a quorum system of `voters`. Duplicates are ignored.
    ///
    /// # Errors
    ///
    /// [`QuorumError::Empty`] if there are no voters.
    pub fn new(voters: impl IntoIterator<Item = NodeId>) -> Result<Self, QuorumError> {
        sorted(voters).map(|voters| Self { voters })
    }

    /// Returns the size of a quorum: n / 2 + 1, rounded down.
    #[must_use]
    pub const fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}

/// Takes the numbers of the voters. Duplicates are ignored, and an empty array does not compile.
impl<const N: usize> From<[u64; N]> for Majority {
    fn from(voters: [u64; N]) -> Self {
        const { assert!(N > 0, "a quorum needs a voter") };
        Self::new(voters.map(NodeId)).expect("there is a voter")
    }
}

impl Quorum for Majority {
    fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    fn is_write_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.quorum() <= count(&self.voters, has)
    }

    fn is_read_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.is_write_quorum(has)
    }

    fn reads_meet(&self) -> bool {
        true
    }

    fn committed(&self, reached: &dyn Fn(NodeId) -> Index) -> Index {
        reached_by(self.quorum(), &self.voters, reached)
    }
}

/// Applies the checks of [`Majority::new`].
#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Majority {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(deny_unknown_fields, rename = "Majority")]
        struct Form {
            voters: Vec<NodeId>,
        }

        let form = Form::deserialize(deserializer)?;
        Self::new(form.voters).map_err(serde::de::Error::custom)
    }
}
