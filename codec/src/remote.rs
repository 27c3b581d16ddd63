//! Reads values that another process has sent, on a thread whose stack is small.

use serde::de::DeserializeOwned;

use crate::check::INLINE_LEVELS_MAX;
use crate::error::{Cause, DecodeError, Path};
use crate::form::Form;
use crate::reader::Reader;
use crate::stack::on_large_stack;
use crate::{parts, somes};

/// Runs `read`, which decodes `bytes`. A deep value gets a thread with a large stack, and one that
/// is deeper than any command is refused.
#[doc(hidden)]
pub fn with_stack_for<T: Send>(
    bytes: &[u8],
    read: impl FnOnce() -> Result<T, DecodeError> + Send,
) -> Result<T, DecodeError> {
    let (_, data) = Form::split(somes::split(bytes).1)?;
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

/// Decodes the answer of a node. Fields that only a newer program knows are ignored.
#[doc(hidden)]
pub fn decode_reply<T: DeserializeOwned + Send>(bytes: &[u8]) -> Result<T, DecodeError> {
    with_stack_for(bytes, || {
        let (somes, rest) = somes::split(bytes);
        let (form, data) = Form::split(rest)?;
        Ok(Reader::of(form.unwrap_or_default()).read_with_somes(data, somes)?.value)
    })
}

/// The nested collections of MessagePack. A command has 1,024 levels, and a variant needs two.
const DEPTH_MAX: usize = 2048;
