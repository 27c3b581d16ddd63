//! The beginning of a snapshot, and the label with which the log of a node begins.
//!
//! ```text
//! version 1   "quorate" | u8 1 | u64 cluster | members
//! version 2   "quorate" | u8 2 | identity | varint max_clients | addresses | members
//! addresses   varint count | u64 node and its address, ..
//! members     varint count | member as in an entry, ..
//! ```
//!
//! Version 1 is only read. The label is a snapshot of index 0 that has only a header. Its writer is
//! the owner of the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::LogId;
use quorate_consensus::raft::{Record, SnapshotMeta};
use quorate_core::{DecodeError, NodeId, Wire as _, varint};

use crate::engine::protocol::entry::Member;
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::requests::DEFAULT_MAX_CLIENTS;

/// The part of a snapshot that a node reads without knowing the type of the state.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Header {
    pub(crate) label: Label,
    /// The nodes that were added or removed since the cluster was bootstrapped.
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// The number of remote clients that the cluster remembers.
    pub(crate) max_clients: u32,
}

/// The facts that a node stores although they are no part of the replicated state.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Label {
    /// The id is 0 in a snapshot of version 1 whose log did not have the identity yet.
    pub(crate) identity: Identity,
    /// The addresses that the writer knew. They count only for nodes without any other address.
    pub(crate) addresses: BTreeMap<NodeId, String>,
}

impl Label {
    pub(crate) const fn of(identity: Identity) -> Self {
        Self { identity, addresses: BTreeMap::new() }
    }

    pub(crate) const fn into_header(self) -> Header {
        Header { label: self, members: BTreeMap::new(), max_clients: DEFAULT_MAX_CLIENTS }
    }

    /// Returns the first record of the log of `node`.
    pub(crate) fn into_record(self, node: NodeId) -> Record {
        let mut data = BytesMut::new();
        self.into_header().encode(&mut data);
        let meta =
            SnapshotMeta { last: LogId::default(), membership: Arc::default(), writer: node };
        Record::SnapshotChunk { meta, offset: 0, data: data.freeze(), last: true }
    }
}

impl Header {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(MAGIC);
        out.put_u8(2);
        self.label.identity.encode(out);
        varint::put(self.max_clients.into(), out);
        varint::put(self.label.addresses.len() as u64, out);
        for (node, address) in &self.label.addresses {
            out.put_u64_le(node.0);
            address.encode(out);
        }
        varint::put(self.members.len() as u64, out);
        for member in self.members.values() {
            member.encode(out);
        }
    }

    /// Returns `None` if the snapshot is from a program that did not use this crate.
    pub(crate) fn decode(input: &mut Bytes) -> Result<Option<Self>, DecodeError> {
        if !input.starts_with(MAGIC) {
            return Ok(None);
        }
        input.advance(MAGIC.len());
        let version = input.try_get_u8()?;
        let (label, max_clients) = match version {
            1 => (Label::of(Identity::computed(input.try_get_u64_le()?)), DEFAULT_MAX_CLIENTS),
            2 => {
                let identity = Identity::decode(input)?;
                let found = varint::take_positive("max_clients", input)?;
                let max_clients = u32::try_from(found)
                    .map_err(|_| DecodeError::OutOfRange { field: "max_clients", found })?;
                (Label { identity, addresses: decode_addresses(input)? }, max_clients)
            }
            found => {
                return Err(DecodeError::UnknownKind { field: "version of the snapshot", found });
            }
        };
        let mut members = BTreeMap::new();
        for _ in 0..varint::take_count("members", 10, input)? {
            let member = Member::decode(input)?;
            members.insert(member.node, member);
        }
        Ok(Some(Self { label, members, max_clients }))
    }
}

fn decode_addresses(input: &mut Bytes) -> Result<BTreeMap<NodeId, String>, DecodeError> {
    let mut addresses = BTreeMap::new();
    for _ in 0..varint::take_count("addresses", 9, input)? {
        let node = NodeId(input.try_get_u64_le()?);
        addresses.insert(node, String::decode(input)?);
    }
    Ok(addresses)
}

const MAGIC: &[u8] = b"quorate";
