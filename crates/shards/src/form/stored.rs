//! The values of a store. `state/keys.rs` has their keys.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::DecodeError;

use super::Form;
use crate::catalog::{Listing, Member, Operation, Row, Stage};
use crate::descriptor::Descriptor;
use crate::identity::{Bootstrap, Founder, Identity};
use crate::replica_meta::{Birth, PendingSplit, ReplicaMeta};

/// ```text
/// cluster: u64 | name: Option<u64> | layout: Layout | directory_id: u64 | number: u32
/// | bootstrap: Option<Bootstrap>
/// ```
impl Form for Identity {
    fn write(&self, out: &mut BytesMut) {
        self.cluster.write(out);
        self.name.write(out);
        self.layout.write(out);
        self.directory_id.write(out);
        self.number.write(out);
        self.bootstrap.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            cluster: Form::read(input)?,
            name: Form::read(input)?,
            layout: Form::read(input)?,
            directory_id: Form::read(input)?,
            number: Form::read(input)?,
            bootstrap: Form::read(input)?,
        })
    }
}

/// ```text
/// founders: Vec<Founder> | places: Vec<Vec<u32>>
/// ```
impl Form for Bootstrap {
    fn write(&self, out: &mut BytesMut) {
        self.founders.write(out);
        self.places.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { founders: Form::read(input)?, places: Form::read(input)? })
    }
}

/// ```text
/// node: u32 | directory_id: u64 | address: String | zone: Option<String>
/// ```
impl Form for Founder {
    fn write(&self, out: &mut BytesMut) {
        self.node.write(out);
        self.directory_id.write(out);
        self.address.write(out);
        self.zone.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: Form::read(input)?,
            directory_id: Form::read(input)?,
            address: Form::read(input)?,
            zone: Form::read(input)?,
        })
    }
}

/// ```text
/// number: u32 | descriptor: Descriptor | applied: LogId | split: Option<PendingSplit> | time: u64
/// | horizon: u64 | space: u32 | bytes: u64 | birth: Option<Birth>
/// ```
impl Form for ReplicaMeta {
    fn write(&self, out: &mut BytesMut) {
        self.number.write(out);
        self.descriptor.write(out);
        self.applied.write(out);
        self.split.write(out);
        self.time.write(out);
        self.horizon.write(out);
        self.space.write(out);
        self.bytes.write(out);
        self.birth.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            number: Form::read(input)?,
            descriptor: Form::read(input)?,
            applied: Form::read(input)?,
            split: Form::read(input)?,
            time: Form::read(input)?,
            horizon: Form::read(input)?,
            space: Form::read(input)?,
            bytes: Form::read(input)?,
            birth: Form::read(input)?,
            ..Self::default()
        })
    }
}

/// ```text
/// id: u32 | keys: KeyRange | epoch: u64 | voters: Vec<ReplicaId> | others: Vec<ReplicaId>
/// ```
impl Form for Descriptor {
    fn write(&self, out: &mut BytesMut) {
        self.id.write(out);
        self.keys.write(out);
        self.epoch.write(out);
        self.voters.write(out);
        self.others.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            id: Form::read(input)?,
            keys: Form::read(input)?,
            epoch: Form::read(input)?,
            voters: Form::read(input)?,
            others: Form::read(input)?,
        })
    }
}

/// ```text
/// address: String | zone: Option<String> | directory_id: u64 | number: u32 | stage: Stage
/// ```
impl Form for Member {
    fn write(&self, out: &mut BytesMut) {
        self.address.write(out);
        self.zone.write(out);
        self.directory_id.write(out);
        self.number.write(out);
        self.stage.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            address: Form::read(input)?,
            zone: Form::read(input)?,
            directory_id: Form::read(input)?,
            number: Form::read(input)?,
            stage: Form::read(input)?,
        })
    }
}

/// ```text
/// 1 Added
/// 2 Leaving
/// 3 Removed
/// ```
impl Form for Stage {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Added => out.put_u8(1),
            Self::Leaving => out.put_u8(2),
            Self::Removed => out.put_u8(3),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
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
impl Form for Listing {
    fn write(&self, out: &mut BytesMut) {
        self.descriptor.write(out);
        self.operation.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { descriptor: Form::read(input)?, operation: Form::read(input)? })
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
impl Form for Operation {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Move { new, old, is_aborted } => {
                out.put_u8(1);
                new.write(out);
                old.write(out);
                is_aborted.write(out);
            }
            Self::Split { key, child } => {
                out.put_u8(2);
                key.write(out);
                child.write(out);
            }
            Self::EndSplit => out.put_u8(3),
            Self::AwaitParent => out.put_u8(4),
            Self::Freeze { target } => {
                out.put_u8(5);
                target.write(out);
            }
            Self::Absorb => out.put_u8(6),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Move {
                new: Form::read(input)?,
                old: Form::read(input)?,
                is_aborted: Form::read(input)?,
            },
            2 => Self::Split { key: Form::read(input)?, child: Form::read(input)? },
            3 => Self::EndSplit,
            4 => Self::AwaitParent,
            5 => Self::Freeze { target: Form::read(input)? },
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
impl Form for Row {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Counter { next_number } => {
                out.put_u8(1);
                next_number.write(out);
            }
            Self::Member { node, member } => {
                out.put_u8(2);
                node.write(out);
                member.write(out);
            }
            Self::Range { listing } => {
                out.put_u8(3);
                listing.write(out);
            }
            Self::Version2 => out.put_u8(4),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Counter { next_number: Form::read(input)? },
            2 => Self::Member { node: Form::read(input)?, member: Form::read(input)? },
            3 => Self::Range { listing: Form::read(input)? },
            4 => Self::Version2,
            found => return Err(DecodeError::UnknownKind { field: "Row", found }),
        })
    }
}

/// ```text
/// child: u32 | index: Index
/// ```
impl Form for PendingSplit {
    fn write(&self, out: &mut BytesMut) {
        self.child.write(out);
        self.index.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { child: Form::read(input)?, index: Form::read(input)? })
    }
}

/// ```text
/// last: LogId | voters: Vec<ReplicaId>
/// ```
impl Form for Birth {
    fn write(&self, out: &mut BytesMut) {
        self.last.write(out);
        self.voters.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { last: Form::read(input)?, voters: Form::read(input)? })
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
        self.merge.write(out);
        self.halt.write(out);
        self.skips.write(out);
        self.copied_until.write(out);
        self.skip_count.write(out);
        self.checked_skip_count.write(out);
    }

    pub(crate) fn read_extension(&mut self, input: &mut Bytes) -> Result<(), DecodeError> {
        self.merge = Form::read(input)?;
        self.halt = Form::read(input)?;
        self.skips = Form::read(input)?;
        self.copied_until = Form::read(input)?;
        self.skip_count = Form::read(input)?;
        self.checked_skip_count = Form::read(input)?;
        Ok(())
    }
}
