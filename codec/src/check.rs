//! Checks that a value that was just written reads back.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoder::{self, Encoded};
use crate::error::{Cause, EncodeError, Path};
use crate::form::{Form, Prefixes};
use crate::limits::{RELEASED_LEVELS, UNLIMITED};
use crate::loss::{self, Conversions};
use crate::outline::Outline;
use crate::reader::{Reader, error_at};
use crate::somes::{NilIndex, SomeNil, encode_list, list_of};
use crate::stack::on_large_stack;

/// A value that was written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written<'a> {
    /// The MessagePack, without a prefix.
    pub(crate) data: &'a [u8],
    pub(crate) encoded: &'a Encoded,
    /// The list that will be stored with the data.
    pub(crate) somes: &'a [NilIndex],
    pub(crate) form: Form,
    pub(crate) prefixes: Prefixes,
}

/// The result of [`Written::read_back`].
#[derive(Debug)]
pub(crate) struct ReadBack {
    pub(crate) needs_prefix: bool,
    /// The outline of the value that was read, if its fingerprint is another one.
    pub(crate) difference: Option<Outline>,
}

impl Written<'_> {
    /// Reads the data as every node will.
    pub(crate) fn read_back<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<ReadBack, EncodeError> {
        let is_for_first_release = self.prefixes == Prefixes::Forbidden;
        if is_for_first_release && self.form.is_human_readable() {
            return Err(Cause::NeedsPrefix.into());
        }
        let reader = Reader { is_shallow: is_for_first_release, ..Reader::of(self.form) };
        let reading = reader.read_with_somes::<T>(self.data, self.somes)?;
        let value = &reading.value;
        if is_for_first_release && let Some(position) = reading.ignored_field() {
            return Err(error_at(value, self.data, position, Cause::UnknownField).into());
        }
        let fingerprint = encoder::hash(value, UNLIMITED, None)?;
        let may_lose = reading.has_buffer || reading.ignored_field().is_some();
        let is_deep = self.encoded.levels >= RELEASED_LEVELS;
        let needs_prefix =
            !is_for_first_release && (may_lose || is_deep || self.form.is_human_readable());
        if fingerprint == self.encoded.fingerprint {
            return Ok(ReadBack { needs_prefix, difference: None });
        }
        // The fingerprints differ. An unstable value is stored all the same, so it must pass the
        // check that readers make on data with a prefix.
        if needs_prefix {
            loss::check(value, self.data, reader, Conversions::after(&reading))?;
        }
        let mut outline = Outline::new();
        // A value that serializes differently each time cannot be compared.
        let is_stable = encoder::hash(value, UNLIMITED, Some(&mut outline))? == fingerprint;
        Ok(ReadBack { needs_prefix, difference: is_stable.then_some(outline) })
    }

    /// Like `read_back`, for a caller with a small stack. Reading needs several times the stack of
    /// writing, and recursion in serde's buffer cannot be observed, so deep values get a thread.
    pub(crate) fn read_back_on_small_stack<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<ReadBack, EncodeError> {
        if self.encoded.levels <= INLINE_LEVELS_MAX {
            return self.read_back::<T>();
        }
        on_large_stack(|| self.read_back::<T>())?
    }
}

/// Returns the result of `read_back`, and the stored form of the list with which it has run. That
/// list is empty unless it is allowed, and the value reads back with it.
///
/// `added_somes` returns the somes that the value has if it is read without a list.
pub(crate) fn choose_somes(
    encoded: &Encoded,
    prefixes: Prefixes,
    added_somes: impl FnOnce() -> Vec<SomeNil>,
    read_back: impl Fn(&[NilIndex]) -> Result<ReadBack, EncodeError>,
) -> (Result<ReadBack, EncodeError>, Vec<u8>) {
    if prefixes == Prefixes::WithSomes && !encoded.somes.is_empty() {
        let list = list_of(&encoded.somes, &added_somes());
        if let result @ Ok(ReadBack { difference: None, .. }) = read_back(&list) {
            return (result, encode_list(&list));
        }
    }
    (read_back(&[]), Vec::new())
}

/// Returns the somes of the value in `data`, which is read without a list.
pub(crate) fn added_somes<T: Serialize + DeserializeOwned>(
    data: &[u8],
    form: Form,
) -> Vec<SomeNil> {
    let reading = Reader::of(form).read::<T>(data);
    reading.map(|reading| encoder::somes_of(&reading.value, form)).unwrap_or_default()
}

/// Returns whether a value needs a prefix, or the field that keeps it from being stored. Calls
/// `outline` for the outline of the original only after a failure.
pub(crate) fn needs_prefix_or_error(
    result: Result<ReadBack, EncodeError>,
    outline: impl FnOnce() -> Outline,
) -> Result<bool, EncodeError> {
    match result {
        Ok(ReadBack { needs_prefix, difference: None }) => Ok(needs_prefix),
        Ok(ReadBack { difference: Some(read), .. }) => {
            Err(EncodeError::new(difference(&outline(), &read), Cause::Changed))
        }
        // The path of an error in serde's buffer ends where the buffer begins.
        Err(error) if matches!(error.cause(), Cause::Invalid(_)) => {
            Err(match outline().worst_hazard(error.path()) {
                Some((path, hazard)) => error.blame(path, hazard),
                None => error,
            })
        }
        Err(error) => Err(error),
    }
}

/// Returns the innermost field that differs. Each outline finds only its own fields, so both look.
fn difference(written: &Outline, read: &Outline) -> Path {
    let ours = written.difference(read);
    let theirs = read.difference(written);
    if theirs.0.len() > ours.0.len() { theirs } else { ours }
}

/// In a debug build, reading a level of a large enum takes tens of kilobytes of stack.
pub(crate) const INLINE_LEVELS_MAX: usize = 24;
