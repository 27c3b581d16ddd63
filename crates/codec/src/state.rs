//! Streams snapshots to and from a [`Spool`], keeping only a few blocks in memory.
//!
//! Streaming is a fast path that can accept a snapshot, but never rejects one. If there is any
//! doubt, the bytes are loaded into memory and passed to `check.rs` or `decode.rs`. Their detailed
//! checks, their error messages and the user's migration all need a slice.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::check::{ReadBack, Written, added_somes, headers_or_error, needs_prefix};
use crate::decode::decode_state;
use crate::encoder::{self, Encoded, Limits};
use crate::error::{Cause, DecodeError, EncodeError, Path};
use crate::form::Form;
use crate::headers::{Headers, Index, LIST_HEAD_BYTES, LISTS_MAX, PREFIX_BYTES, list_bytes};
use crate::limits::UNLIMITED;
use crate::outline::Outline;
use crate::reader::Reader;
use crate::shape::Shape;
use crate::somes;
use crate::spool::Spool;

/// Appends the state `value` to `out`, and checks that it round-trips. After an error, the caller
/// can try [`Form::next`] with another clone of the state.
///
/// `value` is dropped before the check decodes its copy, so the check does not raise peak memory.
#[doc(hidden)]
pub fn encode_state<T: Serialize + DeserializeOwned>(
    value: T,
    form: Form,
    mut out: Spool,
) -> Result<Spool, EncodeError> {
    let limits = Limits { max_levels: STATE_LEVELS_MAX, ..UNLIMITED };

    // The headers depend on the result of the check, so leave a gap for them.
    let start = out.bytes();
    let header_gap = out.push_gap();
    let mut outline = Outline::new();
    let encoded = encoder::write_spooled(&value, form, limits, &mut out, Some(&mut outline))?;
    drop(value);

    let find_added_somes = || match Reader::of(form).stream::<T>(out.reader(start), &[]) {
        Some(reading) => encoder::somes_of(&reading.value, form),
        // The check below reports an unreadable spool.
        None => added_somes::<T>(&out.read_at(start, usize::MAX).unwrap_or_default(), form),
    };
    let somes = &somes::list_of(&encoded.somes, &find_added_somes);

    let spooled = Spooled { spool: &out, start, somes };
    let read_back = match spooled.read_back::<T>(&encoded, form) {
        Some(needs_prefix) => Ok(ReadBack { needs_prefix, difference: None }),
        // Streaming could not confirm the round trip, so run the full check in memory.
        None => {
            let data = out.read_at(start, usize::MAX).map_err(Cause::from)?;
            Written { data: &data, encoded: &encoded, somes, form }.read_back::<T>()
        }
    };

    let headers = Headers { explicit: &encoded.explicit, somes, form: Some(form) };
    out.fill(header_gap, &headers_or_error(read_back, headers, || outline)?);
    Ok(out)
}

/// Like [`decode_state`], for the bytes of `spool` from `start` on.
#[doc(hidden)]
pub fn decode_spooled_state<T: Serialize + DeserializeOwned>(
    spool: Spool,
    start: usize,
    migrate: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, DecodeError> {
    let read = |offset: usize, max_bytes| {
        spool
            .read_at(start + offset, max_bytes)
            .map_err(|error| DecodeError::new(Path::default(), error.into()))
    };

    // Load only the headers. A list that claims more bytes than there are fails in `split`.
    let mut lists_bytes = 0;
    for _ in 0..LISTS_MAX {
        let bytes = list_bytes(&read(lists_bytes, LIST_HEAD_BYTES)?).unwrap_or(0);
        lists_bytes = lists_bytes.saturating_add(bytes).min(spool.bytes() - start);
    }
    let head = read(0, lists_bytes + PREFIX_BYTES)?;
    let (Headers { somes, form, .. }, rest) = Headers::split(&head)?;

    let data = Spooled { spool: &spool, start: start + head.len() - rest.len(), somes };
    if let Some(value) = data.read_unchanged(form) {
        return Ok(value);
    }

    // Fall back to decoding in memory.
    let bytes = read(0, usize::MAX)?;
    drop(spool);
    decode_state(&bytes, migrate)
}

/// MessagePack without headers, from `start` to the end of a spool.
#[derive(Clone, Copy)]
struct Spooled<'a> {
    spool: &'a Spool,
    start: usize,
    somes: &'a [Index],
}

impl Spooled<'_> {
    /// The streaming version of [`Written::read_back`]. Returns whether the data needs a prefix, or
    /// `None` if the round trip could not be confirmed.
    fn read_back<T: Serialize + DeserializeOwned>(
        self,
        encoded: &Encoded,
        form: Form,
    ) -> Option<bool> {
        let reading = Reader::of(form).stream::<T>(self.spool.reader(self.start), self.somes)?;
        if encoder::hash(&reading.value, UNLIMITED, None).ok()? != encoded.fingerprint {
            return None;
        }

        let has_ignored_field = reading.has_unknown_field || reading.has_empty_field;
        Some(needs_prefix(form, reading.has_buffer || has_ignored_field))
    }

    /// Decodes the value. Returns `None` if data may have been lost, or a migration may be needed.
    fn read_unchanged<T: Serialize + DeserializeOwned>(self, prefix: Option<Form>) -> Option<T> {
        let form = prefix.unwrap_or_default();
        let reading = Reader::of(form).stream::<T>(self.spool.reader(self.start), self.somes)?;
        // In these cases, `decode_state` has to offer the data to the user's migration.
        if reading.has_empty_field || (reading.has_unknown_field && prefix.is_none()) {
            return None;
        }
        // Serde skipped nothing, and buffered nothing that it could have skipped unobserved.
        if !reading.has_buffer && !reading.has_unknown_field {
            return Some(reading.value);
        }

        // Serde may have dropped data. Encode the value again, and compare the two encodings.
        let stored = self.shape()?;
        let has_same_shape = |form| {
            let mut reencoded = self.spool.sibling();
            let written =
                encoder::write_spooled(&reading.value, form, UNLIMITED, &mut reencoded, None);
            written.is_ok()
                && Spooled { spool: &reencoded, start: 0, somes: &[] }.shape() == Some(stored)
        };

        // Data without a prefix is either `Compact` or `Arrays`.
        let is_lossless =
            has_same_shape(form) || (prefix.is_none() && has_same_shape(Form::Arrays));
        is_lossless.then_some(reading.value)
    }

    /// Returns an order-independent hash of the data, or `None` if it is unreadable.
    fn shape(self) -> Option<Shape> {
        Some(Reader::default().stream(self.spool.reader(self.start), &[])?.value)
    }
}

/// The greatest nesting depth of a snapshot.
const STATE_LEVELS_MAX: usize = 16_384;
