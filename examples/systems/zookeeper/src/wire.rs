//! The protocol of ZooKeeper 3.8 for clients, in its encoding jute.
//!
//! Numbers are big-endian. Buffers, strings and lists begin with an `i32` length, where -1 is null.
//! Each frame begins with its length too.
//!
//! ```text
//! connect    i32 0, i64 last zxid, i32 timeout ms, i64 session, buffer password, bool read only
//! connected  i32 0, i32 timeout ms, i64 session, buffer password, bool read only
//! request    i32 xid, i32 type, body
//! response   i32 xid, i64 zxid, i32 error, and a body if the error is 0
//! event      a response with the xid -1: i32 type, i32 state, string path
//! ```

mod connect;
mod jute;
mod request;
mod response;

pub use connect::{Connect, Connected, Password};
pub use jute::{FRAME_BYTES_MAX, Malformed, Put, Reader, next_frame};
pub use request::{Acl, Create, Read, Request, SetWatches, Write, opcode};
pub use response::{Code, EVENT_XID, EventType, Stat, put_event, put_response};
