//! The id of a node, and the id of a name.

use std::fmt;

use thiserror::Error;

use crate::SplitMix64;

/// Identifies a node. An id must never be reused for another node.
///
/// # Examples
///
/// ```
/// use quorate_core::NodeId;
///
/// assert_eq!("7".parse(), Ok(NodeId(7)));
/// assert_eq!(NodeId(7).to_string().parse(), Ok(NodeId(7)));
/// assert_ne!(NodeId::from_name("cache-a"), NodeId::from_name("cache-b"));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct NodeId(pub u64);

/// Two different names have the same [`NodeId::from_name`]. Nothing has changed. Rename one of the
/// nodes.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[error("the names {first:?} and {second:?} hash to the same node id: rename one of the nodes")]
#[non_exhaustive]
pub struct NameCollision {
    /// The name that sorts first.
    pub first: String,
    /// The other name.
    pub second: String,
}

impl NodeId {
    /// Returns the id of the node called `name`. It is the same on every platform, and in every
    /// version of this crate. Names are compared byte by byte, so their case matters.
    ///
    /// The ids lie in `2^52..2^53`. They never meet ids that count from 1, and JavaScript reads
    /// them exactly. Among 10,000 names, two share an id with a probability of 10^-8. The types
    /// that take names report that as a [`NameCollision`].
    ///
    /// The 64-bit FNV-1a hash of the name seeds a [`SplitMix64`]. The id is 2^52 plus the upper 52
    /// bits of its first number.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        let mut hash = FNV_OFFSET_BASIS;
        for byte in name.bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
        }

        let mixed = SplitMix64::new(hash).next_u64();
        Self((1 << NAME_BITS) | (mixed >> (u64::BITS - NAME_BITS)))
    }
}

impl NameCollision {
    /// Makes the error, which does not depend on the order of the names.
    #[doc(hidden)]
    #[must_use]
    pub fn new(one: &str, other: &str) -> Self {
        Self { first: one.min(other).to_owned(), second: one.max(other).to_owned() }
    }
}

impl From<u64> for NodeId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl From<NodeId> for u64 {
    fn from(id: NodeId) -> Self {
        id.0
    }
}

crate::id_from_str!(NodeId, "n");

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// The bits of an id that come from its name. A number of JavaScript holds one more.
const NAME_BITS: u32 = 52;
