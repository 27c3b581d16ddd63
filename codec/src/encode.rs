//! Writes commands and answers, if they read back.

use std::cell::Cell;

use bytes::{Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::check::{ReadBack, Written, added_somes, choose_somes, needs_prefix_or_error};
use crate::encoder::{self, Limits};
use crate::error::{Cause, EncodeError};
use crate::form::{Form, Prefixes};
use crate::limits::UNLIMITED;
use crate::outline::Outline;
use crate::output;
use crate::remote::with_stack_for;

/// Encodes a command in the first form from which it reads back.
///
/// Runs on the thread of the writer, and fits into a stack of 2 MiB.
#[doc(hidden)]
pub fn encode_command<T: Serialize + DeserializeOwned>(
    value: &T,
    prefixes: Prefixes,
) -> Result<Bytes, EncodeError> {
    with_buffer(|buffer| {
        let mut form = Form::default();
        loop {
            buffer.clear();
            let Err(error) = write_command(value, form, prefixes, buffer) else {
                return Ok(Bytes::copy_from_slice(buffer));
            };
            let is_too_deep = matches!(error.cause(), Cause::TooDeep { .. } | Cause::OutOfStack);
            match form.next(prefixes) {
                Some(next) if !is_too_deep => form = next,
                _ => return Err(error),
            }
        }
    })
}

fn write_command<T: Serialize + DeserializeOwned>(
    value: &T,
    form: Form,
    prefixes: Prefixes,
    out: &mut BytesMut,
) -> Result<(), EncodeError> {
    let encoded = encoder::write(value, form, COMMAND, out, None)?;
    let added = || with_stack_for(out, || Ok(added_somes::<T>(out, form))).unwrap_or_default();
    let (read_back, list) = choose_somes(&encoded, prefixes, added, |somes| {
        Written { data: out, encoded: &encoded, somes, form, prefixes }
            .read_back_on_small_stack::<T>()
    });
    let needs_prefix = needs_prefix_or_error(read_back, || Outline::of(value, COMMAND))?;
    if needs_prefix {
        output::insert(out, 0, &form.prefix());
    }
    if !list.is_empty() {
        output::insert(out, 0, &list);
    }
    Ok(())
}

/// Encodes an answer for the table of requests. Returns `None` if it reads back from no form.
///
/// Snapshots carry the table to nodes of older releases, which take an answer with a prefix for a
/// lost one. So an answer has a prefix only if it would change without one.
#[doc(hidden)]
pub fn encode_answer<T: Serialize + DeserializeOwned>(value: &T) -> Option<Bytes> {
    let mut has_somes = false;
    let plain = with_buffer(|buffer| {
        let form = Form::default();
        let encoded = encoder::write(value, form, UNLIMITED, buffer, None).ok()?;
        has_somes = !encoded.somes.is_empty();

        let prefixes = Prefixes::Forbidden;
        let written = Written { data: buffer, encoded: &encoded, somes: &[], form, prefixes };
        let reads_back = matches!(written.read_back::<T>(), Ok(ReadBack { difference: None, .. }));
        reads_back.then(|| Bytes::copy_from_slice(buffer))
    });
    if plain.is_some() && !has_somes {
        return plain;
    }
    encode_command(value, Prefixes::WithSomes).ok().or(plain)
}

/// Lends an empty buffer, because the length of a value is unknown before it is encoded.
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

/// A worker of tokio has 2 MiB of stack, of which the caller needs a part.
const COMMAND: Limits = Limits { max_levels: 1024, max_stack_bytes: 1280 << 10 };

/// Longer buffers are freed.
const BUFFER_BYTES_MAX: usize = 64 << 10;
