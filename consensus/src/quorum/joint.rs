//! Two quorum systems that must both agree.

use quorate_core::NodeId;

use super::{Quorum, QuorumError, sorted};
use crate::Index;

/// Two quorum systems that must both agree. A cluster uses one while its voters change.
///
/// Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014),
/// section 6.
///
/// # Invariants
///
/// - `voters` are those of both, sorted, without repeats.
///
/// # Examples
///
/// ```
/// use quorate_consensus::{Joint, Majority, NodeId, Quorum as _};
///
/// let old = Majority::new([1, 2, 3].map(NodeId))?;
/// let new = Majority::new([3, 4, 5].map(NodeId))?;
/// let joint = Joint::new(old, new)?;
///
/// // n1 to n3 are a majority of the old voters only. With n4, they are one of both.
/// assert!(!joint.is_write_quorum(&|node| node.0 <= 3));
/// assert!(joint.is_write_quorum(&|node| node.0 <= 4));
/// # Ok::<(), quorate_consensus::QuorumError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Joint<Q> {
    old: Q,
    new: Q,
    #[cfg_attr(feature = "serde", serde(skip))]
    voters: Vec<NodeId>,
}

impl<Q: Quorum> Joint<Q> {
    /// Makes the joint system of `old`, which the cluster leaves, and `new`, which it enters.
    ///
    /// # Errors
    ///
    /// [`QuorumError::Empty`] if neither has voters.
    pub fn new(old: Q, new: Q) -> Result<Self, QuorumError> {
        let voters = sorted(old.voters().iter().chain(new.voters()).copied())?;
        Ok(Self { old, new, voters })
    }
}

impl<Q: Quorum> Quorum for Joint<Q> {
    fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    fn is_write_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.old.is_write_quorum(has) && self.new.is_write_quorum(has)
    }

    fn is_read_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.old.is_read_quorum(has) && self.new.is_read_quorum(has)
    }

    fn reads_meet(&self) -> bool {
        self.old.reads_meet() || self.new.reads_meet()
    }

    fn committed(&self, reached: &dyn Fn(NodeId) -> Index) -> Index {
        self.old.committed(reached).min(self.new.committed(reached))
    }
}

/// Applies the checks of [`Joint::new`].
#[cfg(feature = "serde")]
impl<'de, Q: Quorum + serde::Deserialize<'de>> serde::Deserialize<'de> for Joint<Q> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(deny_unknown_fields, rename = "Joint")]
        struct Form<Q> {
            old: Q,
            new: Q,
        }

        let form = Form::deserialize(deserializer)?;
        Self::new(form.old, form.new).map_err(serde::de::Error::custom)
    }
}
