//! Keeps a reader from ignoring an unknown field such as `limit: Some(0)`.
//!
//! Readers ignore an unknown field that is empty (`empty.rs`), but MessagePack writes `Some(0)` as
//! plain 0. A program from before the field would therefore replay "a limit of 0" as "no limit".
//!
//! The writer lists each *explicit* field: one that holds `Some` of an empty value. The entries of
//! all maps in a value are numbered from 0, in the order of their first bytes, and the list has
//! these numbers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoder;
use crate::error::DecodeError;
use crate::headers::Index;
use crate::limits::UNLIMITED;
use crate::loss::{Conversions, Probes};
use crate::parts::{Part, for_each_part};
use crate::reader::{Reader, error_at};

/// Checks that `value`, which `reader` decoded from `data`, has each field in the list `explicit`.
pub(crate) fn check<T: Serialize + DeserializeOwned>(
    value: &T,
    data: &[u8],
    reader: Reader,
    explicit: &[Index],
) -> Result<(), DecodeError> {
    // A value that was converted from old data may not be encodable in the old form. Its output
    // then ends early, and the probes decide about the remaining fields.
    let mut reencoded = BytesMut::with_capacity(data.len());
    _ = encoder::write(value, reader.form, UNLIMITED, &mut reencoded, None);
    if reencoded == data {
        return Ok(());
    }

    let missing = missing_fields(data, explicit, &reencoded);
    if missing.is_empty() {
        return Ok(());
    }

    // The type may know a missing field under an alias, or omit it when it is written.
    let Some(mut probes) = Probes::new::<T>(data, reader, Conversions::Allowed) else {
        return Ok(());
    };
    for field in missing {
        if let Err(cause) = probes.check_part::<T>(&field, true) {
            return Err(error_at(value, data, field.range.start, cause));
        }
    }
    Ok(())
}

/// Returns the `explicit` fields of `data` whose path is less frequent in `reencoded`.
fn missing_fields(data: &[u8], explicit: &[Index], reencoded: &[u8]) -> Vec<Part> {
    let explicit: BTreeSet<u32> = explicit.iter().copied().map(u32::from_le_bytes).collect();
    let mut fields = Vec::new();
    for_each_part(data, |part| {
        if part.entry.is_some_and(|entry| explicit.contains(&entry)) {
            fields.push(part);
        }
    });

    // The elements of a list share their paths, so count how often each path was lost.
    let mut lost: BTreeMap<u64, i64> = fields.iter().map(|field| (field.path, 0)).collect();
    for (encoding, change) in [(data, 1), (reencoded, -1)] {
        for_each_part(encoding, |part| {
            if let Some(count) = lost.get_mut(&part.path) {
                *count += change;
            }
        });
    }
    fields.retain(|field| lost[&field.path] > 0);
    fields
}
