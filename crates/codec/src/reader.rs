//! Deserializes MessagePack, and reports which fields serde skipped.
//!
//! This module only observes, through the wrapper in `strict.rs`. Its callers decide whether a
//! skipped field is an error. A field is *empty* if it is nil, false, zero or of length 0.

use std::panic::{AssertUnwindSafe, catch_unwind};

use rmp_serde::Deserializer;
use rmp_serde::decode::Error::InvalidMarkerRead;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize as _, Serialize};

use crate::error::{Cause, DecodeError, Path, is_identifier};
use crate::form::Form;
use crate::headers::Index;
use crate::limits::UNLIMITED;
use crate::outline::Outline;
use crate::parts;
use crate::somes::Somes;
use crate::spool::SpoolReader;
use crate::strict::{BufferedBytes, Seen, Strict};

/// The settings for reading a value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reader {
    pub(crate) form: Form,
    pub(crate) buffered_bytes: BufferedBytes,
}

/// A decoded value, and what was observed while decoding it.
pub(crate) struct Reading<T> {
    pub(crate) value: T,
    /// The byte offset of the name of the first skipped field that is not empty.
    pub(crate) unknown_field: Option<usize>,
    /// The byte offset of the name of the first skipped field that is empty.
    pub(crate) empty_field: Option<usize>,
    /// Whether serde buffered part of the input, as it does for `flatten`, `tag` and `untagged`.
    /// Fields that are skipped inside that buffer cannot be observed.
    pub(crate) has_buffer: bool,
    /// Whether the buffered input contained a byte string.
    pub(crate) has_buffered_bytes: bool,
}

/// Like [`Reading`], for a value streamed from a temporary file, where offsets are not available.
pub(crate) struct Streamed<T> {
    pub(crate) value: T,
    pub(crate) has_unknown_field: bool,
    pub(crate) has_empty_field: bool,
    pub(crate) has_buffer: bool,
}

impl<T> Reading<T> {
    pub(crate) const fn may_lose_empty_field(&self) -> bool {
        self.empty_field.is_some() || self.has_buffer
    }

    /// Returns the offset of a field that serde skipped, whether empty or not.
    pub(crate) fn ignored_field(&self) -> Option<usize> {
        self.unknown_field.or(self.empty_field)
    }
}

impl Reader {
    pub(crate) fn of(form: Form) -> Self {
        Self { form, ..Self::default() }
    }

    /// Reads all of `data`, which has no headers, and restores the `Some` around each nil in
    /// `somes`.
    pub(crate) fn read<T: DeserializeOwned>(
        self,
        data: &[u8],
        somes: &[Index],
    ) -> Result<Reading<T>, DecodeError> {
        let mut deserializer = Deserializer::from_read_ref(data);
        deserializer.set_max_depth(usize::MAX);
        let seen = Seen {
            form: self.form,
            buffered_bytes: self.buffered_bytes,
            somes: Somes::new(somes),
            ..Seen::default()
        };

        let value = T::deserialize(Strict::new(&mut deserializer, &seen)).map_err(|error| {
            let names = seen.error_path.take().into_iter().rev().map(str::to_owned);
            DecodeError::from_reader(Path(names.collect()), &error)
        })?;

        // Check for trailing bytes: reading another value must fail at its first byte.
        let rest = IgnoredAny::deserialize(&mut deserializer);
        if !matches!(rest, Err(InvalidMarkerRead(_))) {
            return Err(DecodeError::new(Path::default(), Cause::TrailingBytes));
        }

        // The names are slices of `data`, so their addresses give their offsets.
        let position = |name: &str| name.as_ptr().addr().saturating_sub(data.as_ptr().addr());
        Ok(Reading {
            value,
            unknown_field: seen.unknown_field.get().map(position),
            empty_field: seen.empty_field.get().map(position),
            has_buffer: seen.has_buffer.get(),
            has_buffered_bytes: seen.has_buffered_bytes.get(),
        })
    }

    /// Streams a value from `data`, which has no headers. Returns `None` after any failure.
    ///
    /// A `Deserialize` that needs to borrow strings from its input cannot work on a stream, so the
    /// caller should then try again with a slice.
    pub(crate) fn stream<T: DeserializeOwned>(
        self,
        data: SpoolReader<'_>,
        somes: &[Index],
    ) -> Option<Streamed<T>> {
        let mut deserializer = Deserializer::new(data);
        deserializer.set_max_depth(usize::MAX);
        let seen = Seen { form: self.form, somes: Somes::new(somes), ..Seen::default() };

        // When it cannot borrow, such a type may also panic, or swallow the error and use a
        // default.
        let read = AssertUnwindSafe(|| T::deserialize(Strict::new(&mut deserializer, &seen)));
        let value = catch_unwind(read).ok()?.ok()?;
        if seen.has_refused_copy.get() {
            return None;
        }

        // The value must end with the data, and no I/O error may have been swallowed.
        let rest = IgnoredAny::deserialize(&mut deserializer);
        if !matches!(rest, Err(InvalidMarkerRead(_))) || deserializer.get_ref().has_failed {
            return None;
        }
        Some(Streamed {
            value,
            has_unknown_field: seen.unknown_field.get().is_some(),
            has_empty_field: seen.empty_field.get().is_some(),
            has_buffer: seen.has_buffer.get(),
        })
    }
}

/// Returns an error about the part at `position` of `data`, from which `value` was read.
///
/// Map keys are user data, and appear as `*` in the path. MessagePack does not distinguish them
/// from field names, so a key is only shown if `value` has a field of that name, or if the key is
/// the unknown field itself.
#[cold]
pub(crate) fn error_at<T: Serialize>(
    value: &T,
    data: &[u8],
    position: usize,
    cause: Cause,
) -> DecodeError {
    let outline = Outline::of(value, UNLIMITED);
    let keys = parts::keys_to(data, position);
    let names = keys.iter().enumerate().map(|(index, key)| {
        let is_unknown = cause == Cause::UnknownField && index + 1 == keys.len();
        let is_shown = outline.has_name(key) || (is_unknown && is_identifier(key));
        if is_shown { (*key).to_owned() } else { "*".to_owned() }
    });
    let path = Path(names.collect());
    DecodeError::new(path, cause)
}
