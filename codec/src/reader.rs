//! Reads MessagePack once, and reports what serde did with it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use rmp_serde::Deserializer;
use rmp_serde::decode::Error::InvalidMarkerRead;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize as _, Serialize};

use crate::error::{Cause, DecodeError, Path, is_identifier};
use crate::form::Form;
use crate::limits::UNLIMITED;
use crate::outline::Outline;
use crate::parts;
use crate::somes::{NilIndex, Somes};
use crate::spool::SpoolReader;
use crate::strict::{BufferedBytes, Seen, Strict};

/// The settings for reading a value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reader {
    pub(crate) form: Form,
    pub(crate) buffered_bytes: BufferedBytes,
    /// Whether to fail at 1,024 nested collections, as the first release does.
    pub(crate) is_shallow: bool,
}

/// A value that was read.
pub(crate) struct Reading<T> {
    pub(crate) value: T,
    /// The position of the name of the first ignored field that is not empty.
    pub(crate) unknown_field: Option<usize>,
    /// The position of the name of the first ignored field that is empty.
    pub(crate) empty_field: Option<usize>,
    /// Whether a part went through serde's buffer, where ignored fields are not noticed.
    pub(crate) has_buffer: bool,
    pub(crate) has_buffered_bytes: bool,
}

/// Like [`Reading`], from a spool. The positions of ignored fields are unknown.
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
}

impl Reader {
    pub(crate) fn of(form: Form) -> Self {
        Self { form, ..Self::default() }
    }

    /// Reads all of `data`, which has no prefix.
    pub(crate) fn read<T: DeserializeOwned>(self, data: &[u8]) -> Result<Reading<T>, DecodeError> {
        self.read_once(data, &[])
    }

    /// Like `read`, with the list of `somes.rs`. A type that has lost an `Option` since does not
    /// fit the list, and is read without it.
    pub(crate) fn read_with_somes<T: DeserializeOwned>(
        self,
        data: &[u8],
        somes: &[NilIndex],
    ) -> Result<Reading<T>, DecodeError> {
        match self.read_once(data, somes) {
            Err(_) if !somes.is_empty() => self.read(data),
            result => result,
        }
    }

    fn read_once<T: DeserializeOwned>(
        self,
        data: &[u8],
        somes: &[NilIndex],
    ) -> Result<Reading<T>, DecodeError> {
        let mut deserializer = Deserializer::from_read_ref(data);
        if !self.is_shallow {
            deserializer.set_max_depth(usize::MAX);
        }
        let seen = Seen {
            is_human_readable: self.form.is_human_readable(),
            buffered_bytes: self.buffered_bytes,
            somes: Somes::new(somes),
            ..Seen::default()
        };
        let value = T::deserialize(Strict::new(&mut deserializer, &seen)).map_err(|error| {
            let names = seen.error_path.take().into_iter().rev().map(str::to_owned);
            DecodeError::from_reader(Path(names.collect()), &error)
        })?;
        // At the end of the data, there is no marker of a further value.
        let rest = IgnoredAny::deserialize(&mut deserializer);
        if !matches!(rest, Err(InvalidMarkerRead(_))) {
            return Err(DecodeError::new(Path::default(), Cause::TrailingBytes));
        }
        // Names are borrowed from `data`.
        let position = |name: &str| name.as_ptr().addr().saturating_sub(data.as_ptr().addr());
        Ok(Reading {
            value,
            unknown_field: seen.unknown_field.get().map(position),
            empty_field: seen.empty_field.get().map(position),
            has_buffer: seen.has_buffer.get(),
            has_buffered_bytes: seen.has_buffered_bytes.get(),
        })
    }

    /// Reads all of `data`, which has no prefix. Returns `None` after any failure. A type that
    /// borrows texts while it is read fails here, and may still be readable from a slice.
    pub(crate) fn stream<T: DeserializeOwned>(
        self,
        data: SpoolReader<'_>,
        somes: &[NilIndex],
    ) -> Option<Streamed<T>> {
        let mut deserializer = Deserializer::new(data);
        if !self.is_shallow {
            deserializer.set_max_depth(usize::MAX);
        }
        let seen = Seen {
            is_human_readable: self.form.is_human_readable(),
            somes: Somes::new(somes),
            ..Seen::default()
        };
        // A type that cannot borrow may also panic, or continue with a default.
        let read = AssertUnwindSafe(|| T::deserialize(Strict::new(&mut deserializer, &seen)));
        let value = catch_unwind(read).ok()?.ok()?;
        if seen.has_refused_copy.get() {
            return None;
        }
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

impl<T> Reading<T> {
    /// Returns the position of a field that serde has ignored, empty or not.
    pub(crate) fn ignored_field(&self) -> Option<usize> {
        self.unknown_field.or(self.empty_field)
    }
}

/// Returns an error about the part at `position` of `data`, from which `value` was read.
///
/// Keys of maps are data of the user, and appear as `*` in the path. MessagePack does not tell them
/// from the names of fields, so a key is only shown if `value` has such a field, or if it is the
/// unknown field itself.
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
