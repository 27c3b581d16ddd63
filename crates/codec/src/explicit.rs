//! Keeps a reader from ignoring an unknown field such as `limit: Some(0)`.
//!
//! Readers ignore an unknown field that is empty (`empty.rs`), but MessagePack writes `Some(0)` as
//! plain 0. A program from before the field would therefore replay "a limit of 0" as "no limit".
//!
//! The writer lists each *explicit* field: one that holds `Some` of an empty value. The entries of
//! all maps in a value are numbered from 0, in the order in which they begin in the data. The list
//! has these numbers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoder;
use crate::error::{Cause, DecodeError};
use crate::headers::Index;
use crate::limits::UNLIMITED;
use crate::loss::{Conversions, PROBES_MAX, Probes};
use crate::parts::{Part, for_each_part};
use crate::reader::{Reader, error_at};

/// Checks that `value`, which `reader` decoded from `data`, has each field in the list `explicit`.
pub(crate) fn check<T: Serialize + DeserializeOwned>(
    value: &T,
    data: &[u8],
    reader: Reader,
    explicit: &[Index],
) -> Result<(), DecodeError> {
    // Encoding may fail if the type has changed since `data` was written. The fields after the
    // failure then count as missing, and are probed below.
    let mut reencoded = BytesMut::with_capacity(data.len());
    _ = encoder::write(value, reader.form, UNLIMITED, &mut reencoded, None);
    if reencoded == data {
        return Ok(());
    }

    let missing = missing_fields(data, explicit, &reencoded);
    if missing.is_empty() {
        return Ok(());
    }

    // The type may know a missing field under an alias, or omit it when it is written. A probe
    // (`loss.rs`) shows that, unless the value serializes differently each time.
    let Some(probes) = Probes::new::<T>(data, reader, Conversions::Allowed) else { return Ok(()) };
    let mut probed = BTreeSet::new();
    for Missing { field, has_kept_twin } in missing {
        let group = if has_kept_twin {
            Group::Position(field.range.start)
        } else if probed.len() < PATHS_MAX {
            Group::Path(field.path)
        } else {
            Group::Name(field.name)
        };
        let is_new = probed.insert(group);
        if is_new && (probed.len() > PROBES_MAX || probes.is_ignored::<T>(&field)) {
            return Err(error_at(value, data, field.range.start, Cause::UnknownField));
        }
    }
    Ok(())
}

/// An explicit field that the decoded value may have lost.
struct Missing {
    field: Part,
    /// Whether an equal field with the same path was kept, such as in another variant of an enum.
    has_kept_twin: bool,
}

/// The fields that share one probe. A probe decodes all data, so not every field can have its own.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
enum Group {
    Position(usize),
    Path(u64),
    Name(u64),
}

/// Returns the `explicit` fields of `data` that are less frequent in `reencoded`.
fn missing_fields(data: &[u8], explicit: &[Index], reencoded: &[u8]) -> Vec<Missing> {
    let explicit: BTreeSet<u32> = explicit.iter().copied().map(u32::from_le_bytes).collect();
    let mut fields = Vec::new();
    for_each_part(data, |part| {
        if part.entry.is_some_and(|entry| explicit.contains(&entry)) {
            fields.push(part);
        }
    });

    // The elements of a list share their paths, so equal fields are counted.
    let key = |part: &Part| (part.path, part.value);
    let [stored, kept] = [data, reencoded].map(|encoding| {
        let mut counts: BTreeMap<_, usize> = fields.iter().map(|field| (key(field), 0)).collect();
        for_each_part(encoding, |part| {
            counts.entry(key(&part)).and_modify(|count| *count += 1);
        });
        counts
    });
    fields.retain(|field| kept[&key(field)] < stored[&key(field)]);
    let missing = |field| Missing { has_kept_twin: kept[&key(&field)] > 0, field };
    fields.into_iter().map(missing).collect()
}

/// The keys of a map are part of a path, so a large map has many paths. After this many probes,
/// the fields with one name share a probe.
const PATHS_MAX: usize = 8;
