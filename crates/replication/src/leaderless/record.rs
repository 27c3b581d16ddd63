//! The records that a leaderless store persists, and their format. `identity.rs` explains the
//! metadata in them, and `item.rs` the items.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};

use super::Layout;
use super::identity::{Evidence, Identity};
use super::item::{Item, ItemId, take_flag};
use super::message::{put_list, take_list};
use super::peer_set::MEMBERS_MAX;

/// A record of a [`Store`](super::Store), of at most 2 MiB and a few bytes.
///
/// ```text
/// format (1), kind, and its fields:
/// 1 identity   id, condition (0 refilling, 1 complete, 2 outdated, 3 no member), writer (8),
///              floor, count, then the id and the epoch of each replica, ascending
/// 2 item       length, item
/// 3 part       offset in the item, whether it is the last part (1), length, bytes
/// 4 forgotten  position (8), digest (8)
/// 5 identity   the fields of kind 1, witness, writers since the restore, count, unmet peers by id
/// 6 part       as 3, of an item that is set aside
/// 7 discarded  as 4, of an item that was set aside
/// 8 rollback   id of the peer that has seen a later state
/// 9 identity   the fields of kind 5, version of the layout, version of the last copied move
/// 10 layout    count, ids of the founders (8), version of the former layout, a `Layout`
///
/// writers      count, names (8)
/// item         length of the key, key, a DvvSet of values
/// value        0 if deleted | 1, length, bytes
/// register     bytes of a value for Paxos: "pax", format (1), promise,
///              0 | 1, promise, sequence, length, bytes
/// promise      round (8), writer (8)
/// witness      0 | 1, id of the peer that revealed a rollback
/// unmet peer   id, an epoch of this replica, writers
/// position     XXH3 of the key        digest  XXH3 of the item, with the position as the seed
/// ```
///
/// Numbers are varints, or little-endian where a size is given.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record(pub(super) Change);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Change {
    Identity(Identity),
    Item(Item),
    /// A chunk of an item that is large or set aside. The chunks of an item are consecutive, and a
    /// replay ignores an incomplete series.
    Part {
        area: Area,
        offset: u64,
        is_last: bool,
        bytes: Bytes,
    },
    /// An item was dropped.
    Forgotten(Area, ItemId),
    /// The driver has found that the preceding records come from a rolled-back disk.
    RolledBack {
        witness: NodeId,
    },
    /// A layout was adopted, which dropped the earlier items that it made invalid. In a record that
    /// compaction has repeated, `former` is the version of `layout`.
    Layout {
        founders: Vec<u64>,
        former: u64,
        layout: Arc<Layout>,
    },
}

/// One of the two tables of a replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Area {
    /// The items that requests and peers see.
    Served,
    /// Values from a rolled-back disk that no peer has. They are kept for the operator.
    SetAside,
}

impl Record {
    /// Returns the record that a driver appends when `witness` reveals that the log was rolled
    /// back.
    #[doc(hidden)]
    #[must_use]
    pub const fn went_back(witness: NodeId) -> Self {
        Self(Change::RolledBack { witness })
    }
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        match &self.0 {
            Change::Identity(identity) if identity.layout_version > 0 => {
                out.put_u8(9);
                identity.encode(out);
                identity.evidence.encode(out);
                varint::put(identity.layout_version, out);
                varint::put(identity.copied_version, out);
            }
            Change::Identity(identity) if identity.evidence == Evidence::default() => {
                out.put_u8(1);
                identity.encode(out);
            }
            Change::Identity(identity) => {
                out.put_u8(5);
                identity.encode(out);
                identity.evidence.encode(out);
            }
            Change::Item(item) => {
                out.put_u8(2);
                item.encode(out);
            }
            Change::Part { area, offset, is_last, bytes } => {
                out.put_u8(if *area == Area::Served { 3 } else { 6 });
                varint::put(*offset, out);
                out.put_u8(u8::from(*is_last));
                bytes.encode(out);
            }
            Change::Forgotten(area, id) => {
                out.put_u8(if *area == Area::Served { 4 } else { 7 });
                id.encode(out);
            }
            Change::RolledBack { witness } => {
                out.put_u8(8);
                varint::put(witness.0, out);
            }
            Change::Layout { founders, former, layout } => {
                out.put_u8(10);
                put_list(founders, out);
                varint::put(*former, out);
                layout.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format", found });
        }

        Ok(Self(match input.try_get_u8()? {
            1 => Change::Identity(Identity::decode(input)?),
            2 => Change::Item(Item::decode(input)?),
            3 => take_part(Area::Served, input)?,
            4 => Change::Forgotten(Area::Served, ItemId::decode(input)?),
            5 => take_identity_with_evidence(input)?,
            6 => take_part(Area::SetAside, input)?,
            7 => Change::Forgotten(Area::SetAside, ItemId::decode(input)?),
            8 => Change::RolledBack { witness: NodeId(varint::take("witness", input)?) },
            9 => take_identity_with_versions(input)?,
            10 => Change::Layout {
                founders: take_list(MEMBERS_MAX, input)?,
                former: varint::take("version", input)?,
                layout: Arc::new(Layout::decode(input)?),
            },
            found => return Err(DecodeError::UnknownKind { field: "record", found }),
        }))
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Change::Identity(Identity { condition, floor, epochs, evidence, .. }) => {
                let quarantine = if evidence.witness.is_some() { " quarantined" } else { "" };
                let epochs: Vec<_> = epochs.values().map(u64::to_string).collect();
                write!(f, "{condition}{quarantine} floor={floor} epochs={}", epochs.join(","))
            }
            Change::Item(item) => item.fmt(f),
            Change::Part { area: Area::SetAside, offset, bytes, .. } => {
                write!(f, "set aside {} bytes at {offset}", bytes.len())
            }
            Change::Part { offset, bytes, .. } => write!(f, "{} bytes at {offset}", bytes.len()),
            Change::Forgotten(Area::Served, _) => f.write_str("forgotten"),
            Change::Forgotten(Area::SetAside, _) => f.write_str("discarded"),
            Change::RolledBack { witness } => write!(f, "went back witness={witness}"),
            Change::Layout { former, layout, .. } => {
                write!(f, "layout {} former={former}", layout.version())
            }
        }
    }
}

fn take_part(area: Area, input: &mut Bytes) -> Result<Change, DecodeError> {
    Ok(Change::Part {
        area,
        offset: varint::take("offset", input)?,
        is_last: take_flag(input)?,
        bytes: Bytes::decode(input)?,
    })
}

fn take_identity_with_evidence(input: &mut Bytes) -> Result<Change, DecodeError> {
    let mut identity = Identity::decode(input)?;
    identity.evidence = Evidence::decode(input)?;
    // Empty evidence is written as kind 1, and each record must have exactly one encoding.
    if identity.evidence == Evidence::default() {
        return Err(DecodeError::Mismatch { field: "evidence" });
    }
    Ok(Change::Identity(identity))
}

fn take_identity_with_versions(input: &mut Bytes) -> Result<Change, DecodeError> {
    let mut identity = Identity::decode(input)?;
    identity.evidence = Evidence::decode(input)?;
    identity.layout_version = varint::take("version", input)?;
    identity.copied_version = varint::take("version", input)?;
    // Layout 0 is written as kind 1 or 5.
    if identity.layout_version == 0 {
        return Err(DecodeError::OutOfRange { field: "version", found: 0 });
    }
    Ok(Change::Identity(identity))
}

const FORMAT: u8 = 1;
