//! Verifies that a freshly encoded value round-trips, before it is stored.
//!
//! The check decodes the bytes again, and compares the fingerprint (a structural hash) of the
//! result with that of the original. It also decides whether the stored value needs the prefix that
//! names its form, and which nils its `Some` list must have.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoder::{self, Encoded};
use crate::error::{Cause, EncodeError, Path};
use crate::form::Form;
use crate::headers::{Headers, Index};
use crate::limits::UNLIMITED;
use crate::loss::{self, Conversions};
use crate::outline::Outline;
use crate::reader::Reader;
use crate::somes::SomeNil;
use crate::stack::on_large_stack;

/// The output of the encoder, and the settings that produced it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written<'a> {
    /// The MessagePack, without headers.
    pub(crate) data: &'a [u8],
    pub(crate) encoded: &'a Encoded,
    /// The nils that are wrapped in `Some`. This list will be stored in front of the data.
    pub(crate) somes: &'a [Index],
    pub(crate) form: Form,
}

/// The result of [`Written::read_back`].
#[derive(Debug)]
pub(crate) struct ReadBack {
    pub(crate) needs_prefix: bool,
    /// `None` if the value round-trips. Otherwise the outline of the decoded value, which is used
    /// to name the field that changed.
    pub(crate) difference: Option<Outline>,
}

impl Written<'_> {
    /// Decodes the data as a reader would, and compares the result with the original value.
    pub(crate) fn read_back<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<ReadBack, EncodeError> {
        let reader = Reader::of(self.form);
        let reading = reader.read::<T>(self.data, self.somes)?;
        let value = &reading.value;

        let fingerprint = encoder::hash(value, UNLIMITED, None)?;
        let may_lose_fields = reading.has_buffer || reading.ignored_field().is_some();
        let needs_prefix = needs_prefix(self.form, may_lose_fields);
        if fingerprint == self.encoded.fingerprint {
            return Ok(ReadBack { needs_prefix, difference: None });
        }

        // The fingerprints differ. The value is still accepted below if its serialization is
        // nondeterministic, so it must pass the loss check that readers run on prefixed data.
        if needs_prefix {
            loss::check(value, self.data, reader, Conversions::after(&reading))?;
        }

        let mut outline = Outline::new();
        // A value that serializes differently each time cannot be compared.
        let is_stable = encoder::hash(value, UNLIMITED, Some(&mut outline))? == fingerprint;
        Ok(ReadBack { needs_prefix, difference: is_stable.then_some(outline) })
    }

    /// Like `read_back`, but safe to call on a small stack.
    ///
    /// Decoding needs several times as much stack as encoding, and we cannot measure the recursion
    /// inside serde's own code. Deep values are therefore decoded on a separate thread.
    pub(crate) fn read_back_on_small_stack<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<ReadBack, EncodeError> {
        if self.encoded.levels <= INLINE_LEVELS_MAX {
            return self.read_back::<T>();
        }
        on_large_stack(|| self.read_back::<T>())?
    }
}

/// The prefix tells readers which form to expect, and makes them search for lost fields.
pub(crate) fn needs_prefix(form: Form, may_lose_fields: bool) -> bool {
    form.is_human_readable() || may_lose_fields
}

/// Returns the `Some`s around nils that `T` restores by itself when it is decoded without a list.
pub(crate) fn added_somes<T: Serialize + DeserializeOwned>(
    data: &[u8],
    form: Form,
) -> Vec<SomeNil> {
    let reading = Reader::of(form).read::<T>(data, &[]);
    reading.map(|reading| encoder::somes_of(&reading.value, form)).unwrap_or_default()
}

/// Returns the encoded headers of the value if the round-trip check passed. Otherwise returns an
/// error that names the offending field.
///
/// `outline` computes the outline of the original value, and is only called after a failure.
pub(crate) fn headers_or_error(
    result: Result<ReadBack, EncodeError>,
    headers: Headers<'_>,
    outline: impl FnOnce() -> Outline,
) -> Result<Vec<u8>, EncodeError> {
    match result {
        Ok(ReadBack { needs_prefix, difference: None }) => {
            Ok(Headers { form: headers.form.filter(|_| needs_prefix), ..headers }.encode())
        }
        Ok(ReadBack { difference: Some(read), .. }) => {
            Err(EncodeError::new(difference(&outline(), &read), Cause::Changed))
        }
        // Below `flatten`, `tag` or `untagged`, serde decodes from an internal buffer, and the
        // error path stops there. Extend the path to the field that most likely caused the error.
        Err(error) if matches!(error.cause(), Cause::Invalid(_)) => {
            Err(match outline().worst_hazard(error.path()) {
                Some((path, hazard)) => error.blame(path, hazard),
                None => error,
            })
        }
        Err(error) => Err(error),
    }
}

/// Returns the path of the innermost field that differs. The search runs in both directions,
/// because the field may exist in only one of the outlines.
fn difference(written: &Outline, read: &Outline) -> Path {
    let in_written = written.difference(read);
    let in_read = read.difference(written);
    if in_read.0.len() > in_written.0.len() { in_read } else { in_written }
}

/// The deepest value that is decoded on the caller's stack. In a debug build, each level of a large
/// enum takes tens of kilobytes.
pub(crate) const INLINE_LEVELS_MAX: usize = 24;
