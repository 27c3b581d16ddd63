//! Decodes the commands, states and answers of a state machine without silently losing data.
//!
//! Another version of the application may have written the bytes. If they do not fit the current
//! type, the user's `migrate` function gets a chance to convert them. An unknown field is tolerated
//! only if it is *empty*: nil, false, zero, or a string or collection of length 0, and no `Some`.
//!
//! *Serde's buffer* is the untyped copy from which serde decodes `flatten`, `tag` and `untagged`
//! types. Fields that are skipped there go unnoticed, so `loss.rs` searches for them afterwards.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encode::encode_command;
use crate::error::{Cause, DecodeError};
use crate::explicit;
use crate::form::Form;
use crate::headers::Headers;
use crate::loss::{self, Conversions};
use crate::reader::{Reader, Reading, error_at};
use crate::strict::BufferedBytes;

/// Decodes a command. If the data does not fit `T`, passes the raw MessagePack to `migrate`.
#[doc(hidden)]
pub fn decode_command<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    migrate: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, DecodeError> {
    let stored = Stored::split(bytes)?;
    stored.or_migrate(stored.read(stored.reader()), migrate)
}

/// Runs the compatibility check for a command, and returns its [echo](Request::echo), if any.
///
/// Fails if [`decode_command`] would fail, or would lose or change a non-empty part of the command.
/// A command that `migrate` converts always passes.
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
    /// The value encoded again by the receiver, if decoding dropped an empty field. The echo goes
    /// back to the client, because only the client can tell whether that field held its default,
    /// which need not be empty.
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

/// Decodes an answer from the deduplication table. Returns `None` if decoding would change it.
#[doc(hidden)]
#[must_use]
pub fn decode_answer<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let stored = Stored::split(bytes).ok()?;
    let value = stored.read(stored.reader()).ok()?.value;
    stored.check_unchanged(&value, stored.reader()).ok()?;
    Some(value)
}

/// Decodes a snapshot. If the data does not fit `T`, passes the raw MessagePack to `migrate`.
///
/// Snapshots of release 0.1.0 were not checked for a round trip. They have every `Vec<u8>` as a
/// byte string, which serde's buffer either rejects or mistakes for a string. To recover such a
/// snapshot, this function tries again and presents byte strings as sequences.
#[doc(hidden)]
pub fn decode_state<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    migrate: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, DecodeError> {
    let stored = Stored::split(bytes)?;
    let plain = stored.reader();
    let result = stored.read::<T>(plain);
    if stored.headers.form.is_some() {
        // The data has a prefix, so its writer has checked it.
        return stored.or_migrate(result, migrate);
    }

    match result {
        // Decoding changed the state. A byte string may have been mistaken for a string.
        Ok(reading)
            if reading.has_buffered_bytes
                && stored.check_unchanged(&reading.value, plain).is_err() =>
        {
            // Free this copy first, so that only one state is in memory at a time.
            drop(reading);
            let is_unchanged = |value: &T, reader| stored.check_unchanged(value, reader).is_ok();
            let result = match stored.read_with_sequences(is_unchanged) {
                Some(reading) => Ok(reading),
                None => stored.read(plain),
            };
            stored.or_migrate(result, migrate)
        }
        Ok(reading) => stored.or_migrate(Ok(reading), migrate),
        // Decoding failed. Try the user's migration first, and then the recovery described above.
        Err(error) => {
            let is_lossless = |value: &T, reader| {
                loss::check(value, stored.data, reader, Conversions::Allowed).is_ok()
            };
            if let Some(migrated) = migrate(stored.data) {
                return Ok(migrated);
            }
            stored.read_with_sequences(is_lossless).map(|reading| reading.value).ok_or(error)
        }
    }
}

/// A stored value, split into its optional headers and its MessagePack data.
#[derive(Clone, Copy)]
struct Stored<'a> {
    headers: Headers<'a>,
    data: &'a [u8],
}

impl<'a> Stored<'a> {
    fn split(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let (headers, data) = Headers::split(bytes)?;
        Ok(Self { headers, data })
    }

    fn reader(self) -> Reader {
        Reader::of(self.headers.form.unwrap_or_default())
    }

    /// Decodes the value, and fails if a non-empty field would be lost.
    ///
    /// Fields in serde's buffer are only checked if the data has a prefix. Release 0.1.0 has
    /// applied unprefixed commands without that check, and a replay must have the same result.
    fn read<T: Serialize + DeserializeOwned>(
        self,
        reader: Reader,
    ) -> Result<Reading<T>, DecodeError> {
        let reading = reader.read::<T>(self.data, self.headers.somes)?;
        if self.headers.form.is_some() {
            if reading.has_buffer || reading.unknown_field.is_some() {
                loss::check(&reading.value, self.data, reader, Conversions::after(&reading))?;
            }
        } else if let Some(position) = reading.unknown_field {
            return Err(error_at(&reading.value, self.data, position, Cause::UnknownField));
        }

        if reading.may_lose_empty_field() && !self.headers.explicit.is_empty() {
            explicit::check(&reading.value, self.data, reader, self.headers.explicit)?;
        }
        Ok(reading)
    }

    /// Returns the decoded value, or falls back to `migrate`.
    fn or_migrate<T>(
        self,
        result: Result<Reading<T>, DecodeError>,
        migrate: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<T, DecodeError> {
        match result {
            Ok(reading) if reading.empty_field.is_none() => Ok(reading.value),
            // Only empty fields were ignored. The value is usable, but a migration takes priority.
            Ok(reading) => Ok(migrate(self.data).unwrap_or(reading.value)),
            Err(error) => migrate(self.data).ok_or(error),
        }
    }

    /// Checks that encoding `value` reproduces the stored data. Differences in order, aliases,
    /// empty fields and newly added fields are allowed.
    fn check_unchanged<T: Serialize + DeserializeOwned>(
        self,
        value: &T,
        reader: Reader,
    ) -> Result<(), DecodeError> {
        let check = |reader| loss::check(value, self.data, reader, Conversions::Forbidden);
        match check(reader) {
            // Data without a prefix is either `Compact` or `Arrays`, so try the other form too.
            Err(_) if self.headers.form.is_none() => check(Reader { form: Form::Arrays, ..reader }),
            result => result,
        }
    }

    /// Encodes `value` again, and returns the result if it lacks an empty field of the stored data.
    fn echo<T: Serialize + DeserializeOwned>(self, value: &T) -> Option<Bytes> {
        let echo = encode_command(value).ok()?;
        let reencoded = Stored::split(&echo).ok()?.data;
        loss::lacks_empty_field(reencoded, self.data).then_some(echo)
    }

    /// Decodes with byte strings in serde's buffer presented as sequences: first all of them, then
    /// all except possible UUIDs. Returns the first acceptable result.
    fn read_with_sequences<T: Serialize + DeserializeOwned>(
        self,
        is_acceptable: impl Fn(&T, Reader) -> bool,
    ) -> Option<Reading<T>> {
        for buffered_bytes in [BufferedBytes::Sequences, BufferedBytes::SequencesExceptUuids] {
            let reader = Reader { buffered_bytes, ..Reader::default() };
            if let Ok(reading) = self.read::<T>(reader)
                && is_acceptable(&reading.value, reader)
            {
                return Some(reading);
            }
        }
        None
    }
}
