//! The nodes of each partition, for a fixed number of partitions.

use quorate_core::NodeId;

use crate::PartitionId;
use crate::placement::{PreferenceList, number};

/// The nodes that hold each partition. The first one leads.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[doc(alias = "Fixed Partitions")]
pub struct Assignment {
    /// Increases with each change, so that the newer of two assignments can be recognized.
    pub epoch: u64,
    lists: Vec<PreferenceList>,
}

impl Assignment {
    /// Makes an assignment in which no node holds any of the `partitions`. It is the input of the
    /// first [`plan`](crate::plan()).
    #[must_use]
    pub fn empty(partitions: u32) -> Self {
        Self::new(0, (0..partitions).map(|_| PreferenceList::default()))
    }

    /// Makes an assignment of one list of nodes for each partition, in the order of partitions.
    ///
    /// # Panics
    ///
    /// If there are more than 2^32 - 1 partitions.
    #[must_use]
    pub fn new(epoch: u64, lists: impl IntoIterator<Item = PreferenceList>) -> Self {
        let lists: Vec<PreferenceList> = lists.into_iter().collect();
        assert!(u32::try_from(lists.len()).is_ok(), "partitions have numbers of 32 bits");
        Self { epoch, lists }
    }

    /// Returns the number of partitions.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        number(self.lists.len())
    }

    /// Returns the nodes that hold `partition`, the leader first, or `None` if there is no such
    /// partition. The list is empty if no node holds it.
    #[must_use]
    pub fn holders(&self, partition: PartitionId) -> Option<&PreferenceList> {
        self.lists.get(usize::try_from(partition.0).ok()?)
    }

    /// Returns the leader of `partition`, or `None` if it has none or does not exist.
    #[must_use]
    pub fn leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.holders(partition)?.first().copied()
    }

    /// Returns all partitions, each with the nodes that hold it.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionId, &PreferenceList)> {
        (0..).map(PartitionId).zip(&self.lists)
    }

    /// Returns the partitions that `node` holds. Takes O(partitions).
    pub fn held_by(&self, node: NodeId) -> impl Iterator<Item = PartitionId> {
        self.iter().filter(move |(_, holders)| holders.contains(&node)).map(|(it, _)| it)
    }
}
