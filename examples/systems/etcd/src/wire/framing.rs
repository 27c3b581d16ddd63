//! Finds the ends of messages in the body of a request.
//!
//! ```text
//! gRPC   u8 1 if compressed | u32 length, big-endian | protobuf
//! JSON   objects, with any white space between them
//! ```

use bytes::{Buf as _, Bytes, BytesMut};
use thiserror::Error;

/// The way in which a body separates its messages.
pub(super) enum Framing {
    Grpc,
    Json(JsonScan),
}

/// The progress in an unfinished object, so that each byte is examined once.
#[derive(Default)]
pub(super) struct JsonScan {
    position: usize,
    depth: usize,
    commas: usize,
    is_in_string: bool,
    is_escaped: bool,
}

/// Why a body has no further message.
#[derive(Debug, Error, PartialEq)]
pub(super) enum FramingError {
    #[error("grpc: received message larger than max ({0} vs. {MESSAGE_BYTES_MAX})")]
    TooLong(usize),
    #[error("mini-etcd does not support compressed messages")]
    Compressed,
    #[error("mini-etcd: a request must be a JSON object")]
    NoObject,
    #[error("mini-etcd: a request may have {DEPTH_MAX} levels and {COMMAS_MAX} values")]
    TooComplex,
}

impl Framing {
    /// Takes the first message from `buffer`, if it is complete.
    pub(super) fn split(&mut self, buffer: &mut BytesMut) -> Result<Option<Bytes>, FramingError> {
        match self {
            Self::Grpc => split_grpc(buffer),
            Self::Json(scan) => scan.split(buffer),
        }
    }
}

fn split_grpc(buffer: &mut BytesMut) -> Result<Option<Bytes>, FramingError> {
    let Some(&[flag, length @ ..]) = buffer.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let length = u32::from_be_bytes(length) as usize;
    if flag != 0 {
        return Err(FramingError::Compressed);
    }
    if length > MESSAGE_BYTES_MAX {
        return Err(FramingError::TooLong(length));
    }
    if buffer.len() < PREFIX_BYTES + length {
        return Ok(None);
    }
    buffer.advance(PREFIX_BYTES);
    Ok(Some(buffer.split_to(length).freeze()))
}

impl JsonScan {
    /// Only counts brackets. The parser of the gateway checks the rest.
    fn split(&mut self, buffer: &mut BytesMut) -> Result<Option<Bytes>, FramingError> {
        if self.position == 0 {
            buffer.advance(buffer.len() - buffer.trim_ascii_start().len());
            if buffer.first().is_some_and(|first| *first != b'{') {
                return Err(FramingError::NoObject);
            }
        }
        while let Some(byte) = buffer.get(self.position) {
            self.position += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'"' => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => self.is_escaped = *byte == b'\\',
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => self.depth -= 1,
                b',' => self.commas += 1,
                _ => {}
            }
            if self.position > JSON_BYTES_MAX {
                return Err(FramingError::TooLong(self.position));
            }
            if self.depth > DEPTH_MAX || self.commas > COMMAS_MAX {
                return Err(FramingError::TooComplex);
            }
            if self.depth == 0 {
                let length = std::mem::take(self).position;
                return Ok(Some(buffer.split_to(length).freeze()));
            }
        }
        Ok(None)
    }
}

pub(super) const PREFIX_BYTES: usize = 5;

/// The limit of etcd.
const MESSAGE_BYTES_MAX: usize = 2 << 20;

/// Base64 adds a third.
const JSON_BYTES_MAX: usize = 3 << 20;

/// A transaction has four levels, and each nested one adds three.
const DEPTH_MAX: usize = 32;

/// The largest transaction has about 4,000 fields.
const COMMAS_MAX: usize = 16_384;
