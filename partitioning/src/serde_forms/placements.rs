//! The serde forms of placements. Each one names its hash, because a reader with another hash would
//! send all keys to other nodes.

use std::borrow::Cow;
use std::num::NonZeroU32;

use bytes::{Bytes, BytesMut};
use quorate_core::Wire as _;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::hash::KeyHash;
use crate::placement::{index, sorted};
use crate::{
    JumpNodes, Maglev, Memento, Node, NodeId, Placement as _, Rendezvous, Ring, TableSize,
};

/// The hash, and the binary format of the ring.
impl<H: KeyHash + Default + Serialize> Serialize for Ring<H> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut encoded = BytesMut::new();
        self.encode(&mut encoded);
        RingForm { hash: HashForm::new(self.hash), encoded: encoded.freeze() }.serialize(serializer)
    }
}

impl<'de, H: KeyHash + Deserialize<'de>> Deserialize<'de> for Ring<H> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let RingForm { hash, mut encoded } = RingForm::<H>::deserialize(deserializer)?;
        let ring = Self::decode_with(hash.checked()?, &mut encoded).map_err(Error::custom)?;
        if !encoded.is_empty() {
            return Err(Error::custom("the ring is corrupt: bytes follow its checksum"));
        }
        Ok(ring)
    }
}

/// The hash and the nodes.
impl<H: KeyHash + Serialize> Serialize for Rendezvous<H> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        RendezvousForm { hash: HashForm::new(self.hash), nodes: self.nodes().to_vec() }
            .serialize(serializer)
    }
}

impl<'de, H: KeyHash + Deserialize<'de>> Deserialize<'de> for Rendezvous<H> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let RendezvousForm { hash, nodes } = RendezvousForm::<H>::deserialize(deserializer)?;
        Self::new(hash.checked()?, nodes).map_err(Error::custom)
    }
}

/// The hash, the nodes and the whole table, which may stem from names that are not kept.
impl<H: KeyHash + Serialize> Serialize for Maglev<H> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let hash = HashForm::new(self.hash);
        MaglevForm { hash, nodes: self.nodes.to_vec(), entries: self.entries.clone() }
            .serialize(serializer)
    }
}

impl<'de, H: KeyHash + Deserialize<'de>> Deserialize<'de> for Maglev<H> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let MaglevForm { hash, nodes, entries } = MaglevForm::<H>::deserialize(deserializer)?;
        let nodes = sorted(nodes).map_err(Error::custom)?;
        TableSize::new(entries.len().try_into().unwrap_or(u32::MAX)).map_err(Error::custom)?;

        if entries.iter().any(|&entry| nodes.get(usize::from(entry)).is_none_or(Node::is_draining))
        {
            return Err(Error::custom("the table is corrupt: an entry has no node with a weight"));
        }
        Ok(Self { entries, nodes: nodes.into(), hash: hash.checked()? })
    }
}

/// The hash, the nodes and their buckets, which depend on the order of earlier changes.
impl<H: KeyHash + Serialize> Serialize for JumpNodes<H> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let form = JumpForm {
            hash: HashForm::new(self.hash),
            nodes: self.nodes.clone(),
            buckets: self.buckets.clone(),
            owners: self.owners.clone(),
        };
        form.serialize(serializer)
    }
}

impl<'de, H: KeyHash + Deserialize<'de>> Deserialize<'de> for JumpNodes<H> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let JumpForm { hash, nodes, buckets, owners } = JumpForm::<H>::deserialize(deserializer)?;
        let without_history = Self::new(hash.checked()?, nodes).map_err(Error::custom)?;

        let mut live_owners = Vec::new();
        for (bucket, owner) in (0..).zip(&owners) {
            if buckets.contains(bucket) {
                live_owners.push(*owner);
            }
        }
        live_owners.sort_unstable();

        if owners.len() < index(buckets.size.get()) || live_owners != without_history.owners {
            return Err(Error::custom("the placement is corrupt: each node needs one bucket"));
        }
        Ok(Self { buckets, owners, ..without_history })
    }
}

/// The number of buckets, and the removed ones in the order of their removal. If there are removed
/// ones, at most 2^24 buckets are read.
impl Serialize for Memento {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        MementoForm { size: self.size, removed: self.removed.clone() }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Memento {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let MementoForm { size, removed } = MementoForm::deserialize(deserializer)?;
        if size.get() > MAX_BUCKETS && !removed.is_empty() {
            return Err(Error::custom("with removed buckets, the size is at most 2^24"));
        }

        let mut buckets = Self::new(size);
        for bucket in removed {
            buckets.remove(bucket).map_err(Error::custom)?;
        }
        Ok(buckets)
    }
}

#[derive(Deserialize, Serialize)]
struct RingForm<H> {
    hash: HashForm<H>,
    encoded: Bytes,
}

#[derive(Deserialize, Serialize)]
struct RendezvousForm<H> {
    hash: HashForm<H>,
    nodes: Vec<Node>,
}

#[derive(Deserialize, Serialize)]
struct MaglevForm<H> {
    hash: HashForm<H>,
    nodes: Vec<Node>,
    entries: Box<[u16]>,
}

#[derive(Deserialize, Serialize)]
struct JumpForm<H> {
    hash: HashForm<H>,
    nodes: Vec<Node>,
    buckets: Memento,
    owners: Vec<NodeId>,
}

#[derive(Deserialize, Serialize)]
struct MementoForm {
    size: NonZeroU32,
    removed: Vec<u32>,
}

#[derive(Deserialize, Serialize)]
struct HashForm<H> {
    name: Cow<'static, str>,
    settings: H,
}

impl<H: KeyHash> HashForm<H> {
    const fn new(hash: H) -> Self {
        Self { name: Cow::Borrowed(H::NAME), settings: hash }
    }

    fn checked<E: Error>(self) -> Result<H, E> {
        if self.name != H::NAME {
            return Err(E::custom(format_args!("the placement has another hash than {}", H::NAME)));
        }
        Ok(self.settings)
    }
}

/// The first removal takes four bytes for each bucket, so a short input could claim 16 GiB.
const MAX_BUCKETS: u32 = 1 << 24;
