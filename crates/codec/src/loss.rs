//! Detects stored data that was silently dropped during decoding.
//!
//! Below `flatten`, `tag` and `untagged`, serde skips unknown fields where we cannot observe it. To
//! find them, we encode the decoded value again, split both encodings into [`Part`]s (roughly, one
//! per field or element), and look for stored parts that the new encoding lacks.
//!
//! A missing part is not always lost: the type may have renamed it with `alias`, or converted it. A
//! *probe* tells these cases apart. It replaces the part with garbage and decodes the data again.
//! If the result is unchanged, the type ignores that part.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::digest::pair;
use crate::encoder;
use crate::error::{Cause, DecodeError};
use crate::limits::UNLIMITED;
use crate::node::fingerprint;
use crate::parts::{Part, for_each_part};
use crate::reader::{Reader, Reading, error_at};

/// Whether a type may change a part while decoding it, for example with `deserialize_with`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Conversions {
    Allowed,
    Forbidden,
}

impl Conversions {
    /// Returns the rule for checking prefixed data after `reading`.
    ///
    /// If serde was seen to skip a field, that field cannot have been converted. It is harmless
    /// only if the type writes it again unchanged, like the tag of a `#[serde(tag)]` struct.
    pub(crate) const fn after<T>(reading: &Reading<T>) -> Self {
        if reading.unknown_field.is_some() { Self::Forbidden } else { Self::Allowed }
    }
}

/// Checks that `value`, which `reader` decoded from `data`, kept every non-empty part of `data`.
///
/// Takes linear time: two passes if nothing is missing, and at most [`PROBES_MAX`] probes.
pub(crate) fn check<T: Serialize + DeserializeOwned>(
    value: &T,
    data: &[u8],
    reader: Reader,
    conversions: Conversions,
) -> Result<(), DecodeError> {
    let mut reencoded = BytesMut::with_capacity(data.len());
    match encoder::write(value, reader.form, UNLIMITED, &mut reencoded, None) {
        Ok(_) => {}
        // A value that was converted from old data may not be encodable in the old form.
        Err(_) if conversions == Conversions::Allowed => return Ok(()),
        Err(error) => return Err(error.into()),
    }

    // The common case: both encodings have the same parts, possibly in a different order.
    if reencoded == data || sum_of_parts(&reencoded) == sum_of_parts(data) {
        return Ok(());
    }

    let mut unmatched = Unmatched::of(&reencoded);
    drop(reencoded);
    let missing = missing_parts(data, &mut unmatched);
    if missing.is_empty() {
        return Ok(());
    }

    let Some(mut probes) = Probes::new::<T>(data, reader, conversions) else { return Ok(()) };
    for part in missing {
        // The same value under a different name suggests an alias.
        let is_renamed = unmatched.take_with_any_name(part.value);
        if let Err(cause) = probes.check_part::<T>(&part, is_renamed) {
            return Err(error_at(value, data, part.range.start, cause));
        }
    }
    Ok(())
}

/// Returns whether `data` has an empty field that is missing from `reencoded`.
pub(crate) fn lacks_empty_field(reencoded: &[u8], data: &[u8]) -> bool {
    let mut unmatched = Unmatched::of(reencoded);
    let mut is_lacking = false;
    for_each_part(data, |part| {
        if part.is_empty_field {
            let is_matched = unmatched.take(part.value, part.name);
            is_lacking |= !is_matched;
        }
    });
    is_lacking
}

/// Returns the parts of `data` that are not empty, and that the new encoding lacks.
fn missing_parts(data: &[u8], unmatched: &mut Unmatched) -> Vec<Part> {
    let mut missing = Vec::new();
    for_each_part(data, |part| {
        let is_matched = unmatched.take(part.value, part.name);
        if !is_matched && !part.is_empty_field {
            missing.push(part);
        }
    });
    // Outer parts come first, so that an error names the unknown field and not its content.
    missing.sort_by_key(|part| part.range.start);
    missing
}

/// Returns an order-independent hash of all parts except empty fields.
fn sum_of_parts(data: &[u8]) -> u64 {
    let mut sum = 0_u64;
    for_each_part(data, |part| {
        if !part.is_empty_field {
            sum = sum.wrapping_add(pair(part.name, part.value));
        }
    });
    sum
}

/// A multiset of the parts of the new encoding that have not been matched to a stored part yet.
struct Unmatched(BTreeMap<PartKey, usize>);

/// The hashes of a [`Part`]. The value comes first, so that equal values are adjacent.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct PartKey {
    value: u64,
    name: u64,
}

impl Unmatched {
    fn of(data: &[u8]) -> Self {
        let mut counts = BTreeMap::new();
        for_each_part(data, |part| {
            let key = PartKey { value: part.value, name: part.name };
            *counts.entry(key).or_default() += 1;
        });
        Self(counts)
    }

    /// Removes one part with these hashes, and returns whether there was one.
    fn take(&mut self, value: u64, name: u64) -> bool {
        let key = PartKey { value, name };
        let Some(count) = self.0.get_mut(&key) else { return false };
        *count -= 1;
        if *count == 0 {
            self.0.remove(&key);
        }
        true
    }

    fn take_with_any_name(&mut self, value: u64) -> bool {
        let any_name = PartKey { value, name: 0 }..=PartKey { value, name: u64::MAX };
        let Some((&key, _)) = self.0.range(any_name).next() else { return false };
        self.take(value, key.name)
    }
}

/// Runs the probes for one value, and caches their results.
pub(crate) struct Probes<'a> {
    data: &'a [u8],
    reader: Reader,
    /// The fingerprint of the value decoded from the unmodified `data`.
    expected: u64,
    conversions: Conversions,
    /// The questions that a probe has answered with yes.
    passed: BTreeSet<Question>,
}

/// A harmless explanation for a missing part, with the hash of its name or string. Many parts can
/// raise the same question, such as one field in each element of a list, and share one probe.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Question {
    /// Is the field with this name an alias of the field that has its value now?
    Renamed(u64),
    /// Is this string an alias of an enum variant?
    Variant(u64),
    /// Is the field with this name converted to another value?
    Converted(u64),
}

impl<'a> Probes<'a> {
    /// Returns `None` if the value serializes differently each time, and so cannot be compared.
    pub(crate) fn new<T: Serialize + DeserializeOwned>(
        data: &'a [u8],
        reader: Reader,
        conversions: Conversions,
    ) -> Option<Self> {
        // Garbage shifts the numbers of the nils, so probes decode without the `Some` list. The
        // value with which they are compared must be decoded in the same way.
        let expected = fingerprint(&reader.read::<T>(data, &[]).ok()?.value)?;
        Some(Self { data, reader, expected, conversions, passed: BTreeSet::new() })
    }

    /// Returns whether garbage in place of `part` makes no difference to the type.
    pub(crate) fn is_ignored<T: Serialize + DeserializeOwned>(&self, part: &Part) -> bool {
        self.read_with::<T>(part, WRONG_TYPE) == Some(self.expected)
    }

    /// Fails if the missing `part` is ignored, or converted although this is forbidden.
    fn check_part<T: Serialize + DeserializeOwned>(
        &mut self,
        part: &Part,
        is_renamed: bool,
    ) -> Result<(), Cause> {
        let question = match (is_renamed, part.is_text) {
            (true, _) => Question::Renamed(part.name),
            (false, true) => Question::Variant(part.value),
            (false, false) => Question::Converted(part.name),
        };
        if self.passed.contains(&question) {
            return Ok(());
        }

        let may_convert = self.conversions == Conversions::Allowed;
        if self.passed.len() == PROBES_MAX {
            return if may_convert { Ok(()) } else { Err(Cause::Changed) };
        }

        let is_variant = matches!(question, Question::Variant(_));
        let garbage = if is_variant { WRONG_TEXTS[0] } else { WRONG_TYPE };
        let found = self.read_with::<T>(part, garbage);
        // If garbage in place of the part makes no difference, the type ignores the part.
        if found == Some(self.expected) {
            return Err(Cause::UnknownField);
        }

        let is_allowed = match question {
            _ if may_convert => true,
            Question::Renamed(_) => true,
            // Two different unknown names have the same effect on an enum. If the results differ,
            // the part is an ordinary string that the type has modified.
            Question::Variant(_) => found == self.read_with::<T>(part, WRONG_TEXTS[1]),
            Question::Converted(_) => false,
        };
        if !is_allowed {
            return Err(Cause::Changed);
        }
        self.passed.insert(question);
        Ok(())
    }

    /// Decodes the data with `wrong` in place of `part`. Returns the fingerprint of the result, or
    /// `None` if decoding fails.
    fn read_with<T: Serialize + DeserializeOwned>(&self, part: &Part, wrong: &[u8]) -> Option<u64> {
        let data = [&self.data[..part.range.start], wrong, &self.data[part.range.end..]].concat();
        let reading = self.reader.read::<T>(&data, &[]).ok()?;
        encoder::hash(&reading.value, UNLIMITED, None).ok()
    }
}

/// Bounds the cost, since each probe decodes all the data. After this many probes, any other
/// missing part is assumed to be converted.
pub(crate) const PROBES_MAX: usize = 64;

/// A MessagePack extension value. Serde can buffer it, but no ordinary type accepts it.
const WRONG_TYPE: &[u8] = &[0xd4, 0x7f, 0];

/// The MessagePack strings `?0?` and `?1?`, which are not plausible variant names.
const WRONG_TEXTS: [&[u8]; 2] = [b"\xa3?0?", b"\xa3?1?"];
