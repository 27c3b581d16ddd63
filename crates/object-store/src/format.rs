//! The frame around each stored object, and the form of names in keys.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use crate::Error;

/// A value that is stored as a whole object.
///
/// ```text
/// magic (4 bytes) | version (1 byte) | the value | CRC-32 of all before (little-endian)
/// ```
pub trait Format: Wire {
    /// Tells the kinds of objects apart.
    const MAGIC: &[u8; 4];
    /// The version that [`Wire`] writes and reads. Versions count from 1.
    const VERSION: u8 = 1;

    /// Reads the value in a version below [`VERSION`](Self::VERSION).
    ///
    /// # Errors
    ///
    /// If the value is corrupt.
    fn decode_older(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::decode(input)
    }

    /// Returns the content of the object.
    fn to_object(&self) -> Bytes {
        let mut out = BytesMut::from(&Self::MAGIC[..]);
        out.put_u8(Self::VERSION);
        self.encode(&mut out);
        out.put_u32_le(crc32fast::hash(&out));
        out.freeze()
    }

    /// Reads the `content` of the object `key`.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`].
    fn from_object(key: &str, content: Bytes) -> Result<Self, Error> {
        decode_frame(content).map_err(|error| Error::corrupt(key, error))
    }
}

fn decode_frame<T: Format>(mut content: Bytes) -> Result<T, DecodeError> {
    let mut checksum = content.split_off(content.len().saturating_sub(4));
    if !content.starts_with(T::MAGIC) {
        return Err(DecodeError::Mismatch { field: "magic" });
    }
    if checksum.try_get_u32_le()? != crc32fast::hash(&content) {
        return Err(DecodeError::Mismatch { field: "checksum" });
    }

    content.advance(T::MAGIC.len());
    let found = content.try_get_u8()?;
    if !(1..=T::VERSION).contains(&found) {
        return Err(DecodeError::UnknownKind { field: "format version", found });
    }

    let decode = if found == T::VERSION { T::decode } else { T::decode_older };
    let value = decode(&mut content)?;
    if !content.is_empty() {
        return Err(DecodeError::Mismatch { field: "length" });
    }
    Ok(value)
}

/// Reads a varint that is at least 1, and so small that counting on from it cannot overflow.
pub(crate) fn take_counter(field: &'static str, input: &mut Bytes) -> Result<u64, DecodeError> {
    let found = varint::take_positive(field, input)?;
    if found > u64::MAX / 4 {
        return Err(DecodeError::OutOfRange { field, found });
    }
    Ok(found)
}

/// Returns the key of `name` in `directory`. No name can reach the keys of another one.
pub(crate) fn key_of(directory: &str, name: &str) -> Result<String, Error> {
    let mut escaped = String::new();
    for byte in name.bytes().take(NAME_BYTES_MAX + 1) {
        if byte.is_ascii_alphanumeric() || b"-_".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            escaped += &format!("%{byte:02X}");
        }
    }

    if !(1..=NAME_BYTES_MAX).contains(&escaped.len()) {
        return Err(Error::invalid(format!(
            "a name must have 1 to {NAME_BYTES_MAX} bytes, where all but ASCII letters, digits, \
             `-` and `_` count three times"
        )));
    }
    Ok(format!("{directory}/{escaped}"))
}

/// MinIO keeps each part of a key as the name of a file.
const NAME_BYTES_MAX: usize = 255;
