//! Reads stored commands, states and answers, and decides when a migration runs.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encode::encode_command;
use crate::error::{Cause, DecodeError};
use crate::form::{Form, Prefixes};
use crate::loss::{self, Conversions};
use crate::reader::{Reader, Reading, error_at};
use crate::somes::{self, NilIndex};
use crate::strict::BufferedBytes;

/// Decodes a command, or lets `migrate` read its MessagePack.
#[doc(hidden)]
pub fn decode_command<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    migrate: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, DecodeError> {
    let stored = Stored::split(bytes)?;
    stored.or_migrate(stored.read(stored.reader()), migrate)
}

/// Fails if [`decode_command`] would fail, or if it would lose or change a part of the command that
/// is not empty. A migration may do both. Returns the [echo](Request::echo), if there is one.
#[doc(hidden)]
pub fn try_command<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    migrate: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<Option<Bytes>, DecodeError> {
    let stored = Stored::split(bytes)?;
    let reading = stored.read::<T>(stored.reader());
    let may_lose_field = reading.as_ref().is_ok_and(Reading::may_lose_empty_field);
    let mut is_migrated = false;
    let value = stored.or_migrate(reading, |data| {
        let migrated = migrate(data);
        is_migrated = migrated.is_some();
        migrated
    })?;
    if is_migrated {
        return Ok(None);
    }
    stored.check_unchanged(&value, stored.reader())?;
    Ok(if may_lose_field { stored.echo(&value) } else { None })
}

/// A value that a client has sent.
#[doc(hidden)]
#[derive(Debug)]
pub struct Request<T> {
    pub value: T,
    /// The value as this program writes it, if that lacks an empty field of the client. Only the
    /// client knows whether that field has its default, or a value such as `Some(0)`.
    pub echo: Option<Bytes>,
}

/// Decodes the query of a client.
#[doc(hidden)]
pub fn decode_request<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Result<Request<T>, DecodeError> {
    let stored = Stored::split(bytes)?;
    let reading = stored.read::<T>(stored.reader())?;
    let echo = if reading.may_lose_empty_field() { stored.echo(&reading.value) } else { None };
    Ok(Request { value: reading.value, echo })
}

/// Decodes an answer. Returns `None` unless the result encodes to the stored data again.
#[doc(hidden)]
#[must_use]
pub fn decode_answer<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let stored = Stored::split(bytes).ok()?;
    let value = stored.read(stored.reader()).ok()?.value;
    stored.check_unchanged(&value, stored.reader()).ok()?;
    Some(value)
}

/// Decodes a state, or lets `migrate` read its MessagePack.
///
/// The first release did not check its snapshots. It wrote a `Vec<u8>` in serde's buffer as a byte
/// string, which is refused there or taken for a text. Such states are also read with sequences.
#[doc(hidden)]
pub fn decode_state<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    migrate: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, DecodeError> {
    let stored = Stored::split(bytes)?;
    let plain = stored.reader();
    let result = stored.read::<T>(plain);
    if stored.form.is_some() {
        return stored.or_migrate(result, migrate);
    }
    match result {
        // The state was read, but has changed: a byte string may have been taken for a text.
        Ok(reading)
            if reading.has_buffered_bytes
                && stored.check_unchanged(&reading.value, plain).is_err() =>
        {
            // Only one copy of the state is in memory at a time.
            drop(reading);
            let is_unchanged = |value: &T, reader| stored.check_unchanged(value, reader).is_ok();
            let result = match stored.read_with_sequences(is_unchanged) {
                Some(reading) => Ok(reading),
                None => stored.read(plain),
            };
            stored.or_migrate(result, migrate)
        }
        Ok(reading) => stored.or_migrate(Ok(reading), migrate),
        // The state cannot be read as it is. A migration has priority over sequences.
        Err(error) => {
            let is_whole = |value: &T, reader| {
                loss::check(value, stored.data, reader, Conversions::Allowed).is_ok()
            };
            if let Some(migrated) = migrate(stored.data) {
                return Ok(migrated);
            }
            stored.read_with_sequences(is_whole).map(|reading| reading.value).ok_or(error)
        }
    }
}

/// Stored bytes.
#[derive(Clone, Copy)]
struct Stored<'a> {
    /// The form that the prefix names, if there is one.
    form: Option<Form>,
    somes: &'a [NilIndex],
    data: &'a [u8],
}

impl<'a> Stored<'a> {
    fn split(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let (somes, rest) = somes::split(bytes);
        let (form, data) = Form::split(rest)?;
        Ok(Self { form, somes, data })
    }

    fn reader(self) -> Reader {
        Reader::of(self.form.unwrap_or_default())
    }

    /// Reads the value, and fails at an unknown field that is not empty. Without a prefix, fields
    /// in serde's buffer are not checked, so that all releases read a committed command alike.
    fn read<T: Serialize + DeserializeOwned>(
        self,
        reader: Reader,
    ) -> Result<Reading<T>, DecodeError> {
        let reading = reader.read_with_somes::<T>(self.data, self.somes)?;
        if self.form.is_some() {
            if reading.has_buffer || reading.unknown_field.is_some() {
                loss::check(&reading.value, self.data, reader, Conversions::after(&reading))?;
            }
        } else if let Some(position) = reading.unknown_field {
            return Err(error_at(&reading.value, self.data, position, Cause::UnknownField));
        }
        Ok(reading)
    }

    /// Returns the value in `result`, or that of `migrate`. The migration is tried if the reading
    /// has failed, or has ignored an empty field.
    fn or_migrate<T>(
        self,
        result: Result<Reading<T>, DecodeError>,
        migrate: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<T, DecodeError> {
        match result {
            Ok(reading) if reading.empty_field.is_none() => Ok(reading.value),
            Ok(reading) => Ok(migrate(self.data).unwrap_or(reading.value)),
            Err(error) => migrate(self.data).ok_or(error),
        }
    }

    /// Fails unless `value` encodes to the stored data, apart from order, aliases and empty or new
    /// fields.
    fn check_unchanged<T: Serialize + DeserializeOwned>(
        self,
        value: &T,
        reader: Reader,
    ) -> Result<(), DecodeError> {
        let check = |reader| loss::check(value, self.data, reader, Conversions::Forbidden);
        match check(reader) {
            // Data without a prefix has one of two forms.
            Err(_) if self.form.is_none() => check(Reader { form: Form::Arrays, ..reader }),
            result => result,
        }
    }

    /// Returns the encoding of `value`, if it lacks an empty field of the stored data.
    fn echo<T: Serialize + DeserializeOwned>(self, value: &T) -> Option<Bytes> {
        let echo = encode_command(value, Prefixes::of_echo(self.somes)).ok()?;
        let again = Stored::split(&echo).ok()?.data;
        loss::lacks_empty_field(again, self.data).then_some(echo)
    }

    /// Returns the first reading with sequences for buffered bytes that `is_right` accepts.
    fn read_with_sequences<T: Serialize + DeserializeOwned>(
        self,
        is_right: impl Fn(&T, Reader) -> bool,
    ) -> Option<Reading<T>> {
        for buffered_bytes in [BufferedBytes::Sequences, BufferedBytes::SequencesExceptUuids] {
            let reader = Reader { buffered_bytes, ..Reader::default() };
            if let Ok(reading) = self.read::<T>(reader)
                && is_right(&reading.value, reader)
            {
                return Some(reading);
            }
        }
        None
    }
}
