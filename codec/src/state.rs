//! Writes a state to a spool and reads it from one, with a few blocks in memory.
//!
//! A streamed reading only ever accepts a state, and only one that has not changed. In all other
//! cases the bytes are loaded whole, and `check.rs` or `decode.rs` decides: their probes, their
//! error messages and the user's migration need a slice.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::check::{ReadBack, Written, added_somes, choose_somes, needs_prefix_or_error};
use crate::decode::decode_state;
use crate::encoder::{self, Encoded, Limits};
use crate::error::{Cause, DecodeError, EncodeError, Path};
use crate::form::{Form, PREFIX_BYTES, Prefixes};
use crate::limits::{RELEASED_LEVELS, UNLIMITED};
use crate::outline::Outline;
use crate::reader::Reader;
use crate::shape::Shape;
use crate::somes::{self, NilIndex};
use crate::spool::Spool;

/// Returns `out` with a state in `form` appended, if the state reads back. After an error, the
/// caller can try [`Form::next`] with another clone.
///
/// Frees `value` before it reads the copy, so that the check does not raise the peak of memory.
#[doc(hidden)]
pub fn encode_state<T: Serialize + DeserializeOwned>(
    value: T,
    form: Form,
    prefixes: Prefixes,
    mut out: Spool,
) -> Result<Spool, EncodeError> {
    let max_levels = match prefixes {
        Prefixes::Forbidden => RELEASED_LEVELS,
        Prefixes::Allowed | Prefixes::WithSomes => STATE_LEVELS_MAX,
    };
    let limits = Limits { max_levels, ..UNLIMITED };
    let start = out.bytes();
    let prefix = out.push_gap();
    let mut outline = Outline::new();
    let encoded = encoder::write_spooled(&value, form, limits, &mut out, Some(&mut outline))?;
    drop(value);

    let added = || match Reader::of(form).stream::<T>(out.reader(start), &[]) {
        Some(reading) => encoder::somes_of(&reading.value, form),
        // The check below reports an unreadable spool.
        None => added_somes::<T>(&out.read_at(start, usize::MAX).unwrap_or_default(), form),
    };
    let (read_back, mut head) = choose_somes(&encoded, prefixes, added, |somes| {
        let spooled = Spooled { spool: &out, start, somes };
        if let Some(needs_prefix) = spooled.read_back::<T>(&encoded, form, prefixes) {
            return Ok(ReadBack { needs_prefix, difference: None });
        }
        let data = out.read_at(start, usize::MAX).map_err(Cause::from)?;
        Written { data: &data, encoded: &encoded, somes, form, prefixes }.read_back::<T>()
    });
    if needs_prefix_or_error(read_back, || outline)? {
        head.extend(form.prefix());
    }
    out.fill(prefix, &head);
    Ok(out)
}

/// Like [`decode_state`], for the bytes of `spool` from `start` on.
#[doc(hidden)]
pub fn decode_spooled_state<T: Serialize + DeserializeOwned>(
    spool: Spool,
    start: usize,
    migrate: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, DecodeError> {
    let read = |max_bytes| {
        spool.read_at(start, max_bytes).map_err(|it| DecodeError::new(Path::default(), it.into()))
    };
    let list_bytes = somes::claimed_bytes(&read(somes::HEAD_BYTES)?).unwrap_or(0);
    let head = read(list_bytes.saturating_add(PREFIX_BYTES))?;
    let (somes, rest) = somes::split(&head);
    let (prefix, rest) = Form::split(rest)?;

    let data = Spooled { spool: &spool, start: start + head.len() - rest.len(), somes };
    if let Some(value) = data.read_unchanged(prefix) {
        return Ok(value);
    }
    let bytes = read(usize::MAX)?;
    drop(spool);
    decode_state(&bytes, migrate)
}

/// MessagePack without a prefix, from `start` to the end of a spool.
#[derive(Clone, Copy)]
struct Spooled<'a> {
    spool: &'a Spool,
    start: usize,
    somes: &'a [NilIndex],
}

impl Spooled<'_> {
    /// Returns whether the data needs a prefix, or `None` unless it certainly reads back.
    fn read_back<T: Serialize + DeserializeOwned>(
        self,
        encoded: &Encoded,
        form: Form,
        prefixes: Prefixes,
    ) -> Option<bool> {
        let is_for_first_release = prefixes == Prefixes::Forbidden;
        let reader = Reader { is_shallow: is_for_first_release, ..Reader::of(form) };
        let reading = reader.stream::<T>(self.spool.reader(self.start), self.somes)?;
        let has_ignored_field = reading.has_unknown_field || reading.has_empty_field;
        if is_for_first_release && (has_ignored_field || form.is_human_readable()) {
            return None;
        }
        if encoder::hash(&reading.value, UNLIMITED, None).ok()? != encoded.fingerprint {
            return None;
        }
        let may_lose = reading.has_buffer || has_ignored_field;
        let is_deep = encoded.levels >= RELEASED_LEVELS;
        Some(!is_for_first_release && (may_lose || is_deep || form.is_human_readable()))
    }

    /// Returns the value, if it certainly has all parts of the data and needs no migration.
    fn read_unchanged<T: Serialize + DeserializeOwned>(self, prefix: Option<Form>) -> Option<T> {
        let form = prefix.unwrap_or_default();
        let reading = Reader::of(form).stream::<T>(self.spool.reader(self.start), self.somes)?;
        if reading.has_empty_field || (reading.has_unknown_field && prefix.is_none()) {
            return None;
        }
        if !reading.has_buffer && !reading.has_unknown_field {
            return Some(reading.value);
        }
        // Serde may have dropped a part, which a new encoding would lack.
        let stored = self.shape()?;
        let has_same_shape = |form| {
            let mut again = self.spool.sibling();
            let written = encoder::write_spooled(&reading.value, form, UNLIMITED, &mut again, None);
            written.is_ok()
                && Spooled { spool: &again, start: 0, somes: &[] }.shape() == Some(stored)
        };
        // Data without a prefix has one of two forms.
        let is_whole = has_same_shape(form) || (prefix.is_none() && has_same_shape(Form::Arrays));
        is_whole.then_some(reading.value)
    }

    fn shape(self) -> Option<Shape> {
        Some(Reader::default().stream(self.spool.reader(self.start), &[])?.value)
    }
}

const STATE_LEVELS_MAX: usize = 16_384;
