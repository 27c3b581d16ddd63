//! Decodes values from other processes without overflowing a small stack, such as a tokio worker's.

use serde::de::DeserializeOwned;

use crate::check::INLINE_LEVELS_MAX;
use crate::error::{Cause, DecodeError, Path};
use crate::headers::Headers;
use crate::parts;
use crate::reader::Reader;
use crate::stack::on_large_stack;

/// Runs `read`, which decodes `bytes`, on a stack that is large enough.
///
/// A shallow value is decoded in place, and a deep one on a separate thread. A value that is deeper
/// than any valid command is rejected.
#[doc(hidden)]
pub fn with_stack_for<T: Send>(
    bytes: &[u8],
    read: impl FnOnce() -> Result<T, DecodeError> + Send,
) -> Result<T, DecodeError> {
    let (_, data) = Headers::split(bytes)?;
    let depth = parts::depth(data, DEPTH_MAX + 1);
    if depth <= INLINE_LEVELS_MAX {
        return read();
    }

    let failure = |cause| DecodeError::new(Path::default(), cause);
    if depth > DEPTH_MAX {
        return Err(failure(Cause::TooDeep { max_levels: DEPTH_MAX / 2 }));
    }
    on_large_stack(read).map_err(failure)?
}

/// Decodes a node's reply to a client. Fields that only a newer version knows are ignored.
#[doc(hidden)]
pub fn decode_reply<T: DeserializeOwned + Send>(bytes: &[u8]) -> Result<T, DecodeError> {
    with_stack_for(bytes, || {
        let (headers, data) = Headers::split(bytes)?;
        Ok(Reader::of(headers.form.unwrap_or_default()).read(data, headers.somes)?.value)
    })
}

/// The deepest nesting of MessagePack collections. A command has at most 1,024 levels, and an enum
/// variant takes up to two collections per level.
const DEPTH_MAX: usize = 2048;
