//! The members of a hosted log, and the records that store them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use quorate_consensus::paxos;
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};
use quorate_replication::primary::Roles;

/// The members of a log between two changes. Each roster has a register of its own.
///
/// ```text
/// u8 0x80 | number | roles | count | (id | u64 disk | address), .. | count | removed id, ..
/// ```
///
/// A u64 is little-endian, and all other numbers are varints. Ids ascend. The first byte tells a
/// roster from `Roles` and from a record of a register.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Roster {
    /// The number of changes so far, and far more after a recovery. With an external authority, 1
    /// after any change.
    pub number: u64,
    /// The first value of the register.
    pub roles: Roles,
    /// The voters of the register, among which the roles choose the replicas.
    pub members: BTreeMap<NodeId, Member>,
    /// The former members. The host lets one return only with an empty directory.
    pub removed: BTreeSet<NodeId>,
}

/// The entry of a node in a roster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Member {
    /// Empty if it is unknown.
    pub(super) address: String,
    /// The id of a disk that the member had before this roster was proposed, or 0.
    pub(super) disk: u64,
}

/// A record in the directory `roles`. Each one repeats the roster, so compaction cannot lose it.
///
/// ```text
/// roster, unless its number is 0 | record of the register, unless only the roster has changed
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct RolesRecord {
    pub(super) roster: Option<Arc<Roster>>,
    pub(super) register: Option<paxos::Record>,
}

impl Roster {
    /// Returns the roster of a log that begins with `roles`, and has never changed.
    pub(super) fn first(roles: Roles) -> Self {
        let members = roles.replicas.iter().map(|node| (*node, Member::default())).collect();
        Self { number: 0, roles, members, removed: BTreeSet::new() }
    }

    /// Adds the additions and removals of `other`. Their order is irrelevant, since a removal is
    /// final.
    pub(super) fn merge(&mut self, other: &Self) {
        self.number = self.number.max(other.number);
        for (node, member) in &other.members {
            let known = self.members.entry(*node).or_default();
            if known.address.is_empty() {
                known.clone_from(member);
            }
        }
        self.removed.extend(&other.removed);
        self.members.retain(|node, _| !self.removed.contains(node));
    }

    /// Returns the addresses to dial. Those in the settings take precedence, so that a node can
    /// move, and they may name members that this roster does not know yet.
    pub(super) fn peers(&self, configured: &BTreeMap<NodeId, String>) -> BTreeMap<NodeId, String> {
        let mut peers = configured.clone();
        for (node, member) in &self.members {
            peers.entry(*node).or_insert_with(|| member.address.clone());
        }
        peers.retain(|node, address| !self.removed.contains(node) && !address.is_empty());
        peers
    }

    pub(super) fn is_next_in(input: &Bytes) -> bool {
        input.first() == Some(&FORMAT)
    }
}

impl Wire for Roster {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        varint::put(self.number, out);
        self.roles.encode(out);

        varint::put(self.members.len() as u64, out);
        for (node, member) in &self.members {
            varint::put(node.0, out);
            member.disk.encode(out);
            member.address.encode(out);
        }

        varint::put(self.removed.len() as u64, out);
        for node in &self.removed {
            varint::put(node.0, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format of a roster", found });
        }
        let number = varint::take("roster", input)?;
        let roles = Roles::decode(input)?;

        let mut members = BTreeMap::new();
        for _ in 0..varint::take_count("members", 10, input)? {
            let node = take_id_after(members.keys().next_back(), input)?;
            let disk = u64::decode(input)?;
            members.insert(node, Member { address: String::decode(input)?, disk });
        }

        let mut removed = BTreeSet::new();
        for _ in 0..varint::take_count("removed members", 1, input)? {
            removed.insert(take_id_after(removed.last(), input)?);
        }
        Ok(Self { number, roles, members, removed })
    }
}

impl Wire for RolesRecord {
    fn encode(&self, out: &mut BytesMut) {
        if let Some(roster) = &self.roster {
            roster.encode(out);
        }
        if let Some(record) = &self.register {
            record.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        if !Roster::is_next_in(input) {
            return Ok(Self { roster: None, register: Some(Wire::decode(input)?) });
        }
        let roster = Some(Arc::new(Roster::decode(input)?));
        let register = if input.is_empty() { None } else { Some(Wire::decode(input)?) };
        Ok(Self { roster, register })
    }
}

impl fmt::Display for Roster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members: Vec<_> = self.members.keys().map(NodeId::to_string).collect();
        write!(f, "roster {} of {}", self.number, members.join(","))
    }
}

impl fmt::Display for RolesRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(roster) = &self.roster {
            write!(f, "{roster}, ")?;
        }
        match &self.register {
            Some(record) => write!(f, "register: {record}"),
            None => f.write_str("no vote"),
        }
    }
}

pub(super) fn take_id_after(
    last: Option<&NodeId>,
    input: &mut Bytes,
) -> Result<NodeId, DecodeError> {
    let node = NodeId(varint::take("member", input)?);
    if last.is_some_and(|last| *last >= node) {
        return Err(DecodeError::OutOfRange { field: "member", found: node.0 });
    }
    Ok(node)
}

const FORMAT: u8 = 0x80;
