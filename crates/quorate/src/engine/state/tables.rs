//! The replicated data that a node keeps beside the state of the user.
//!
//! ```text
//! tables   clock and keys, unless they were never used | requests
//! clock    "\xffclock" | u64 nanoseconds since 1970
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wall, Wire as _};

use crate::engine::protocol::keys::StoredKeys;
use crate::engine::protocol::requests::Requests;

/// The clock, the idempotency keys and the deduplication table, as a snapshot has them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tables {
    pub(crate) time: Wall,
    pub(crate) keys: StoredKeys,
    pub(crate) requests: Requests,
}

impl Tables {
    /// Takes the fields apart, so that a store need not clone the deduplication table.
    pub(crate) fn encode(time: Wall, keys: &StoredKeys, requests: &Requests, out: &mut BytesMut) {
        if time != Wall::default() || *keys != StoredKeys::default() {
            out.extend_from_slice(CLOCK_TAG);
            out.put_u64_le(time.0);
            keys.encode(out);
        }
        requests.encode(out);
    }

    pub(crate) fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut tables = Self::default();
        if input.starts_with(CLOCK_TAG) {
            input.advance(CLOCK_TAG.len());
            tables.time = Wall(input.try_get_u64_le()?);
            tables.keys = StoredKeys::decode(input)?;
        }
        tables.requests = Requests::decode(input)?;
        Ok(tables)
    }
}

/// No deduplication table begins with these bytes, because `l` is no group.
const CLOCK_TAG: &[u8] = b"\xffclock";
