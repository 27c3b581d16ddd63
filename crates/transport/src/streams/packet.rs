//! The content of one frame. Version 1; numbers have 8 bytes, in little-endian order.
//!
//! ```text
//! 'S' | version | kind | to | from | number | sent_at | sequence | progress | payload
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_core::Instant;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Packet {
    pub(super) kind: Kind,
    /// The id of the connection at the receiver. 0 asks for a new connection.
    pub(super) to: u64,
    /// The id of the connection at the sender.
    pub(super) from: u64,
    /// Counts the transmissions to a peer. An `Ack` repeats this field and the next two.
    pub(super) number: u64,
    pub(super) sent_at: Instant,
    /// The position of the segment in its stream.
    pub(super) sequence: u64,
    /// In a segment, the bytes that its sender has read. In an `Ack`, the first missing segment.
    pub(super) progress: u64,
    pub(super) payload: Bytes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Kind {
    /// A segment. Empty ones open the connection, or its window.
    #[default]
    Data = 0,
    /// The segment after the last byte.
    End = 1,
    Ack = 2,
    /// The sender has no such connection.
    Reset = 3,
}

impl Packet {
    pub(super) fn decode(mut frame: Bytes) -> Option<Self> {
        if !(HEADER_BYTES..=HEADER_BYTES + PAYLOAD_BYTES_MAX).contains(&frame.len()) {
            return None;
        }
        let kind = match frame.split_to(3)[..] {
            [MAGIC, VERSION, 0] => Kind::Data,
            [MAGIC, VERSION, 1] => Kind::End,
            [MAGIC, VERSION, 2] => Kind::Ack,
            [MAGIC, VERSION, 3] => Kind::Reset,
            _ => return None,
        };
        let packet = Self {
            kind,
            to: frame.get_u64_le(),
            from: frame.get_u64_le(),
            number: frame.get_u64_le(),
            sent_at: Instant::from_nanos(frame.get_u64_le()),
            sequence: frame.get_u64_le(),
            progress: frame.get_u64_le(),
            payload: frame,
        };

        let is_valid = (packet.from != 0 || kind == Kind::Reset)
            && (packet.to != 0 || kind == Kind::Data && packet.sequence == 0)
            && (packet.payload.is_empty() || kind == Kind::Data && packet.sequence != 0);
        is_valid.then_some(packet)
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(HEADER_BYTES + self.payload.len());
        out.put_slice(&[MAGIC, VERSION, self.kind as u8]);
        let sent_at = self.sent_at.as_nanos();
        for field in [self.to, self.from, self.number, sent_at, self.sequence, self.progress] {
            out.put_u64_le(field);
        }
        out.put_slice(&self.payload);
        out.into()
    }
}

const MAGIC: u8 = b'S';
const VERSION: u8 = 1;
pub(super) const HEADER_BYTES: usize = 51;
pub(super) const PAYLOAD_BYTES_MAX: usize = (32 << 10) - HEADER_BYTES;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_keep_their_bytes() {
        let numbers = [1, 2, 3, 4, 5, 6].map(u64::to_le_bytes).concat();
        let cases: [(Kind, &[u8], &[u8]); 4] = [
            (Kind::Data, b"S\x01\0", b"tea"),
            (Kind::End, b"S\x01\x01", b""),
            (Kind::Ack, b"S\x01\x02", b""),
            (Kind::Reset, b"S\x01\x03", b""),
        ];
        for (kind, head, payload) in cases {
            let packet = Packet {
                kind,
                to: 1,
                from: 2,
                number: 3,
                sent_at: Instant::from_nanos(4),
                sequence: 5,
                progress: 6,
                payload: Bytes::copy_from_slice(payload),
            };
            let stored = Bytes::from([head, &numbers[..], payload].concat());
            assert_eq!(packet.encode(), stored);
            assert_eq!(Packet::decode(stored), Some(packet));
        }
    }
}
