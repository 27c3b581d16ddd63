//! `Serialize` and `Deserialize` for types whose fields must be checked when they are read. The
//! documentation of each type has its form.

use bytes::{Bytes, BytesMut};
use quorate_core::Wire as _;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    CausalContext, Dot, DottedVersion, DvvSet, IntervalTreeClock, VectorClock, VersionVector,
};

impl<I: Clone + Ord + Serialize> Serialize for VersionVector<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de, I: Clone + Ord + Deserialize<'de>> Deserialize<'de> for VersionVector<I> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let counters: Vec<(I, u64)> = Vec::deserialize(deserializer)?;
        Ok(counters.into_iter().collect())
    }
}

impl<I: Clone + Ord + Serialize> Serialize for VectorClock<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.counters().serialize(serializer)
    }
}

impl<'de, I: Clone + Ord + Deserialize<'de>> Deserialize<'de> for VectorClock<I> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        VersionVector::deserialize(deserializer).map(Self::from)
    }
}

impl<I: Clone + Ord + Serialize> Serialize for CausalContext<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Binary formats need the length first, which the iterator does not know.
        let ranges: Vec<_> = self.ranges().map(|(id, it)| (id, *it.start(), *it.end())).collect();
        ranges.serialize(serializer)
    }
}

impl<'de, I: Clone + Ord + Deserialize<'de>> Deserialize<'de> for CausalContext<I> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let ranges: Vec<(I, u64, u64)> = Vec::deserialize(deserializer)?;
        Self::from_ranges(ranges).ok_or_else(|| D::Error::custom("ranges of a context ascend"))
    }
}

impl<I: Clone + Ord + Serialize> Serialize for DottedVersion<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.dot(), self.past()).serialize(serializer)
    }
}

impl<'de, I: Clone + Ord + Deserialize<'de>> Deserialize<'de> for DottedVersion<I> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (dot, past): (Dot<I>, VersionVector<I>) = Deserialize::deserialize(deserializer)?;
        Ok(Self::new(dot, past))
    }
}

impl<V: Serialize, I: Clone + Ord + Serialize> Serialize for DvvSet<V, I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.parts())
    }
}

impl<'de, V, I> Deserialize<'de> for DvvSet<V, I>
where
    V: Deserialize<'de>,
    I: Clone + Ord + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parts: Vec<(I, u64, Vec<V>)> = Vec::deserialize(deserializer)?;
        let unsound = "replicas ascend, and have no more values than versions";
        Self::from_parts(parts).ok_or_else(|| D::Error::custom(unsound))
    }
}

impl Serialize for IntervalTreeClock {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = BytesMut::new();
        self.encode(&mut bytes);
        serializer.collect_seq(bytes)
    }
}

impl<'de> Deserialize<'de> for IntervalTreeClock {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut bytes = Bytes::from(Vec::<u8>::deserialize(deserializer)?);
        let clock = Self::decode(&mut bytes).map_err(D::Error::custom)?;
        if bytes.is_empty() { Ok(clock) } else { Err(D::Error::custom("bytes after a clock")) }
    }
}
