//! The bytes of responses, in pieces, so that large batches are sent without a copy.

use std::io::{self, ErrorKind, IoSlice};

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::protocol::{Encodable, HeaderVersion};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use super::Close;

/// The part of a frame after its correlation id, or several whole frames.
#[derive(Default)]
pub(crate) struct Response {
    pieces: Vec<Bytes>,
    /// The bytes after all pieces.
    pub(crate) tail: BytesMut,
}

impl Response {
    pub(crate) fn encode<T: Encodable + HeaderVersion>(
        body: &T,
        version: i16,
    ) -> Result<Self, Close> {
        let mut response = Self::default();
        if T::header_version(version) >= 1 {
            // A flexible header ends with the count of its tagged fields.
            response.tail.put_u8(0);
        }
        body.encode(&mut response.tail, version).map_err(|_| Close)?;
        Ok(response)
    }

    pub(crate) fn put_bytes(&mut self, bytes: Bytes) {
        if bytes.len() < PIECE_BYTES_MIN {
            self.tail.put_slice(&bytes);
        } else {
            self.pieces.push(self.tail.split().freeze());
            self.pieces.push(bytes);
        }
    }

    pub(crate) fn put_length(&mut self, length: usize) {
        self.tail.put_uint(length as u64, 4);
    }

    /// Adds `body` as a frame.
    pub(super) fn put_frame(&mut self, correlation_id: i32, body: Self) {
        self.put_length(size_of::<i32>() + body.len());
        self.tail.put_i32(correlation_id);
        for piece in body.pieces {
            self.put_bytes(piece);
        }
        self.put_bytes(body.tail.freeze());
    }

    pub(super) fn len(&self) -> usize {
        self.pieces.iter().map(Bytes::len).sum::<usize>() + self.tail.len()
    }

    pub(super) async fn send(self, socket: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let pieces = self.pieces.iter().map(|piece| &piece[..]).chain([&self.tail[..]]);
        let mut slices: Vec<_> = pieces.filter(|it| !it.is_empty()).map(IoSlice::new).collect();
        let mut unsent = &mut slices[..];
        while !unsent.is_empty() {
            match socket.write_vectored(unsent).await? {
                0 => return Err(ErrorKind::WriteZero.into()),
                sent => IoSlice::advance_slices(&mut unsent, sent),
            }
        }
        Ok(())
    }
}

/// Shorter pieces are cheaper to copy.
const PIECE_BYTES_MIN: usize = 4 << 10;
