//! The binary format of layouts, which `Layout` documents. Each layout has exactly one encoding,
//! because replicas compare layouts by their digests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};

use super::{Layout, Move};
use crate::leaderless::Placement;
use crate::leaderless::item::take_flag;
use crate::leaderless::peer_set::MEMBERS_MAX;
use crate::leaderless::placement::Ranges;

impl Wire for Layout {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        varint::put(self.version, out);
        varint::put(self.last_finished_move, out);

        varint::put(self.members.len() as u64, out);
        for (node, joined) in &self.members {
            varint::put(node.0, out);
            varint::put(*joined, out);
        }

        put_placement(&self.current, out);
        for version in self.created.values() {
            varint::put(*version, out);
        }

        out.put_u8(u8::from(self.moving.is_some()));
        if let Some(Move { target, began }) = &self.moving {
            varint::put(*began, out);
            put_placement(target, out);
        }
        self.attachment.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format", found });
        }

        let version = varint::take("version", input)?;
        let take_past = |input: &mut Bytes| match varint::take("version", input)? {
            found if found > version => Err(DecodeError::OutOfRange { field: "version", found }),
            past => Ok(past),
        };
        let last_finished_move = take_past(input)?;

        let members = take_map(input, |input| Ok((take_node(input)?, take_past(input)?)))?;
        if members.len() > MEMBERS_MAX {
            return Err(DecodeError::OutOfRange { field: "members", found: members.len() as u64 });
        }

        let current = take_placement(input)?;
        let mut created = BTreeMap::new();
        for prefix in current.spaces.keys() {
            created.insert(prefix.clone(), take_past(input)?);
        }

        let mut moving = None;
        if take_flag(input)? {
            let began = take_past(input)?;
            let target = take_placement(input)?;
            if !target.spaces.keys().eq(current.spaces.keys()) {
                return Err(INVALID);
            }
            moving = Some(Move { target, began });
        }

        let attachment = take_bytes(input)?;
        Ok(Self { version, current, moving, members, created, last_finished_move, attachment })
    }
}

pub(super) fn put_placement(placement: &Placement, out: &mut BytesMut) {
    put_nodes(&placement.nodes, out);

    // Equal ranges share one allocation, so their address identifies them.
    let mut indexes = BTreeMap::new();
    varint::put(placement.spaces.len() as u64, out);
    for (prefix, ranges) in &placement.spaces {
        let unused = indexes.len() as u64;
        let index = *indexes.entry(Arc::as_ptr(ranges)).or_insert(unused);
        prefix.encode(out);
        varint::put(index, out);

        if index == unused {
            varint::put(ranges.len() as u64, out);
            for (first, replicas) in ranges.iter() {
                first.encode(out);
                put_nodes(replicas, out);
            }
        }
    }
}

fn take_placement(input: &mut Bytes) -> Result<Placement, DecodeError> {
    let mut placement = Placement::new(take_nodes(input)?);

    let mut distinct: Vec<Arc<Ranges>> = Vec::new();
    let spaces = take_map(input, |input| {
        let prefix = take_bytes(input)?;
        let index = usize::try_from(varint::take("ranges", input)?).map_err(|_| INVALID)?;
        if index == distinct.len() {
            let ranges = take_map(input, |input| Ok((take_bytes(input)?, take_nodes(input)?)))?;
            placement.check_ranges(&ranges).map_err(|_| INVALID)?;
            distinct.push(Arc::new(ranges));
        }
        Ok((prefix, distinct.get(index).cloned().ok_or(INVALID)?))
    })?;
    if distinct.iter().collect::<BTreeSet<_>>().len() < distinct.len() {
        return Err(INVALID);
    }

    for (prefix, ranges) in spaces {
        placement.check_prefix(&prefix).map_err(|_| INVALID)?;
        placement.spaces.insert(prefix, ranges);
    }
    Ok(placement)
}

fn put_nodes(nodes: &BTreeSet<NodeId>, out: &mut BytesMut) {
    varint::put(nodes.len() as u64, out);
    for node in nodes {
        varint::put(node.0, out);
    }
}

fn take_nodes(input: &mut Bytes) -> Result<BTreeSet<NodeId>, DecodeError> {
    Ok(take_map(input, |input| Ok((take_node(input)?, ())))?.into_keys().collect())
}

fn take_node(input: &mut Bytes) -> Result<NodeId, DecodeError> {
    varint::take("node", input).map(NodeId)
}

/// Copies the bytes, because a layout outlives the buffer from which it was read.
fn take_bytes(input: &mut Bytes) -> Result<Bytes, DecodeError> {
    Ok(Bytes::copy_from_slice(&Bytes::decode(input)?))
}

/// Decodes a count and that many entries, whose keys must ascend.
fn take_map<K: Ord, V>(
    input: &mut Bytes,
    mut take_entry: impl FnMut(&mut Bytes) -> Result<(K, V), DecodeError>,
) -> Result<BTreeMap<K, V>, DecodeError> {
    let mut map = BTreeMap::new();
    for _ in 0..varint::take_count("count", 1, input)? {
        let (key, value) = take_entry(input)?;
        if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
            return Err(INVALID);
        }
        map.insert(key, value);
    }
    Ok(map)
}

const FORMAT: u8 = 1;

const INVALID: DecodeError = DecodeError::Mismatch { field: "layout" };
