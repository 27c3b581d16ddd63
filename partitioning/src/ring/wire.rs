//! The binary format of a ring. The documentation of `Ring` has its layout.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, take_bytes};
use twox_hash::XxHash64;

use super::{POINTS_MAX, Ring, Source};
use crate::Node;
use crate::hash::KeyHash;
use crate::placement::{Weight, ZoneId, index, number, sorted};

impl<H: KeyHash> Ring<H> {
    /// Decodes a ring from the start of `input`, and removes its bytes. Use this method instead of
    /// [`Wire::decode`] if `hash` is not the default of its type.
    ///
    /// Takes O(points) time, and at most twice the memory of `input`.
    ///
    /// # Errors
    ///
    /// [`DecodeError::Mismatch`], if the ring was made with another hash or is corrupt, and other
    /// variants if the bytes are not a valid ring.
    pub fn decode_with(hash: H, input: &mut Bytes) -> Result<Self, DecodeError> {
        let whole = input.clone();
        match input.try_get_u8()? {
            VERSION => {}
            found => return Err(DecodeError::UnknownKind { field: "version", found }),
        }
        let length = input.try_get_u8()?.into();
        let name = take_bytes(input, length)?;
        if *name != *H::NAME.as_bytes() || input.try_get_u64()? != check(hash) {
            return Err(DecodeError::Mismatch { field: "hash" });
        }
        let source = take_source(input)?;
        let nodes = take_nodes(input)?;
        let (tokens, owners) = take_points(input, &nodes)?;
        let sum = XxHash64::oneshot(0, &whole[..whole.len() - input.len()]);
        if input.try_get_u64()? != sum {
            return Err(DecodeError::Mismatch { field: "checksum" });
        }
        Self::of(nodes, tokens, owners, source, hash)
            .map_err(|_| DecodeError::OutOfRange { field: "points", found: 0 })
    }
}

impl<H: KeyHash + Default> Wire for Ring<H> {
    fn encode(&self, out: &mut BytesMut) {
        let start = out.len();
        let length = u8::try_from(H::NAME.len()).expect("the name of a hash is short");
        out.put_u8(VERSION);
        out.put_u8(length);
        out.put_slice(H::NAME.as_bytes());
        out.put_u64(check(self.hash));
        put_source(self.source, out);
        out.put_u32(number(self.nodes.len()));
        for node in &self.nodes {
            out.put_u64(node.id.0);
            out.put_u32(node.weight.0);
            out.put_u8(node.zone.is_some().into());
            node.zone.iter().for_each(|zone| out.put_u32(zone.0));
        }
        out.put_u32(number(self.tokens.len()));
        for (token, owner) in self.tokens.iter().zip(&self.owners) {
            out.put_u64(*token);
            out.put_u32(*owner);
        }
        let sum = XxHash64::oneshot(0, &out[start..]);
        out.put_u64(sum);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::decode_with(H::default(), input)
    }
}

fn check<H: KeyHash>(hash: H) -> u64 {
    hash.hash(H::NAME.as_bytes())
}

fn put_source(source: Source, out: &mut BytesMut) {
    let (kind, per_node, unit, replicas) = match source {
        Source::Hashed { per_node, weight_unit } => (1, per_node, weight_unit, 0),
        Source::Allocated { per_node, weight_unit, replicas } => {
            (2, per_node, weight_unit, replicas)
        }
        Source::Given => (3, 0, 0, 0),
    };
    out.put_u8(kind);
    out.put_u32(per_node);
    out.put_u32(unit);
    out.put_u8(replicas);
}

fn take_source(input: &mut Bytes) -> Result<Source, DecodeError> {
    let kind = input.try_get_u8()?;
    let per_node = input.try_get_u32()?;
    let weight_unit = input.try_get_u32()?;
    match (kind, per_node, weight_unit, input.try_get_u8()?) {
        (1 | 2, 0, ..) => Err(DecodeError::OutOfRange { field: "per_node", found: 0 }),
        (1 | 2, _, 0, _) => Err(DecodeError::OutOfRange { field: "weight_unit", found: 0 }),
        (1, _, _, 0) => Ok(Source::Hashed { per_node, weight_unit }),
        (2, _, _, replicas @ 1..) => Ok(Source::Allocated { per_node, weight_unit, replicas }),
        (3, 0, 0, 0) => Ok(Source::Given),
        (1..=3, _, _, found) => {
            Err(DecodeError::OutOfRange { field: "replicas", found: found.into() })
        }
        (found, ..) => Err(DecodeError::UnknownKind { field: "source", found }),
    }
}

fn take_nodes(input: &mut Bytes) -> Result<Vec<Node>, DecodeError> {
    let count = take_count("nodes", NODE_BYTES, input)?;
    let mut nodes: Vec<Node> = Vec::with_capacity(count);
    for _ in 0..count {
        let id = NodeId(input.try_get_u64()?);
        let weight = Weight(input.try_get_u32()?);
        let zone = match input.try_get_u8()? {
            0 => None,
            1 => Some(ZoneId(input.try_get_u32()?)),
            found => return Err(DecodeError::UnknownKind { field: "zone", found }),
        };
        if nodes.last().is_some_and(|last| id <= last.id) {
            return Err(DecodeError::OutOfRange { field: "id", found: id.0 });
        }
        nodes.push(Node { id, weight, zone });
    }
    let found = u64::from(number(count));
    sorted(nodes).map_err(|_| DecodeError::OutOfRange { field: "nodes", found })
}

fn take_points(input: &mut Bytes, nodes: &[Node]) -> Result<(Vec<u64>, Vec<u32>), DecodeError> {
    let count = take_count("points", POINT_BYTES, input)?;
    let mut tokens = Vec::with_capacity(count);
    let mut owners = Vec::with_capacity(count);
    let mut last = None;
    for _ in 0..count {
        let token = input.try_get_u64()?;
        let owner = input.try_get_u32()?;
        if nodes.get(index(owner)).is_none_or(Node::is_draining) {
            return Err(DecodeError::OutOfRange { field: "node", found: owner.into() });
        }
        if Some((token, owner)) < last {
            return Err(DecodeError::OutOfRange { field: "token", found: token });
        }
        last = Some((token, owner));
        tokens.push(token);
        owners.push(owner);
    }
    Ok((tokens, owners))
}

/// Takes the number of items that follow, each of at least `bytes`. A count that does not fit
/// `input` is rejected, because memory is reserved for the items.
fn take_count(field: &'static str, bytes: usize, input: &mut Bytes) -> Result<usize, DecodeError> {
    let count = input.try_get_u32()?;
    if input.len() / bytes < index(count) || POINTS_MAX < u64::from(count) {
        return Err(DecodeError::OutOfRange { field, found: count.into() });
    }
    Ok(index(count))
}

const VERSION: u8 = 1;
const NODE_BYTES: usize = 13;
const POINT_BYTES: usize = 12;
