//! The messages of a recovery, its stored progress, and its plan. They grow by new kinds.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::DecodeError;

use super::Form;
use crate::recovery::{
    Assignment, Condition, Inventory, NewRange, Progress, RecoveryMessage, RecoveryPlan, Survivor,
};

/// ```text
/// 1 Survey      round: u64
/// 2 Freeze      generation: u32 | replay: Vec<u32> | skip: Vec<u32>
/// 3 Inventory   round: u64 | inventory: Inventory
/// 4 Fetch
/// 5 Install     assignment: Assignment
/// 6 Fenced      generation: u32
/// ```
impl Form for RecoveryMessage {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Survey { round } => {
                out.put_u8(1);
                round.write(out);
            }
            Self::Freeze { generation, replay, skip } => {
                out.put_u8(2);
                generation.write(out);
                replay.write(out);
                skip.write(out);
            }
            Self::Inventory { round, inventory } => {
                out.put_u8(3);
                round.write(out);
                inventory.write(out);
            }
            Self::Fetch => out.put_u8(4),
            Self::Install { assignment } => {
                out.put_u8(5);
                assignment.write(out);
            }
            Self::Fenced { generation } => {
                out.put_u8(6);
                generation.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Survey { round: Form::read(input)? },
            2 => Self::Freeze {
                generation: Form::read(input)?,
                replay: Form::read(input)?,
                skip: Form::read(input)?,
            },
            3 => Self::Inventory {
                round: Form::read(input)?,
                inventory: Box::new(Form::read(input)?),
            },
            4 => Self::Fetch,
            5 => Self::Install { assignment: Arc::new(Form::read(input)?) },
            6 => Self::Fenced { generation: Form::read(input)? },
            found => return Err(DecodeError::UnknownKind { field: "RecoveryMessage", found }),
        })
    }
}

/// ```text
/// 1 Frozen       generation: u32
/// 2 Installing   assignment: Assignment
/// 3 Installed    assignment: Assignment
/// ```
impl Form for Progress {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Frozen { generation } => {
                out.put_u8(1);
                generation.write(out);
            }
            Self::Installing { assignment } => {
                out.put_u8(2);
                assignment.write(out);
            }
            Self::Installed { assignment } => {
                out.put_u8(3);
                assignment.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Frozen { generation: Form::read(input)? },
            2 => Self::Installing { assignment: Arc::new(Form::read(input)?) },
            3 => Self::Installed { assignment: Arc::new(Form::read(input)?) },
            found => return Err(DecodeError::UnknownKind { field: "Progress", found }),
        })
    }
}

/// ```text
/// own: Member | frozen_for: Option<u32> | is_active: bool | last_number: u32
/// | members: Vec<(u32, Member)> | catalog: Survivor | replicas: Vec<Survivor>
/// ```
impl Form for Inventory {
    fn write(&self, out: &mut BytesMut) {
        self.own.write(out);
        self.frozen_for.write(out);
        self.is_active.write(out);
        self.last_number.write(out);
        self.members.write(out);
        self.catalog.write(out);
        self.replicas.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            own: Form::read(input)?,
            frozen_for: Form::read(input)?,
            is_active: Form::read(input)?,
            last_number: Form::read(input)?,
            members: Form::read(input)?,
            catalog: Form::read(input)?,
            replicas: Form::read(input)?,
        })
    }
}

/// ```text
/// number: u32 | descriptor: Descriptor | last: LogId | voter_sets: Vec<Vec<ReplicaId>>
/// | is_replayed: bool | is_in_doubt: bool | is_halted: bool | skip_count: u64
/// | merge_epoch: Option<u64>
/// ```
impl Form for Survivor {
    fn write(&self, out: &mut BytesMut) {
        self.number.write(out);
        self.descriptor.write(out);
        self.last.write(out);
        self.voter_sets.write(out);
        self.is_replayed.write(out);
        self.is_in_doubt.write(out);
        self.is_halted.write(out);
        self.skip_count.write(out);
        self.merge_epoch.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            number: Form::read(input)?,
            descriptor: Form::read(input)?,
            last: Form::read(input)?,
            voter_sets: Form::read(input)?,
            is_replayed: Form::read(input)?,
            is_in_doubt: Form::read(input)?,
            is_halted: Form::read(input)?,
            skip_count: Form::read(input)?,
            merge_epoch: Form::read(input)?,
        })
    }
}

/// ```text
/// generation: u32 | epoch: u64 | millis: u64 | members: Vec<(u32, Member)>
/// | ranges: Vec<NewRange>
/// ```
impl Form for Assignment {
    fn write(&self, out: &mut BytesMut) {
        self.generation.write(out);
        self.epoch.write(out);
        self.millis.write(out);
        self.members.write(out);
        self.ranges.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            generation: Form::read(input)?,
            epoch: Form::read(input)?,
            millis: Form::read(input)?,
            members: Form::read(input)?,
            ranges: Form::read(input)?,
        })
    }
}

/// ```text
/// keys: KeyRange | sources: Vec<ReplicaId> | may_lose_writes: bool
/// ```
impl Form for NewRange {
    fn write(&self, out: &mut BytesMut) {
        self.keys.write(out);
        self.sources.write(out);
        self.may_lose_writes.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            keys: Form::read(input)?,
            sources: Form::read(input)?,
            may_lose_writes: Form::read(input)?,
        })
    }
}

/// ```text
/// survivors: Vec<NodeId> | lost_nodes: Vec<NodeId> | keys_at_risk: Vec<KeyRange>
/// | lost_keys: Vec<KeyRange> | code: u64 | generation: u32 | condition: Condition | layout: Layout
/// ```
impl Form for RecoveryPlan {
    fn write(&self, out: &mut BytesMut) {
        self.survivors.write(out);
        self.lost_nodes.write(out);
        self.keys_at_risk.write(out);
        self.lost_keys.write(out);
        self.code.write(out);
        self.generation.write(out);
        self.condition.write(out);
        self.layout.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            survivors: Form::read(input)?,
            lost_nodes: Form::read(input)?,
            keys_at_risk: Form::read(input)?,
            lost_keys: Form::read(input)?,
            code: Form::read(input)?,
            generation: Form::read(input)?,
            condition: Form::read(input)?,
            layout: Form::read(input)?,
        })
    }
}

/// ```text
/// 1 Working
/// 2 NoQuorum
/// 3 Recovering
/// 4 Interrupted
/// ```
impl Form for Condition {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Working => out.put_u8(1),
            Self::NoQuorum => out.put_u8(2),
            Self::Recovering => out.put_u8(3),
            Self::Interrupted => out.put_u8(4),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Working,
            2 => Self::NoQuorum,
            3 => Self::Recovering,
            4 => Self::Interrupted,
            found => return Err(DecodeError::UnknownKind { field: "Condition", found }),
        })
    }
}
