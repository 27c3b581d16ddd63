//! The messages of a recovery, its stored progress, and its plan. They grow by new kinds.

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use crate::catalog::Member;
use crate::form::{ITEMS_MAX, Varint, put_varints, take_list, take_optional_varint, take_varints};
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
impl Wire for RecoveryMessage {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Survey { round } => {
                out.put_u8(1);
                varint::put(*round, out);
            }
            Self::Freeze { generation, replay, skip } => {
                out.put_u8(2);
                varint::put(u64::from(*generation), out);
                put_varints(replay, out);
                put_varints(skip, out);
            }
            Self::Inventory { round, inventory } => {
                out.put_u8(3);
                varint::put(*round, out);
                inventory.encode(out);
            }
            Self::Fetch => out.put_u8(4),
            Self::Install { assignment } => {
                out.put_u8(5);
                assignment.encode(out);
            }
            Self::Fenced { generation } => {
                out.put_u8(6);
                varint::put(u64::from(*generation), out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Survey { round: varint::take("round", input)? },
            2 => Self::Freeze {
                generation: varint::take_as("generation", input)?,
                replay: take_varints(input)?,
                skip: take_varints(input)?,
            },
            3 => Self::Inventory {
                round: varint::take("round", input)?,
                inventory: Box::new(Wire::decode(input)?),
            },
            4 => Self::Fetch,
            5 => Self::Install { assignment: Arc::new(Wire::decode(input)?) },
            6 => Self::Fenced { generation: varint::take_as("generation", input)? },
            found => return Err(DecodeError::UnknownKind { field: "RecoveryMessage", found }),
        })
    }
}

/// ```text
/// 1 Frozen       generation: u32
/// 2 Installing   assignment: Assignment
/// 3 Installed    assignment: Assignment
/// ```
impl Wire for Progress {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Frozen { generation } => {
                out.put_u8(1);
                varint::put(u64::from(*generation), out);
            }
            Self::Installing { assignment } => {
                out.put_u8(2);
                assignment.encode(out);
            }
            Self::Installed { assignment } => {
                out.put_u8(3);
                assignment.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Frozen { generation: varint::take_as("generation", input)? },
            2 => Self::Installing { assignment: Arc::new(Wire::decode(input)?) },
            3 => Self::Installed { assignment: Arc::new(Wire::decode(input)?) },
            found => return Err(DecodeError::UnknownKind { field: "Progress", found }),
        })
    }
}

/// ```text
/// own: Member | frozen_for: Option<u32> | is_active: bool | last_number: u32
/// | members: Vec<(u32, Member)> | catalog: Survivor | replicas: Vec<Survivor>
/// ```
impl Wire for Inventory {
    fn encode(&self, out: &mut BytesMut) {
        self.own.encode(out);
        self.frozen_for.map(Varint).encode(out);
        self.is_active.encode(out);
        varint::put(u64::from(self.last_number), out);
        put_members(&self.members, out);
        self.catalog.encode(out);
        list::put(&self.replicas, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            own: Wire::decode(input)?,
            frozen_for: take_optional_varint("frozen_for", input)?,
            is_active: Wire::decode(input)?,
            last_number: varint::take_as("last_number", input)?,
            members: list::take(ITEMS_MAX, input, take_member)?,
            catalog: Wire::decode(input)?,
            replicas: take_list(input)?,
        })
    }
}

/// ```text
/// number: u32 | descriptor: Descriptor | last: LogId | voter_sets: Vec<Vec<ReplicaId>>
/// | is_replayed: bool | is_in_doubt: bool | is_halted: bool | skip_count: u64
/// | merge_epoch: Option<u64>
/// ```
impl Wire for Survivor {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.number), out);
        self.descriptor.encode(out);
        self.last.encode(out);
        varint::put(self.voter_sets.len() as u64, out);
        for voters in &self.voter_sets {
            list::put(voters, out);
        }
        self.is_replayed.encode(out);
        self.is_in_doubt.encode(out);
        self.is_halted.encode(out);
        varint::put(self.skip_count, out);
        self.merge_epoch.map(Varint).encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            number: varint::take_as("number", input)?,
            descriptor: Wire::decode(input)?,
            last: Wire::decode(input)?,
            voter_sets: list::take(ITEMS_MAX, input, take_list)?,
            is_replayed: Wire::decode(input)?,
            is_in_doubt: Wire::decode(input)?,
            is_halted: Wire::decode(input)?,
            skip_count: varint::take("skip_count", input)?,
            merge_epoch: take_optional_varint("merge_epoch", input)?,
        })
    }
}

/// ```text
/// generation: u32 | epoch: u64 | millis: u64 | members: Vec<(u32, Member)>
/// | ranges: Vec<NewRange>
/// ```
impl Wire for Assignment {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.generation), out);
        varint::put(self.epoch, out);
        varint::put(self.millis, out);
        put_members(&self.members, out);
        list::put(&self.ranges, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            generation: varint::take_as("generation", input)?,
            epoch: varint::take("epoch", input)?,
            millis: varint::take("millis", input)?,
            members: list::take(ITEMS_MAX, input, take_member)?,
            ranges: take_list(input)?,
        })
    }
}

/// ```text
/// keys: KeyRange | sources: Vec<ReplicaId> | may_lose_writes: bool
/// ```
impl Wire for NewRange {
    fn encode(&self, out: &mut BytesMut) {
        self.keys.encode(out);
        list::put(&self.sources, out);
        self.may_lose_writes.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            keys: Wire::decode(input)?,
            sources: take_list(input)?,
            may_lose_writes: Wire::decode(input)?,
        })
    }
}

/// ```text
/// survivors: Vec<NodeId> | lost_nodes: Vec<NodeId> | keys_at_risk: Vec<KeyRange>
/// | lost_keys: Vec<KeyRange> | code: u64 | generation: u32 | condition: Condition | layout: Layout
/// ```
impl Wire for RecoveryPlan {
    fn encode(&self, out: &mut BytesMut) {
        list::put(&self.survivors, out);
        list::put(&self.lost_nodes, out);
        list::put(&self.keys_at_risk, out);
        list::put(&self.lost_keys, out);
        varint::put(self.code, out);
        varint::put(u64::from(self.generation), out);
        self.condition.encode(out);
        self.layout.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            survivors: take_list(input)?,
            lost_nodes: take_list(input)?,
            keys_at_risk: take_list(input)?,
            lost_keys: take_list(input)?,
            code: varint::take("code", input)?,
            generation: varint::take_as("generation", input)?,
            condition: Wire::decode(input)?,
            layout: Wire::decode(input)?,
        })
    }
}

/// ```text
/// 1 Working
/// 2 NoQuorum
/// 3 Recovering
/// 4 Interrupted
/// ```
impl Wire for Condition {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Working => out.put_u8(1),
            Self::NoQuorum => out.put_u8(2),
            Self::Recovering => out.put_u8(3),
            Self::Interrupted => out.put_u8(4),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Working,
            2 => Self::NoQuorum,
            3 => Self::Recovering,
            4 => Self::Interrupted,
            found => return Err(DecodeError::UnknownKind { field: "Condition", found }),
        })
    }
}

fn put_members(members: &[(u32, Member)], out: &mut BytesMut) {
    varint::put(members.len() as u64, out);
    for (node, member) in members {
        varint::put(u64::from(*node), out);
        member.encode(out);
    }
}

fn take_member(input: &mut Bytes) -> Result<(u32, Member), DecodeError> {
    Ok((varint::take_as("node", input)?, Wire::decode(input)?))
}
