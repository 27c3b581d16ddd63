//! The answer of a command: everything that servers must tell their clients, in its order.
//!
//! A node encodes each answer and reads it back. That is much faster for one buffer than for a list
//! of enums, so the effects are packed in jute:
//!
//! ```text
//! change      i32 event type (1 to 4), i32 position in `acls`, string path
//! the others  i32 kind (10 to 15), i64 connection, and a buffer or a connection if it has one
//! ```

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes};
use serde::{Deserialize, Serialize};

use super::ConnectionId;
use crate::tree::Change;
use crate::wire::{EventType, Malformed, Put as _, Reader};

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Effects {
    /// The zxid of the tree after the command.
    pub(crate) zxid: i64,
    packed: Bytes,
    /// The lists of the changed nodes, each once.
    acls: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Effect<'a> {
    Changed {
        event: EventType,
        path: &'a [u8],
        acl: &'a [u8],
    },
    /// A whole frame for the client.
    Response(ConnectionId, &'a [u8]),
    /// The connection has its session.
    Opened(ConnectionId),
    /// The session that the connection wants is held by one that the claim has not named.
    Occupied {
        connection: ConnectionId,
        by: ConnectionId,
    },
    /// The session that the connection wants has ended, or has another password.
    Expired(ConnectionId),
    /// The client has closed its session.
    Closed(ConnectionId),
    /// The connection does not hold its session, and must tell its client nothing further.
    Dismissed(ConnectionId),
}

/// Collects the effects of one command.
#[derive(Default)]
pub(super) struct Recorder {
    packed: Vec<u8>,
    acls: Vec<Bytes>,
    positions: BTreeMap<Bytes, u32>,
}

impl Effects {
    pub(crate) fn iter(&self) -> impl Iterator<Item = Effect<'_>> {
        let mut input = Reader(&self.packed);
        std::iter::from_fn(move || self.decode(&mut input).ok())
    }

    fn decode<'a>(&'a self, input: &mut Reader<'a>) -> Result<Effect<'a>, Malformed> {
        let kind = input.i32()?;
        if let Some(event) = EventType::from_number(kind) {
            let position = u32::from_be_bytes(input.array()?);
            let acl = self.acls.get(position as usize).ok_or(Malformed)?;
            return Ok(Effect::Changed { event, path: input.text()?, acl });
        }
        let connection = decode_connection(input)?;
        match kind {
            RESPONSE => Ok(Effect::Response(connection, input.text()?)),
            OPENED => Ok(Effect::Opened(connection)),
            OCCUPIED => Ok(Effect::Occupied { connection, by: decode_connection(input)? }),
            EXPIRED => Ok(Effect::Expired(connection)),
            CLOSED => Ok(Effect::Closed(connection)),
            DISMISSED => Ok(Effect::Dismissed(connection)),
            _ => Err(Malformed),
        }
    }
}

impl Recorder {
    pub(super) fn record(&mut self, effect: Effect<'_>) {
        match effect {
            Effect::Changed { event, path, acl } => {
                let position = self.position_of(acl);
                self.packed.put_i32(event as i32);
                self.packed.put_u32(position);
                self.packed.put_text(path);
            }
            Effect::Response(connection, frame) => {
                self.put_header(RESPONSE, connection);
                self.packed.put_text(frame);
            }
            Effect::Opened(connection) => self.put_header(OPENED, connection),
            Effect::Occupied { connection, by } => {
                self.put_header(OCCUPIED, connection);
                self.packed.put_u64(by.0);
            }
            Effect::Expired(connection) => self.put_header(EXPIRED, connection),
            Effect::Closed(connection) => self.put_header(CLOSED, connection),
            Effect::Dismissed(connection) => self.put_header(DISMISSED, connection),
        }
    }

    pub(super) fn record_changes(&mut self, changes: Vec<Change>) {
        for Change { event, path, acl } in changes {
            self.record(Effect::Changed { event, path: &path, acl: &acl });
        }
    }

    pub(super) fn finish(self, zxid: i64) -> Effects {
        Effects { zxid, packed: self.packed.into(), acls: self.acls }
    }

    fn put_header(&mut self, kind: i32, connection: ConnectionId) {
        self.packed.put_i32(kind);
        self.packed.put_u64(connection.0);
    }

    fn position_of(&mut self, acl: &[u8]) -> u32 {
        if let Some(position) = self.positions.get(acl) {
            return *position;
        }
        let position = u32::try_from(self.acls.len()).expect("the lists fit into the memory");
        let acl = Bytes::copy_from_slice(acl);
        self.positions.insert(acl.clone(), position);
        self.acls.push(acl);
        position
    }
}

fn decode_connection(input: &mut Reader<'_>) -> Result<ConnectionId, Malformed> {
    input.array().map(u64::from_be_bytes).map(ConnectionId)
}

const RESPONSE: i32 = 10;
const OPENED: i32 = 11;
const EXPIRED: i32 = 12;
const CLOSED: i32 = 13;
const DISMISSED: i32 = 14;
const OCCUPIED: i32 = 15;
