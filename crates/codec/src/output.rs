//! Writes the tokens of MessagePack, each in its shortest encoding.
//!
//! Source: Sadayuki Furuhashi, "MessagePack specification", section "Formats".

use bytes::BytesMut;

use crate::error::{Cause, EncodeError};
use crate::spill::Spill;
use crate::spool::BLOCK_BYTES;

/// The destination of an encoder.
#[derive(Default)]
pub(crate) struct Output<'a> {
    /// `None` discards the output, for callers that only need the fingerprint.
    pub(crate) buffer: Option<&'a mut BytesMut>,
    /// If present, the buffer is flushed to this temporary storage whenever it fills a block.
    pub(crate) spill: Option<Spill<'a>>,
}

/// The kinds of value that begin with a length header.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Header {
    Text,
    Bytes,
    Array,
    Map,
}

impl<'a> Output<'a> {
    pub(crate) const fn to(buffer: &'a mut BytesMut) -> Self {
        Self { buffer: Some(buffer), spill: None }
    }

    /// Appends `bytes` as they are.
    #[inline]
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        let Some(buffer) = &mut self.buffer else { return };
        if self.spill.is_some() && buffer.len() + bytes.len() > BLOCK_BYTES {
            self.raw_in_blocks(bytes);
        } else {
            buffer.extend_from_slice(bytes);
        }
    }

    #[cold]
    fn raw_in_blocks(&mut self, bytes: &[u8]) {
        for block in bytes.chunks(BLOCK_BYTES) {
            self.flush();
            self.raw(block);
        }
    }

    /// Appends `len` zeros and returns them for the caller to overwrite. `len` is at most one
    /// block.
    pub(crate) fn zeros(&mut self, len: usize) -> &mut [u8] {
        if self.buffer.as_ref().is_some_and(|buffer| buffer.len() + len > BLOCK_BYTES) {
            self.flush();
        }
        let Some(buffer) = &mut self.buffer else { return &mut [] };
        let start = buffer.len();
        buffer.resize(start + len, 0);
        &mut buffer[start..]
    }

    /// Empties the buffer into the spool, if there is one.
    pub(crate) fn flush(&mut self) {
        if let Self { buffer: Some(buffer), spill: Some(spill) } = self {
            spill.drain(buffer);
        }
    }

    /// Appends a type marker, followed by `bytes`.
    #[inline]
    pub(crate) fn marked(&mut self, marker: u8, bytes: &[u8]) {
        self.raw(&[marker]);
        self.raw(bytes);
    }

    /// Writes a positive fixint, or a uint 8, 16, 32 or 64.
    #[inline]
    pub(crate) fn unsigned(&mut self, number: u64) {
        let bytes = number.to_be_bytes();
        match number {
            0..0x80 => self.raw(&bytes[7..]),
            0x80..0x100 => self.marked(0xcc, &bytes[7..]),
            0x100..0x1_0000 => self.marked(0xcd, &bytes[6..]),
            0x1_0000..0x1_0000_0000 => self.marked(0xce, &bytes[4..]),
            _ => self.marked(0xcf, &bytes),
        }
    }

    /// Writes a negative number as a fixint or an int 8 to 64, and any other number as unsigned.
    #[inline]
    pub(crate) fn signed(&mut self, number: i64) {
        let bytes = number.to_be_bytes();
        match number {
            0.. => self.unsigned(number.cast_unsigned()),
            -0x20..0 => self.raw(&bytes[7..]),
            -0x80..-0x20 => self.marked(0xd0, &bytes[7..]),
            -0x8000..-0x80 => self.marked(0xd1, &bytes[6..]),
            -0x8000_0000..-0x8000 => self.marked(0xd2, &bytes[4..]),
            _ => self.marked(0xd3, &bytes),
        }
    }

    #[inline]
    pub(crate) fn text(&mut self, text: &str) -> Result<(), EncodeError> {
        self.header(Header::Text, text.len())?;
        self.raw(text.as_bytes());
        Ok(())
    }

    #[inline]
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.header(Header::Bytes, bytes.len())?;
        self.raw(bytes);
        Ok(())
    }

    #[inline]
    pub(crate) fn header(&mut self, header: Header, len: usize) -> Result<(), EncodeError> {
        if self.buffer.is_none() {
            return Ok(());
        }

        // A short length is packed into the marker. Others follow it in 1, 2 or 4 bytes.
        let bytes = u32::try_from(len).map_err(|_| Cause::TooLong)?.to_be_bytes();
        match (header, len) {
            (Header::Text, ..32) => self.raw(&[0xa0 | bytes[3]]),
            (Header::Text, ..0x100) => self.marked(0xd9, &bytes[3..]),
            (Header::Text, ..0x1_0000) => self.marked(0xda, &bytes[2..]),
            (Header::Text, _) => self.marked(0xdb, &bytes),
            (Header::Bytes, ..0x100) => self.marked(0xc4, &bytes[3..]),
            (Header::Bytes, ..0x1_0000) => self.marked(0xc5, &bytes[2..]),
            (Header::Bytes, _) => self.marked(0xc6, &bytes),
            (Header::Array, ..16) => self.raw(&[0x90 | bytes[3]]),
            (Header::Array, ..0x1_0000) => self.marked(0xdc, &bytes[2..]),
            (Header::Array, _) => self.marked(0xdd, &bytes),
            (Header::Map, ..16) => self.raw(&[0x80 | bytes[3]]),
            (Header::Map, ..0x1_0000) => self.marked(0xde, &bytes[2..]),
            (Header::Map, _) => self.marked(0xdf, &bytes),
        }
        Ok(())
    }

    /// Reserves a byte for a header whose length is not known yet, and returns its position.
    pub(crate) fn reserve_header(&mut self) -> usize {
        self.raw(&[0]);
        let position = self.buffer.as_ref().map_or(0, |buffer| buffer.len() - 1);
        if let Some(spill) = &mut self.spill {
            spill.reserved.push(position);
        }
        position
    }

    /// Writes the header that was reserved at `position`. If it needs more than the one reserved
    /// byte, the elements after it are shifted.
    pub(crate) fn fill_header(
        &mut self,
        position: usize,
        header: Header,
        len: usize,
    ) -> Result<(), EncodeError> {
        let Some(out) = &mut self.buffer else { return Ok(()) };

        let end = out.len();
        // Use the end of the buffer as scratch space to encode the header.
        Output::to(out).header(header, len)?;
        let mut encoded = [0; 5];
        let encoded = &mut encoded[..out.len() - end];
        encoded.copy_from_slice(&out[end..]);
        out.truncate(end);

        if let Some(spill) = &mut self.spill {
            // The placeholder may have been flushed to the spool already. Collections end innermost
            // first, so it is the most recent placeholder in either case.
            let is_in_buffer = spill.reserved.pop().is_some();
            if !is_in_buffer {
                let gap = spill.gaps.pop().expect("a header that has left the buffer has a gap");
                spill.spool.fill(gap, encoded);
                return Ok(());
            }
        }

        out[position] = encoded[0];
        insert(out, position + 1, &encoded[1..]);
        Ok(())
    }
}

/// Inserts `bytes` into `out` at `position`.
fn insert(out: &mut BytesMut, position: usize, bytes: &[u8]) {
    if bytes.is_empty() {
        return;
    }
    let end = out.len();
    out.extend_from_slice(bytes);
    out.copy_within(position..end, position + bytes.len());
    out[position..position + bytes.len()].copy_from_slice(bytes);
}

pub(crate) const NIL: u8 = 0xc0;
pub(crate) const FALSE: u8 = 0xc2;
pub(crate) const TRUE: u8 = 0xc3;
pub(crate) const FLOAT_32: u8 = 0xca;
pub(crate) const FLOAT_64: u8 = 0xcb;
