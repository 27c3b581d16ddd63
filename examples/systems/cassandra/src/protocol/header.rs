//! The header of a frame: `u8 version | u8 flags | i16 stream | u8 opcode | u32 length`.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::notation::Put as _;

#[derive(Clone, Copy)]
pub(crate) struct Header {
    pub(crate) version: u8,
    pub(crate) flags: u8,
    pub(crate) stream: i16,
    pub(crate) opcode: u8,
    pub(crate) length: usize,
}

impl Header {
    pub(crate) const BYTES: usize = 9;
    pub(crate) const REQUEST: u8 = 0x04;
    pub(crate) const RESPONSE: u8 = 0x84;

    pub(crate) fn decode(bytes: [u8; Self::BYTES]) -> Self {
        let mut input = bytes.as_slice();
        Self {
            version: input.get_u8(),
            flags: input.get_u8(),
            stream: input.get_i16(),
            opcode: input.get_u8(),
            length: input.get_u32() as usize,
        }
    }

    /// Returns a frame without flags.
    pub(crate) fn frame(version: u8, stream: i16, opcode: u8, body: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(Self::BYTES + body.len());
        out.put_u8(version);
        out.put_u8(0);
        out.put_i16(stream);
        out.put_u8(opcode);
        out.put_count(body.len());
        out.put_slice(body);
        out.freeze()
    }
}

pub(crate) mod opcode {
    pub(crate) const ERROR: u8 = 0;
    pub(crate) const STARTUP: u8 = 1;
    pub(crate) const READY: u8 = 2;
    pub(crate) const OPTIONS: u8 = 5;
    pub(crate) const SUPPORTED: u8 = 6;
    pub(crate) const QUERY: u8 = 7;
    pub(crate) const RESULT: u8 = 8;
    pub(crate) const PREPARE: u8 = 9;
    pub(crate) const EXECUTE: u8 = 10;
    pub(crate) const REGISTER: u8 = 11;
    pub(crate) const EVENT: u8 = 12;
    pub(crate) const BATCH: u8 = 13;
}
