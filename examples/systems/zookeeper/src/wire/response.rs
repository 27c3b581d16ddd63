//! Responses and events.

#![expect(clippy::exhaustive_enums, reason = "the protocol is fixed")]

use bytes::BufMut as _;

use super::{Malformed, Put as _, Reader};

/// The errors that this server returns.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Code {
    /// An earlier part of a multi has failed.
    RuntimeInconsistency = -2,
    Unimplemented = -6,
    BadArguments = -8,
    NoNode = -101,
    NoAuth = -102,
    BadVersion = -103,
    NoChildrenForEphemerals = -108,
    NodeExists = -110,
    NotEmpty = -111,
    InvalidAcl = -114,
    AuthFailed = -115,
    NoWatcher = -121,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EventType {
    Created = 1,
    Deleted = 2,
    DataChanged = 3,
    ChildrenChanged = 4,
}

/// The counters of a node, as clients see them.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Stat {
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub cversion: i32,
    pub aversion: i32,
    pub ephemeral_owner: i64,
    pub data_length: i32,
    pub children: i32,
    pub pzxid: i64,
}

impl EventType {
    #[must_use]
    pub const fn from_number(number: i32) -> Option<Self> {
        match number {
            1 => Some(Self::Created),
            2 => Some(Self::Deleted),
            3 => Some(Self::DataChanged),
            4 => Some(Self::ChildrenChanged),
            _ => None,
        }
    }
}

impl Stat {
    /// Reads a stat.
    ///
    /// # Errors
    ///
    /// If `input` ends too early.
    pub fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            czxid: input.i64()?,
            mzxid: input.i64()?,
            ctime: input.i64()?,
            mtime: input.i64()?,
            version: input.i32()?,
            cversion: input.i32()?,
            aversion: input.i32()?,
            ephemeral_owner: input.i64()?,
            data_length: input.i32()?,
            children: input.i32()?,
            pzxid: input.i64()?,
        })
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_i64(self.czxid);
        out.put_i64(self.mzxid);
        out.put_i64(self.ctime);
        out.put_i64(self.mtime);
        out.put_i32(self.version);
        out.put_i32(self.cversion);
        out.put_i32(self.aversion);
        out.put_i64(self.ephemeral_owner);
        out.put_i32(self.data_length);
        out.put_i32(self.children);
        out.put_i64(self.pzxid);
    }
}

/// Appends a frame with the body that `body` appends, or with its error and no body.
pub fn put_response(
    xid: i32,
    zxid: i64,
    out: &mut Vec<u8>,
    body: impl FnOnce(&mut Vec<u8>) -> Result<(), Code>,
) {
    out.put_frame(|out| {
        out.put_i32(xid);
        out.put_i64(zxid);
        let error_at = out.len();
        out.put_i32(0);
        if let Err(code) = body(out) {
            out.truncate(error_at);
            out.put_i32(code as i32);
        }
    });
}

/// Appends the frame of an event. As in ZooKeeper 3.8, it has no zxid.
pub fn put_event(event: EventType, path: &[u8], out: &mut Vec<u8>) {
    put_response(EVENT_XID, -1, out, |out| {
        out.put_i32(event as i32);
        out.put_i32(SYNC_CONNECTED);
        out.put_text(path);
        Ok(())
    });
}

pub const EVENT_XID: i32 = -1;

/// The state of the session in each event.
const SYNC_CONNECTED: i32 = 3;
