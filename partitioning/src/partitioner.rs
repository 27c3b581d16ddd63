//! Maps keys to numbered partitions, if the number of partitions is fixed.

mod crc16;
mod murmur2;

use std::fmt;
use std::num::NonZeroU32;

use quorate_core::SplitMix64;

use crate::hash::{KeyHash, part};
use crate::jump;

/// Identifies a partition. Partitions are numbered from 0.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct PartitionId(pub u32);

/// A function from keys to partitions.
///
/// # Examples
///
/// ```
/// use std::num::NonZeroU32;
///
/// use quorate_partitioning::{Partitioner as _, RedisSlots};
///
/// // Keys with the same tag in braces are in the same partition.
/// let partitions = NonZeroU32::new(12).expect("not 0");
/// let cart = RedisSlots.partition(b"{user:17}.cart", partitions);
/// assert_eq!(RedisSlots.partition(b"{user:17}.orders", partitions), cart);
/// ```
pub trait Partitioner {
    /// Returns the partition of `key`, a number below `partitions`.
    fn partition(&self, key: &[u8], partitions: NonZeroU32) -> PartitionId;
}

/// The partitioner that the Java client of Kafka uses for records with a key.
///
/// Nearly all keys move if the number of partitions changes.
///
/// Source: Apache Kafka, `Utils.murmur2`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct KafkaMurmur2;

/// The partitioner of Redis Cluster, which has 16,384 slots.
///
/// Only the [`tag`](Self::tag) of a key is hashed. With 16,384 partitions, each partition is one
/// slot. With fewer, each has the range of slots that `redis-cli --cluster create` gives to the
/// primary with the same number. The range of partition `k` of `n`, with `k` from 1, ends with slot
/// `round(k * 16384 / n) - 1`. With 78 primaries or more, the ranges of `redis-cli` may differ by
/// one slot, because it computes in single precision.
///
/// Source: Redis Cluster specification, "Key distribution model".
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RedisSlots;

/// A partitioner by [`jump`], with the hash `H`.
///
/// If a partition is added, it gets an equal part of the keys of each other partition, and no other
/// key moves.
///
/// Source: Lamping and Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm" (2014).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct JumpPartitioner<H>(pub H);

/// A partitioner for records without a key. All records get the same partition until
/// [`roll`](Self::roll) is called, so that they fill batches.
///
/// Source: Apache Kafka, `BuiltInPartitioner` (KIP-794).
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StickyPartition {
    random: SplitMix64,
    current: u64,
}

impl KafkaMurmur2 {
    /// Returns the hash of `key`. Kafka shows it as a signed number.
    #[must_use]
    pub fn hash(key: &[u8]) -> u32 {
        murmur2::hash(key)
    }
}

impl RedisSlots {
    /// The number of slots.
    pub const COUNT: NonZeroU32 = NonZeroU32::new(16_384).expect("the number is not 0");

    /// Returns the slot of `key`, as `CLUSTER KEYSLOT` does.
    #[must_use]
    pub fn slot(key: &[u8]) -> u16 {
        crc16::hash(Self::tag(key)) & 0x3fff
    }

    /// Returns the part of `key` that is hashed. Keys with equal tags have the same slot.
    ///
    /// It is the text between the first `{` and the next `}`, or the whole key if that text is
    /// empty or one of the braces is missing.
    #[must_use]
    pub fn tag(key: &[u8]) -> &[u8] {
        let Some(open) = key.iter().position(|byte| *byte == b'{') else { return key };
        let rest = &key[open + 1..];
        match rest.iter().position(|byte| *byte == b'}') {
            None | Some(0) => key,
            Some(close) => &rest[..close],
        }
    }
}

impl StickyPartition {
    /// Makes a partitioner that begins with a random partition. `seed` determines all choices.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let current = random.next_u64();
        Self { random, current }
    }

    /// Chooses a new random partition. Call it when a batch is full. With `n` partitions, one in
    /// `n` calls chooses the same partition again.
    pub fn roll(&mut self) {
        self.current = self.random.next_u64();
    }
}

impl Partitioner for KafkaMurmur2 {
    fn partition(&self, key: &[u8], partitions: NonZeroU32) -> PartitionId {
        PartitionId((murmur2::hash(key) & 0x7fff_ffff) % partitions)
    }
}

impl Partitioner for RedisSlots {
    fn partition(&self, key: &[u8], partitions: NonZeroU32) -> PartitionId {
        let slot = u64::from(Self::slot(key));
        let count = u64::from(partitions.get());
        // The greatest k for which round(k * 16384 / count) <= slot.
        let partition = ((2 * slot + 1) * count - 1) / (2 * u64::from(Self::COUNT.get()));
        PartitionId(u32::try_from(partition).expect("it is below `partitions`"))
    }
}

impl<H: KeyHash> Partitioner for JumpPartitioner<H> {
    fn partition(&self, key: &[u8], partitions: NonZeroU32) -> PartitionId {
        PartitionId(jump(self.0.hash(key), partitions))
    }
}

impl Partitioner for StickyPartition {
    fn partition(&self, _: &[u8], partitions: NonZeroU32) -> PartitionId {
        PartitionId(part(self.current, partitions.get()))
    }
}

quorate_core::id_from_str!(PartitionId, "p");

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}", self.0)
    }
}
