//! Encodes the commands and answers of a state machine in memory.
//!
//! A value can be mapped to MessagePack in several ways, called forms. This module tries them in
//! order until one passes the round-trip check of `check.rs`. Snapshots use `state.rs` instead.

use std::cell::Cell;

use bytes::{Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::check::{Written, added_somes, headers_or_error};
use crate::encoder::{self, Limits};
use crate::error::EncodeError;
use crate::form::Form;
use crate::headers::Headers;
use crate::limits::UNLIMITED;
use crate::outline::Outline;
use crate::remote::with_stack_for;
use crate::somes;

/// Encodes a command. Runs on the caller's thread, and needs at most 2 MiB of stack.
pub(crate) fn encode_command<T: Serialize + DeserializeOwned>(
    value: &T,
) -> Result<Bytes, EncodeError> {
    encode_in_any_form(value, COMMAND)
}

/// Encodes an answer for the deduplication table. Returns `None` if no form round-trips.
///
/// The command is applied already, so the depth of its answer has no limit.
#[doc(hidden)]
pub fn encode_answer<T: Serialize + DeserializeOwned>(value: &T) -> Option<Bytes> {
    encode_in_any_form(value, UNLIMITED).ok()
}

/// Encodes `value` in the first form that round-trips.
fn encode_in_any_form<T: Serialize + DeserializeOwned>(
    value: &T,
    limits: Limits,
) -> Result<Bytes, EncodeError> {
    with_buffer(|buffer| {
        let mut form = Form::default();
        loop {
            buffer.clear();
            let error = match write_checked(value, form, limits, buffer) {
                Ok(headers) => return Ok([&headers[..], buffer].concat().into()),
                Err(error) => error,
            };

            // A value that is too deep fails in every form, so give up at once.
            match form.next() {
                Some(next) if !error.is_too_deep() => form = next,
                _ => return Err(error),
            }
        }
    })
}

/// Writes `value` to `out` in one form, checks it, and returns the headers that it needs.
fn write_checked<T: Serialize + DeserializeOwned>(
    value: &T,
    form: Form,
    limits: Limits,
    out: &mut BytesMut,
) -> Result<Vec<u8>, EncodeError> {
    let encoded = encoder::write(value, form, limits, out, None)?;
    let added = || with_stack_for(out, || Ok(added_somes::<T>(out, form))).unwrap_or_default();
    let somes = &somes::list_of(&encoded.somes, &added);

    let written = Written { data: out, encoded: &encoded, somes, form };
    let headers = Headers { explicit: &encoded.explicit, somes, form: Some(form) };
    headers_or_error(written.read_back_on_small_stack::<T>(), headers, || {
        Outline::of(value, limits)
    })
}

/// Calls `work` with an empty thread-local buffer. The encoded length is not known in advance, so
/// reusing the buffer avoids growing a new one for every value.
fn with_buffer<R>(work: impl FnOnce(&mut BytesMut) -> R) -> R {
    thread_local! {
        static BUFFER: Cell<BytesMut> = Cell::default();
    }
    let mut buffer = BUFFER.take();
    buffer.clear();
    let result = work(&mut buffer);
    if buffer.capacity() <= BUFFER_BYTES_MAX {
        BUFFER.set(buffer);
    }
    result
}

/// The depth limits for commands. A tokio worker has 2 MiB of stack, and the caller needs some.
pub(crate) const COMMAND: Limits = Limits { max_levels: 1024, max_stack_bytes: 1280 << 10 };

/// The largest buffer that a thread keeps for reuse.
const BUFFER_BYTES_MAX: usize = 64 << 10;
