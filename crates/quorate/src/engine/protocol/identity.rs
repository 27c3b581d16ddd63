//! The identity of a cluster, which keeps its nodes and data apart from those of all others.
//!
//! ```text
//! identity      u64 id | varint revision | name | varint count | u64 former id, ..
//! name          u8 0, or u8 1 and u64
//! credentials   u8 0 | name         an empty node, with the name in its configuration
//!               u8 1 | identity     a node of a cluster
//! ```
//!
//! The identity after a restore without force is *tentative*: the low 16 bits of its id are those
//! of its first former id, inverted. The mark thereby reaches every member.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use crate::engine::protocol::wire::{decode_flag, decode_option, encode_option};

/// The identity of a cluster.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Identity {
    /// The number in every message. Never 0, which stands for an empty node.
    pub(crate) id: u64,
    /// 0 if `id` is computed from the configuration, as in version 1 of the formats. Otherwise, it
    /// is random, and each recovery raises the revision.
    pub(crate) revision: u64,
    /// `Config::cluster` of the initial members.
    pub(crate) name: Option<u64>,
    /// The ids before the last recoveries, newest first.
    former: Vec<u64>,
}

/// The cluster that a node names in handshakes and in replies to probes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Credentials {
    Empty { name: Option<u64> },
    Member(Identity),
}

impl Identity {
    /// Returns the identity of a cluster that was bootstrapped with version 1 of the formats.
    pub(crate) const fn computed(id: u64) -> Self {
        Self { id, revision: 0, name: None, former: Vec::new() }
    }

    /// Returns the identity of a new cluster.
    pub(crate) fn draw(random: u64, name: Option<u64>) -> Self {
        Self { id: random.max(1), revision: 1, name, former: Vec::new() }
    }

    /// Returns the identity that replaces this one in a recovery, or in a forced restore.
    pub(crate) fn successor(&self, random: u64, name: Option<u64>) -> Self {
        let looks_tentative = has_tentative_mark(random, self.id);
        self.followed_by(if looks_tentative { random ^ 1 } else { random }, name)
    }

    /// Like `successor`, for a restore that gives way if this cluster still works.
    pub(crate) fn tentative_successor(&self, random: u64, name: Option<u64>) -> Self {
        self.followed_by((random & !MARK_BITS) | (!self.id & MARK_BITS), name)
    }

    pub(crate) fn is_tentative(&self) -> bool {
        self.former.first().is_some_and(|former| has_tentative_mark(self.id, *former))
    }

    /// Returns whether the identity is random.
    pub(crate) const fn is_random(&self) -> bool {
        self.revision > 0
    }

    /// Returns whether a node with `name` as its `Config::cluster` may belong to this cluster.
    pub(crate) fn is_allowed_by(&self, name: Option<u64>) -> bool {
        name.is_none() || name == self.name || name == Some(self.id)
    }

    /// Returns whether this cluster was recovered from `other`.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        self.former.contains(&other.id)
    }

    fn followed_by(&self, random: u64, name: Option<u64>) -> Self {
        let former = [self.id].into_iter().chain(self.former.iter().copied());
        Self {
            revision: self.revision.saturating_add(1),
            former: former.take(FORMER_MAX).collect(),
            ..Self::draw(random, self.name.or(name))
        }
    }
}

impl Wire for Identity {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.id);
        varint::put(self.revision, out);
        encode_option(self.name, out);
        varint::put(self.former.len() as u64, out);
        for id in &self.former {
            out.put_u64_le(*id);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let id = input.try_get_u64_le()?;
        if id == 0 {
            return Err(DecodeError::OutOfRange { field: "identity", found: id });
        }
        let revision = varint::take("revision", input)?;
        let name = decode_option("name", input)?;
        let count = varint::take_count("former identities", 8, input)?;
        if count > FORMER_MAX {
            let found = count as u64;
            return Err(DecodeError::OutOfRange { field: "former identities", found });
        }
        let former = (0..count).map(|_| input.try_get_u64_le()).collect::<Result<_, _>>()?;
        Ok(Self { id, revision, name, former })
    }
}

impl Wire for Credentials {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Empty { name } => {
                out.put_u8(0);
                encode_option(*name, out);
            }
            Self::Member(identity) => {
                out.put_u8(1);
                identity.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        if decode_flag("credentials", input)? {
            Identity::decode(input).map(Self::Member)
        } else {
            Ok(Self::Empty { name: decode_option("name", input)? })
        }
    }
}

const fn has_tentative_mark(id: u64, former: u64) -> bool {
    (id ^ former) & MARK_BITS == MARK_BITS
}

const MARK_BITS: u64 = 0xffff;

/// The number of former identities that a cluster remembers. They must fit into a hello.
const FORMER_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tentative_identity_keeps_its_mark() {
        assert!(has_tentative_mark(0x7_edcb, 0x7_1234));
        assert!(!has_tentative_mark(0x7_6dcb, 0x7_1234));
    }
}
