//! The first frame of a client, and its answer.

use bytes::BufMut as _;

use super::{Malformed, Put as _, Reader};

/// The secret with which a client resumes its session.
pub type Password = [u8; 16];

/// Opens or resumes a session.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Connect {
    /// The greatest zxid that the client has seen.
    pub last_zxid: i64,
    /// The timeout that the client wants.
    pub timeout_ms: i32,
    /// The session, or 0 for a new one.
    pub session: i64,
    /// `None` if it has a wrong length.
    pub password: Option<Password>,
    /// Whether the frame lacks its last field, as that of old clients does.
    pub is_short: bool,
}

/// The answer to [`Connect`]. The default says that the session has expired.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Connected {
    /// The timeout that the server grants.
    pub timeout_ms: i32,
    /// The session.
    pub session: i64,
    /// Its password.
    pub password: Password,
    /// Whether the frame lacks its last field, because the request did.
    pub is_short: bool,
}

impl Connect {
    /// Reads the body of a frame. A client that would accept a read-only server gets none.
    ///
    /// # Errors
    ///
    /// If it ends too early.
    pub fn decode(frame: &[u8]) -> Result<Self, Malformed> {
        let mut input = Reader(frame);
        let _protocol_version = input.i32()?;
        Ok(Self {
            last_zxid: input.i64()?,
            timeout_ms: input.i32()?,
            session: input.i64()?,
            password: input.text()?.try_into().ok(),
            is_short: input.0.is_empty(),
        })
    }

    /// Appends a frame.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_frame(|out| {
            out.put_i32(0);
            out.put_i64(self.last_zxid);
            out.put_i32(self.timeout_ms);
            out.put_i64(self.session);
            out.put_buffer(self.password.as_ref().map(|password| &password[..]));
            if !self.is_short {
                out.put_bool(false);
            }
        });
    }
}

impl Connected {
    /// Reads the body of a frame.
    ///
    /// # Errors
    ///
    /// If it ends too early.
    pub fn decode(frame: &[u8]) -> Result<Self, Malformed> {
        let mut input = Reader(frame);
        let _protocol_version = input.i32()?;
        Ok(Self {
            timeout_ms: input.i32()?,
            session: input.i64()?,
            password: input.text()?.try_into().map_err(|_| Malformed)?,
            is_short: input.0.is_empty(),
        })
    }

    /// Appends a frame.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_frame(|out| {
            out.put_i32(0);
            out.put_i32(self.timeout_ms);
            out.put_i64(self.session);
            out.put_text(&self.password);
            if !self.is_short {
                out.put_bool(false);
            }
        });
    }
}
