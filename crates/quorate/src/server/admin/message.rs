//! The wire format of the admin service's answers. `request.rs` has the requests.
//!
//! ```text
//! survey                      u64 node | cluster | peers, such as "1,2" | u8 founding
//!                             | list of at most one old data | catalog | list of PART lines
//!                             | list of plans | list of the names of recovered parts
//!                             | list of the PART lines of empty parts | u64 replicas or 0
//!                             | list of the names of parts that wait for a recovery
//! status                      u64 node | u64 identity or 0 | address or "" | list of hosts
//!                             | list of unreachable | list of warnings | u64 refused
//!                             | list of parts | list of the names of unopened parts
//!                             | reason or "" | bool removed | list of changes | list of losses
//! statuses                    list of status | list of unreachable
//! capture                     u64 session | u8 form | PART line
//!
//! part                        name | kind | bool live | bool ready | reason or "" | summary
//!                             | list of u64 members | list of unreachable | list of warnings
//!                             | list of u64 desired members | u8 rule | obstacle or ""
//!                             | bool stalled | bool awaits an upgrade
//! statement                   name | u8 rule | u8 risk | text
//! rule                        0 fixed | 1 managed | 2 all hosts | 3 local | 4 stateless
//!                             | 255 unknown
//! risk                        0 safe | 1 unsure | 2 loss | 3 final | 4 impossible
//! founding                    0 by `init` | 1 on loopback | 2 never
//! old data                    u64 identity or 0 | list of hosts | bool anonymous
//! plan                        name | members in the settings, such as "1,2"
//! host, unreachable           u64 node | text
//! list                        varint count | items, each with its length as a varint
//! ```
//!
//! Numbers and strings are encoded by `Wire`. A "PART line" is the text of a `PartFile`. Later
//! versions may append fields to an answer or to a list item.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, NodeId, Wire, varint};

use super::{Statuses, encode};
use crate::server::Founding;
use crate::server::backup::{CaptureReply, Form};
use crate::server::bootstrap::Survey;
use crate::server::catalog::{Catalog, members_text, parse_members};
use crate::server::changes::Statement;
use crate::server::founding::OldData;
use crate::server::part_file::PartFile;
use crate::server::preamble::is_part_name;
use crate::server::{HostStatus, Members, PartStatus, Risk};

impl Wire for Survey {
    fn encode(&self, out: &mut BytesMut) {
        self.node.0.encode(out);
        self.cluster.encode(out);
        members_text(&self.peers).encode(out);
        self.founding.encode(out);
        put_list(self.old_data.iter().cloned(), out);
        self.catalog.to_string().encode(out);
        put_list(self.active.iter().map(PartFile::to_string), out);
        put_list(
            self.planned.iter().map(|(name, members)| (name.clone(), members_text(members))),
            out,
        );
        put_list(self.survivors.iter().cloned(), out);
        put_list(self.empty.iter().map(PartFile::to_string), out);
        self.replicas.unwrap_or(0).encode(out);
        put_list(self.recovering.iter().cloned(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let invalid = |field| DecodeError::Mismatch { field };
        Ok(Self {
            node: take_node(input)?,
            cluster: take_text(input)?,
            peers: parse_members(&take_text(input)?).ok_or_else(|| invalid("peers"))?,
            founding: Founding::decode(input)?,
            old_data: take_list::<_, Vec<_>>(input, OldData::decode)?.pop(),
            catalog: Catalog::parse(&String::decode(input)?).ok_or_else(|| invalid("catalog"))?,
            active: take_list(input, take_file)?,
            planned: take_list(input, |item| {
                let name = take_text(item)?;
                let members = parse_members(&take_text(item)?).ok_or_else(|| invalid("members"))?;
                Ok((name, members))
            })?,
            survivors: take_list(input, take_text)?,
            empty: take_list(input, take_file)?,
            replicas: Some(u64::decode(input)?).filter(|replicas| *replicas != 0),
            recovering: take_list(input, take_text)?,
        })
    }
}

impl Wire for Founding {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self {
            Self::ByInit => 0,
            Self::OnLoopback => 1,
            Self::Never => 2,
        });
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::ByInit),
            1 => Ok(Self::OnLoopback),
            2 => Ok(Self::Never),
            found => Err(DecodeError::UnknownKind { field: "founding", found }),
        }
    }
}

impl Wire for OldData {
    fn encode(&self, out: &mut BytesMut) {
        self.identity.unwrap_or(0).encode(out);
        put_texts_by_node(&self.members, out);
        self.is_anonymous.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let identity = Some(u64::decode(input)?).filter(|identity| *identity != 0);
        let members = take_texts_by_node(input)?;
        Ok(Self { identity, members, is_anonymous: bool::decode(input)? })
    }
}

impl Wire for CaptureReply {
    fn encode(&self, out: &mut BytesMut) {
        self.session.encode(out);
        self.form.encode(out);
        self.file.to_string().encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            session: u64::decode(input)?,
            form: Form::decode(input)?,
            file: take_file(input)?,
        })
    }
}

impl Wire for Statuses {
    fn encode(&self, out: &mut BytesMut) {
        let answers: Vec<HostStatus> = self.0.values().flatten().cloned().collect();
        put_list(answers.into_iter(), out);

        let mut unreachable = BTreeMap::new();
        for (node, status) in &self.0 {
            if let Err(reason) = status {
                unreachable.insert(*node, reason.clone());
            }
        }
        put_texts_by_node(&unreachable, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let answers: Vec<HostStatus> = take_list(input, HostStatus::decode)?;
        let answers = answers.into_iter().map(|status| (status.node, Ok(status)));
        let unreachable =
            take_texts_by_node(input)?.into_iter().map(|(node, why)| (node, Err(why)));
        Ok(Self(answers.chain(unreachable).collect()))
    }
}

#[doc(hidden)]
impl Wire for HostStatus {
    fn encode(&self, out: &mut BytesMut) {
        self.node.0.encode(out);
        self.identity.unwrap_or(0).encode(out);
        self.address.map(|address| address.to_string()).unwrap_or_default().encode(out);
        put_texts_by_node(&self.hosts, out);
        put_texts_by_node(&self.unreachable, out);
        put_list(self.warnings.iter().cloned(), out);
        self.refused.encode(out);
        put_list(self.parts.iter().cloned(), out);
        put_list(self.unopened.iter().cloned(), out);
        self.reason.clone().unwrap_or_default().encode(out);
        self.is_removed.encode(out);
        put_list(self.changes.iter().cloned(), out);
        put_list(self.losses.iter().cloned(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: take_node(input)?,
            identity: Some(u64::decode(input)?).filter(|identity| *identity != 0),
            address: String::decode(input)?.parse().ok(),
            hosts: take_texts_by_node(input)?,
            unreachable: take_texts_by_node(input)?,
            warnings: take_list(input, take_text)?,
            refused: u64::decode(input)?,
            parts: take_list(input, PartStatus::decode)?,
            unopened: take_list(input, take_text)?,
            reason: take_reason(input)?,
            is_removed: bool::decode(input)?,
            changes: take_list(input, take_text)?,
            losses: take_list(input, take_text)?,
        })
    }
}

#[doc(hidden)]
impl Wire for PartStatus {
    fn encode(&self, out: &mut BytesMut) {
        self.name.encode(out);
        self.kind.encode(out);
        self.is_live.encode(out);
        self.is_ready.encode(out);
        self.reason.clone().unwrap_or_default().encode(out);
        self.summary.encode(out);
        put_list(self.members.iter().map(|node| node.0), out);
        put_texts_by_node(&self.unreachable, out);
        put_list(self.warnings.iter().cloned(), out);
        put_list(self.desired_members.iter().map(|node| node.0), out);
        put_rule(self.rule, out);
        self.obstacle.clone().unwrap_or_default().encode(out);
        self.is_stalled.encode(out);
        self.awaits_upgrade.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            name: take_text(input)?,
            kind: take_text(input)?,
            is_live: bool::decode(input)?,
            is_ready: bool::decode(input)?,
            reason: take_reason(input)?,
            summary: take_text(input)?,
            members: take_list(input, take_node)?,
            unreachable: take_texts_by_node(input)?,
            warnings: take_list(input, take_text)?,
            desired_members: take_list(input, take_node)?,
            rule: take_rule(input)?,
            obstacle: take_reason(input)?,
            is_stalled: bool::decode(input)?,
            awaits_upgrade: bool::decode(input)?,
        })
    }
}

impl Wire for Statement {
    fn encode(&self, out: &mut BytesMut) {
        self.part.encode(out);
        put_rule(Some(self.rule), out);
        let (kind, text) = match self.risk.clone() {
            Risk::Safe => (0, String::new()),
            Risk::Unsure(text) => (1, text),
            Risk::Loss(text) => (2, text),
            Risk::Final(text) => (3, text),
            Risk::Impossible(text) => (4, text),
        };
        out.put_u8(kind);
        text.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let part = Some(String::decode(input)?).filter(|name| is_part_name(name));
        let part = part.ok_or(DecodeError::Mismatch { field: "part" })?;
        let rule = take_rule(input)?.ok_or(DecodeError::Mismatch { field: "rule" })?;
        let risk = match (input.try_get_u8()?, take_text(input)?) {
            (0, _) => Risk::Safe,
            (1, text) => Risk::Unsure(text),
            (2, text) => Risk::Loss(text),
            (3, text) => Risk::Final(text),
            (4, text) => Risk::Impossible(text),
            (found, _) => return Err(DecodeError::UnknownKind { field: "risk", found }),
        };
        Ok(Self { part, rule, risk })
    }
}

/// An answer that is only a list.
pub(crate) struct List<T>(pub(crate) Vec<T>);

impl<T: Clone + Wire> Wire for List<T> {
    fn encode(&self, out: &mut BytesMut) {
        put_list(self.0.iter().cloned(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_list(input, T::decode).map(Self)
    }
}

fn put_rule(rule: Option<Members>, out: &mut BytesMut) {
    let known = (0..).zip(RULES).find(|(_, known)| Some(*known) == rule);
    out.put_u8(known.map_or(u8::MAX, |(number, _)| number));
}

fn take_rule(input: &mut Bytes) -> Result<Option<Members>, DecodeError> {
    Ok(RULES.get(usize::from(input.try_get_u8()?)).copied())
}

fn take_reason(input: &mut Bytes) -> Result<Option<String>, DecodeError> {
    Ok(Some(take_text(input)?).filter(|reason| !reason.is_empty()))
}

/// Writes a list. Each item has a length prefix, so that readers can skip fields they do not know.
pub(super) fn put_list(items: impl ExactSizeIterator<Item: Wire>, out: &mut BytesMut) {
    varint::put(items.len() as u64, out);
    for item in items {
        encode(&item).encode(out);
    }
}

pub(super) fn take_list<T, C: FromIterator<T>>(
    input: &mut Bytes,
    take_item: impl Fn(&mut Bytes) -> Result<T, DecodeError>,
) -> Result<C, DecodeError> {
    // An item takes at least two bytes, which bounds the count that a peer can claim.
    let count = varint::take_count("count", 2, input)?;
    (0..count).map(|_| take_item(&mut Bytes::decode(input)?)).collect()
}

fn put_texts_by_node(texts: &BTreeMap<NodeId, String>, out: &mut BytesMut) {
    put_list(texts.iter().map(|(node, text)| (node.0, text.clone())), out);
}

fn take_texts_by_node(input: &mut Bytes) -> Result<BTreeMap<NodeId, String>, DecodeError> {
    take_list(input, |item| Ok((take_node(item)?, take_text(item)?)))
}

fn take_file(input: &mut Bytes) -> Result<PartFile, DecodeError> {
    PartFile::parse(&String::decode(input)?).ok_or(DecodeError::Mismatch { field: "part" })
}

pub(super) fn take_node(input: &mut Bytes) -> Result<NodeId, DecodeError> {
    u64::decode(input).map(NodeId)
}

fn take_text(input: &mut Bytes) -> Result<String, DecodeError> {
    Ok(printable(&String::decode(input)?))
}

/// Replaces control characters, because text from a peer ends up in logs and terminals.
pub(super) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

const RULES: [Members; 5] =
    [Members::Fixed, Members::Managed, Members::AllHosts, Members::Local, Members::Stateless];
