//! Checks that a value that was just written reads back.

use std::panic::resume_unwind;
use std::thread;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::encoder::{self, Encoded, Limits};
use super::error::{Cause, EncodeError, Path};
use super::form::{Form, Prefixes};
use super::loss::{self, Conversions};
use super::outline::Outline;
use super::reader::{Reader, error_at};
use super::{RELEASED_LEVELS, STACK_BYTES, UNLIMITED};

/// A value that was written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Written<'a> {
    /// The MessagePack, without a prefix.
    pub(super) data: &'a [u8],
    pub(super) encoded: Encoded,
    pub(super) form: Form,
    pub(super) prefixes: Prefixes,
}

/// What [`Written::read_back`] found.
#[derive(Debug)]
pub(super) struct ReadBack {
    pub(super) needs_prefix: bool,
    /// The outline of the value that was read, if its fingerprint is another one.
    pub(super) difference: Option<Outline>,
}

/// What a failed check needs to know about the original value.
#[derive(Debug)]
pub(super) struct Original {
    outline: Outline,
    /// Whether a second fingerprint equals the first one. If not, only reading is checked.
    is_stable: bool,
}

impl Written<'_> {
    /// Reads the data as every node will.
    pub(super) fn read_back<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<ReadBack, EncodeError> {
        let is_released = self.prefixes == Prefixes::Forbidden;
        if is_released && self.form.is_human_readable() {
            return Err(Cause::NeedsPrefix.into());
        }
        let reader = Reader { is_shallow: is_released, ..Reader::of(self.form) };
        let reading = reader.read::<T>(self.data)?;
        let value = &reading.value;
        if is_released && let Some(position) = reading.ignored_field() {
            return Err(error_at(value, self.data, position, Cause::UnknownField).into());
        }
        let is_equal = encoder::hash(value, UNLIMITED, None)? == self.encoded.fingerprint;
        let may_lose = reading.has_buffer || reading.ignored_field().is_some();
        let is_deep = self.encoded.levels >= RELEASED_LEVELS;
        let needs_prefix = !is_released && (may_lose || is_deep || self.form.is_human_readable());
        if is_equal {
            return Ok(ReadBack { needs_prefix, difference: None });
        }
        // The value may still pass as unstable, and readers must then accept it.
        if needs_prefix {
            loss::check(value, self.data, reader, Conversions::after(&reading))?;
        }
        let mut outline = Outline::new();
        encoder::hash(value, UNLIMITED, Some(&mut outline))?;
        Ok(ReadBack { needs_prefix, difference: Some(outline) })
    }

    /// Like `read_back`, for a caller with a small stack. Reading needs several times the stack of
    /// writing, and recursion in serde's buffer cannot be observed, so deep values get a thread.
    pub(super) fn read_back_on_small_stack<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<ReadBack, EncodeError> {
        if self.encoded.levels <= INLINE_LEVELS_MAX {
            return self.read_back::<T>();
        }
        thread::scope(|scope| {
            let builder = thread::Builder::new().name("quorate-check".to_owned());
            let thread = builder
                .stack_size(STACK_BYTES)
                .spawn_scoped(scope, || self.read_back::<T>())
                .map_err(|_| Cause::NoThread)?;
            thread.join().unwrap_or_else(|panic| resume_unwind(panic))
        })
    }
}

impl Original {
    pub(super) fn of<T: Serialize>(value: &T, encoded: Encoded, limits: Limits) -> Self {
        let mut outline = Outline::new();
        let second = encoder::hash(value, limits, Some(&mut outline));
        Self { outline, is_stable: !second.is_ok_and(|second| second != encoded.fingerprint) }
    }

    /// Returns whether the value needs a prefix, or the field that keeps it from being stored.
    pub(super) fn judge(&self, result: Result<ReadBack, EncodeError>) -> Result<bool, EncodeError> {
        match result {
            Ok(ReadBack { difference: Some(other), .. }) if self.is_stable => {
                Err(EncodeError::new(self.difference(&other), Cause::Changed))
            }
            Ok(ReadBack { needs_prefix, .. }) => Ok(needs_prefix),
            // The path of an error in serde's buffer ends where the buffer begins.
            Err(error) if matches!(error.cause(), Cause::Invalid(_)) => {
                Err(match self.outline.worst_hazard(error.path()) {
                    Some((path, hazard)) => error.blame(path, hazard),
                    None => error,
                })
            }
            Err(error) => Err(error),
        }
    }

    /// A field that only one of the two values has is seen only from that side.
    fn difference(&self, other: &Outline) -> Path {
        let ours = self.outline.difference(other);
        let theirs = other.difference(&self.outline);
        if theirs.0.len() > ours.0.len() { theirs } else { ours }
    }
}

/// In a debug build, reading a level of a large enum takes tens of kilobytes of stack.
const INLINE_LEVELS_MAX: usize = 24;
