//! The values of a store. `state/keys.rs` has their keys.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use crate::catalog::{Listing, Member, Operation, Row, Stage};
use crate::descriptor::Descriptor;
use crate::form::{ITEMS_MAX, Varint, put_varints, take_list, take_optional_varint, take_varints};
use crate::identity::{Bootstrap, Founder, Identity};
use crate::replica_meta::{Birth, PendingSplit, ReplicaMeta};

/// ```text
/// cluster: u64 | name: Option<u64> | layout: Layout | directory_id: u64 | number: u32
/// | bootstrap: Option<Bootstrap>
/// ```
impl Wire for Identity {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.cluster, out);
        self.name.map(Varint).encode(out);
        self.layout.encode(out);
        varint::put(self.directory_id, out);
        varint::put(u64::from(self.number), out);
        self.bootstrap.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            cluster: varint::take("cluster", input)?,
            name: take_optional_varint("name", input)?,
            layout: Wire::decode(input)?,
            directory_id: varint::take("directory_id", input)?,
            number: varint::take_as("number", input)?,
            bootstrap: Wire::decode(input)?,
        })
    }
}

/// ```text
/// founders: Vec<Founder> | places: Vec<Vec<u32>>
/// ```
impl Wire for Bootstrap {
    fn encode(&self, out: &mut BytesMut) {
        list::put(&self.founders, out);
        varint::put(self.places.len() as u64, out);
        for nodes in &self.places {
            put_varints(nodes, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            founders: take_list(input)?,
            places: list::take(ITEMS_MAX, input, take_varints)?,
        })
    }
}

/// ```text
/// node: u32 | directory_id: u64 | address: String | zone: Option<String>
/// ```
impl Wire for Founder {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.node), out);
        varint::put(self.directory_id, out);
        self.address.encode(out);
        self.zone.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: varint::take_as("node", input)?,
            directory_id: varint::take("directory_id", input)?,
            address: Wire::decode(input)?,
            zone: Wire::decode(input)?,
        })
    }
}

/// ```text
/// number: u32 | descriptor: Descriptor | applied: LogId | split: Option<PendingSplit> | time: u64
/// | horizon: u64 | space: u32 | bytes: u64 | birth: Option<Birth>
/// ```
impl Wire for ReplicaMeta {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.number), out);
        self.descriptor.encode(out);
        self.applied.encode(out);
        self.split.encode(out);
        varint::put(self.time, out);
        varint::put(self.horizon, out);
        varint::put(u64::from(self.space), out);
        varint::put(self.bytes, out);
        self.birth.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            number: varint::take_as("number", input)?,
            descriptor: Wire::decode(input)?,
            applied: Wire::decode(input)?,
            split: Wire::decode(input)?,
            time: varint::take("time", input)?,
            horizon: varint::take("horizon", input)?,
            space: varint::take_as("space", input)?,
            bytes: varint::take("bytes", input)?,
            birth: Wire::decode(input)?,
            ..Self::default()
        })
    }
}

/// ```text
/// id: u32 | keys: KeyRange | epoch: u64 | voters: Vec<ReplicaId> | others: Vec<ReplicaId>
/// ```
impl Wire for Descriptor {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.id), out);
        self.keys.encode(out);
        varint::put(self.epoch, out);
        list::put(&self.voters, out);
        list::put(&self.others, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            id: varint::take_as("id", input)?,
            keys: Wire::decode(input)?,
            epoch: varint::take("epoch", input)?,
            voters: take_list(input)?,
            others: take_list(input)?,
        })
    }
}

/// ```text
/// address: String | zone: Option<String> | directory_id: u64 | number: u32 | stage: Stage
/// ```
impl Wire for Member {
    fn encode(&self, out: &mut BytesMut) {
        self.address.encode(out);
        self.zone.encode(out);
        varint::put(self.directory_id, out);
        varint::put(u64::from(self.number), out);
        self.stage.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            address: Wire::decode(input)?,
            zone: Wire::decode(input)?,
            directory_id: varint::take("directory_id", input)?,
            number: varint::take_as("number", input)?,
            stage: Wire::decode(input)?,
        })
    }
}

/// ```text
/// 1 Added
/// 2 Leaving
/// 3 Removed
/// ```
impl Wire for Stage {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Added => out.put_u8(1),
            Self::Leaving => out.put_u8(2),
            Self::Removed => out.put_u8(3),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Added,
            2 => Self::Leaving,
            3 => Self::Removed,
            found => return Err(DecodeError::UnknownKind { field: "Stage", found }),
        })
    }
}

/// ```text
/// descriptor: Descriptor | operation: Option<Operation>
/// ```
impl Wire for Listing {
    fn encode(&self, out: &mut BytesMut) {
        self.descriptor.encode(out);
        self.operation.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { descriptor: Wire::decode(input)?, operation: Wire::decode(input)? })
    }
}

/// ```text
/// 1 Move          new: ReplicaId | old: Option<ReplicaId> | is_aborted: bool
/// 2 Split         key: Bytes | child: u32
/// 3 EndSplit
/// 4 AwaitParent
/// 5 Freeze        target: MergeTarget
/// 6 Absorb
/// ```
impl Wire for Operation {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Move { new, old, is_aborted } => {
                out.put_u8(1);
                new.encode(out);
                old.encode(out);
                is_aborted.encode(out);
            }
            Self::Split { key, child } => {
                out.put_u8(2);
                key.encode(out);
                varint::put(u64::from(*child), out);
            }
            Self::EndSplit => out.put_u8(3),
            Self::AwaitParent => out.put_u8(4),
            Self::Freeze { target } => {
                out.put_u8(5);
                target.encode(out);
            }
            Self::Absorb => out.put_u8(6),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Move {
                new: Wire::decode(input)?,
                old: Wire::decode(input)?,
                is_aborted: Wire::decode(input)?,
            },
            2 => Self::Split { key: Wire::decode(input)?, child: varint::take_as("child", input)? },
            3 => Self::EndSplit,
            4 => Self::AwaitParent,
            5 => Self::Freeze { target: Wire::decode(input)? },
            6 => Self::Absorb,
            found => return Err(DecodeError::UnknownKind { field: "Operation", found }),
        })
    }
}

/// ```text
/// 1 Counter    next_number: u32
/// 2 Member     node: u32 | member: Member
/// 3 Range      listing: Listing
/// 4 Version2
/// ```
impl Wire for Row {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Counter { next_number } => {
                out.put_u8(1);
                varint::put(u64::from(*next_number), out);
            }
            Self::Member { node, member } => {
                out.put_u8(2);
                varint::put(u64::from(*node), out);
                member.encode(out);
            }
            Self::Range { listing } => {
                out.put_u8(3);
                listing.encode(out);
            }
            Self::Version2 => out.put_u8(4),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Counter { next_number: varint::take_as("next_number", input)? },
            2 => {
                Self::Member { node: varint::take_as("node", input)?, member: Wire::decode(input)? }
            }
            3 => Self::Range { listing: Wire::decode(input)? },
            4 => Self::Version2,
            found => return Err(DecodeError::UnknownKind { field: "Row", found }),
        })
    }
}

/// ```text
/// child: u32 | index: Index
/// ```
impl Wire for PendingSplit {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.child), out);
        self.index.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { child: varint::take_as("child", input)?, index: Wire::decode(input)? })
    }
}

/// ```text
/// last: LogId | voters: Vec<ReplicaId>
/// ```
impl Wire for Birth {
    fn encode(&self, out: &mut BytesMut) {
        self.last.encode(out);
        list::put(&self.voters, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { last: Wire::decode(input)?, voters: take_list(input)? })
    }
}

/// The *extension* has the fields that are stored under a key of their own.
///
/// ```text
/// merge: Option<MergeState> | halt: Option<Halt> | skips: Vec<Skip> | copied_until: Position
/// | skip_count: u64 | checked_skip_count: u64
/// ```
impl ReplicaMeta {
    pub(crate) fn write_extension(&self, out: &mut BytesMut) {
        self.merge.encode(out);
        self.halt.encode(out);
        list::put(&self.skips, out);
        self.copied_until.encode(out);
        varint::put(self.skip_count, out);
        varint::put(self.checked_skip_count, out);
    }

    pub(crate) fn read_extension(&mut self, input: &mut Bytes) -> Result<(), DecodeError> {
        self.merge = Wire::decode(input)?;
        self.halt = Wire::decode(input)?;
        self.skips = take_list(input)?;
        self.copied_until = Wire::decode(input)?;
        self.skip_count = varint::take("skip_count", input)?;
        self.checked_skip_count = varint::take("checked_skip_count", input)?;
        Ok(())
    }
}
