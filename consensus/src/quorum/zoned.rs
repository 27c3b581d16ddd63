//! Quorums whose writes reach several zones, such as data centers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;

use super::{Quorum, QuorumError};

/// The quorums of another system, where a write quorum also needs voters in `min_zones` zones.
///
/// With two zones, a committed entry survives the loss of one. Read quorums do not change, so they
/// still share a voter with every write quorum.
///
/// # Examples
///
/// ```
/// use quorate_consensus::{Index, Majority, NodeId, Quorum as _, Zoned};
///
/// // n1 and n2 are in zone 1, and n3 is in zone 2.
/// let zones = [(NodeId(1), 1), (NodeId(2), 1), (NodeId(3), 2)];
/// let voters = Zoned::new(Majority::new((1..=3).map(NodeId))?, zones, 2)?;
/// // A majority has entry 9, but zone 2 has only entry 3.
/// let reached = |node| Index(if node == NodeId(3) { 3 } else { 9 });
/// assert_eq!(voters.committed(&reached), Index(3));
/// # Ok::<(), quorate_consensus::QuorumError>(())
/// ```
///
/// # Invariants
///
/// - If `1 < min_zones`, the voters of `inner` are in at least `min_zones` zones.
#[doc(alias = "data centers")]
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Zoned<Q> {
    inner: Q,
    zones: BTreeMap<NodeId, u32>,
    min_zones: usize,
}

impl<Q: Quorum> Zoned<Q> {
    /// Makes a quorum system from `inner`. `zones` has the zone of each voter; a voter without one
    /// counts for no zone. If `min_zones` is 0 or 1, the quorums are those of `inner`.
    ///
    /// # Errors
    ///
    /// [`QuorumError::TooFewZones`] if the voters are in fewer than `min_zones` zones.
    pub fn new(
        inner: Q,
        zones: impl IntoIterator<Item = (NodeId, u32)>,
        min_zones: usize,
    ) -> Result<Self, QuorumError> {
        let zones = zones.into_iter().collect();
        check_spread(inner.voters().iter().copied(), &zones, min_zones)?;
        Ok(Self { inner, zones, min_zones })
    }
}

impl<Q: Quorum> Quorum for Zoned<Q> {
    fn voters(&self) -> &[NodeId] {
        self.inner.voters()
    }

    fn is_write_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        let present = self.voters().iter().copied().filter(|voter| has(*voter));
        self.inner.is_write_quorum(has)
            && check_spread(present, &self.zones, self.min_zones).is_ok()
    }

    fn is_read_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool {
        self.inner.is_read_quorum(has)
    }

    fn reads_meet(&self) -> bool {
        self.inner.reads_meet()
    }
}

/// Applies the checks of [`Zoned::new`].
#[cfg(feature = "serde")]
impl<'de, Q: Quorum + serde::Deserialize<'de>> serde::Deserialize<'de> for Zoned<Q> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(deny_unknown_fields, rename = "Zoned")]
        struct Form<Q> {
            inner: Q,
            zones: BTreeMap<NodeId, u32>,
            min_zones: usize,
        }

        let form = Form::deserialize(deserializer)?;
        Self::new(form.inner, form.zones, form.min_zones).map_err(serde::de::Error::custom)
    }
}

/// Checks that `nodes` are in at least `min_zones` zones. Any nodes are in one zone, even if they
/// have none in `zones`.
pub(crate) fn check_spread(
    nodes: impl Iterator<Item = NodeId>,
    zones: &BTreeMap<NodeId, u32>,
    min_zones: usize,
) -> Result<(), QuorumError> {
    let zones = nodes.filter_map(|node| zones.get(&node)).collect::<BTreeSet<_>>().len();
    let is_enough = min_zones <= zones.max(1);
    if is_enough { Ok(()) } else { Err(QuorumError::TooFewZones { zones, min_zones }) }
}
