//! Distributes the partitions of topics among the members of a consumer group.

mod table;

use std::collections::BTreeMap;
use std::fmt;

use quorate_core::NodeId;

use self::table::Table;
use crate::PartitionId;

/// Identifies a topic. Callers whose topics have names keep a table of names and ids.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct TopicId(pub u32);

/// A topic and its size.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Topic {
    /// The id of the topic.
    pub id: TopicId,
    /// The number of its partitions.
    pub partitions: u32,
}

/// One partition of a topic.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct TopicPartition {
    /// The topic.
    pub topic: TopicId,
    /// The partition, from 0.
    pub partition: PartitionId,
}

/// A member's statement that it has a partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Claim {
    /// The partition.
    pub partition: TopicPartition,
    /// The generation of the group in which the member got the partition.
    pub generation: u64,
}

/// A member of a group.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Subscriber {
    /// The id of the member.
    pub id: NodeId,
    /// The topics that the member subscribes to.
    pub topics: Vec<TopicId>,
    /// The partitions that the member has.
    pub claims: Vec<Claim>,
}

/// A partition that moves from one member to another.
///
/// No member has it until `from` has stopped reading it. Call [`assign`] again once `from` no
/// longer claims it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Transfer {
    /// The partition.
    pub partition: TopicPartition,
    /// The member that must stop reading it.
    pub from: NodeId,
    /// The member that gets it afterwards.
    pub to: NodeId,
}

/// The partitions that each member of a group has, and those that it must give up.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct GroupAssignment {
    owned: BTreeMap<NodeId, Vec<TopicPartition>>,
    revoked: BTreeMap<NodeId, Vec<TopicPartition>>,
    transfers: Vec<Transfer>,
}

/// Distributes the partitions of `topics` among their subscribers.
///
/// The result is as even as the subscriptions allow: no member has two partitions more than another
/// member that could take one of them. As many claims as possible are kept. If several members
/// claim a partition, the claim of the newest generation counts. If several claims have that
/// generation, none counts, and no member has the partition until the other claims are gone. Equal
/// inputs in any order give equal results.
///
/// A partition that moves is given up in one call and assigned in the next. If members subscribe to
/// different topics, a third call may be necessary.
///
/// If several topics or several members have the same id, only the first one counts. Subscriptions
/// to unknown topics are ignored. Takes about O(n log n) time for n partitions and claims. In bad
/// cases, that is multiplied by the number of different subscriptions.
///
/// ```text
/// fill       members keep the partitions that they claim; the others go to the subscriber with the
///            fewest partitions
/// balance    partitions move from members with more to subscribers that have at least two fewer
/// give back  two members swap partitions, if one of them gets back a partition that it claims
/// ```
///
/// Source: Apache Kafka, KIP-54 (sticky), KIP-429 (cooperative).
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{NodeId, Subscriber, Topic, TopicId, assign};
///
/// let topics = [Topic { id: TopicId(1), partitions: 6 }];
/// let member = |id| Subscriber { id: NodeId(id), topics: vec![TopicId(1)], claims: vec![] };
/// let group = assign(&topics, &[member(1), member(2)]);
/// assert_eq!((group.of(NodeId(1)).len(), group.of(NodeId(2)).len()), (3, 3));
/// ```
#[must_use]
pub fn assign(topics: &[Topic], subscribers: &[Subscriber]) -> GroupAssignment {
    let mut table = Table::new(topics, subscribers);
    table.fill();
    table.balance();
    table.give_back();
    table.result()
}

impl GroupAssignment {
    /// Returns the partitions that the member `id` has from now on, in order.
    #[must_use]
    pub fn of(&self, id: NodeId) -> &[TopicPartition] {
        self.owned.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Returns the partitions that the member `id` claims but must give up, in order.
    #[must_use]
    pub fn revocations(&self, id: NodeId) -> &[TopicPartition] {
        self.revoked.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Returns the partitions that move between members, in order.
    #[must_use]
    pub fn transfers(&self) -> &[Transfer] {
        &self.transfers
    }
}

/// Prints the partition as `t3/p7`.
impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}/{}", self.topic.0, self.partition)
    }
}

quorate_core::id_from_str!(TopicId, "t");

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}
