//! A whole value as the content of a file. [`Crdt::save`] describes the format.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};
use twox_hash::XxHash3_64;

use crate::{Crdt, Delta, delta};

pub(crate) fn encode<T: Crdt>(whole: &Delta<T>) -> Bytes
where
    Delta<T>: Wire,
{
    let mut file = BytesMut::from(MAGIC);
    file.put_u8(VERSION);
    whole.encode(&mut file);
    file.put_u64_le(XxHash3_64::oneshot(&file));
    file.freeze()
}

pub(crate) fn decode<T: Crdt>(file: &[u8]) -> Result<Delta<T>, DecodeError>
where
    Delta<T>: Wire,
{
    // A bare delta begins with its version, and has no checksum.
    let is_bare = file.first() == Some(&delta::VERSION);
    let mut content = Bytes::copy_from_slice(if is_bare { file } else { checked_content(file)? });
    let whole = Delta::decode(&mut content)?;
    if !content.is_empty() {
        return Err(DecodeError::Mismatch { field: "length of the file" });
    }
    // A delta with a base is no whole value: it has only the changes that one copy lacked.
    if !whole.base.is_empty() {
        return Err(DecodeError::Mismatch { field: "base" });
    }
    Ok(whole)
}

/// Returns the delta in `file`, if the checksum is right.
fn checked_content(file: &[u8]) -> Result<&[u8], DecodeError> {
    let Some((covered, checksum)) = file.split_last_chunk() else {
        return Err(DecodeError::Truncated { needed: size_of::<u64>(), found: file.len() });
    };
    let Some(mut content) = covered.strip_prefix(MAGIC) else {
        return Err(DecodeError::Mismatch { field: "type of the file" });
    };
    if XxHash3_64::oneshot(covered) != u64::from_le_bytes(*checksum) {
        return Err(DecodeError::Mismatch { field: "checksum" });
    }
    match content.try_get_u8()? {
        VERSION => Ok(content),
        found => Err(DecodeError::UnknownKind { field: "version", found }),
    }
}

const MAGIC: &[u8] = b"CRDT";
const VERSION: u8 = 1;
