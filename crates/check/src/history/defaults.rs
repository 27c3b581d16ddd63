//! Finds optional fields that a file has under another name.
//!
//! Clients may leave out a null `value`, and may add fields of their own. One line therefore does
//! not show whether an unknown field is the value, but the whole file usually does:
//!
//! | the line has | and an unknown field | which is harmless if |
//! |---|---|---|
//! | no `value` | such as `val` or `result` | a line of the same kind has it next to a value |
//! | `"value":null` | such as `val` or `result` | a line of the same kind has a value |
//! | no `value` | of any other name | a line of the same kind has `value`, or any line has both |
//!
//! A field is also harmless if reading it as the value would not change the meaning of the line.

use std::collections::{BTreeMap, BTreeSet};

use super::names::{is_meant_as, is_metadata, misnamed};
use super::objects::{Field, Object};
use super::{ReadError, Value};

/// The evidence of a file on whether one optional field has another name.
pub(crate) struct Defaults {
    name: &'static str,
    kinds: BTreeMap<String, Evidence>,
}

/// The evidence of the lines of one kind, such as the answers of reads.
#[derive(Default)]
struct Evidence {
    /// Whether a line has the field, be it null.
    has_field: bool,
    /// Whether a line has the field, and it is not null.
    has_value: bool,
    /// The unknown fields of lines that have a value.
    extras: BTreeSet<String>,
    /// The first line in which each unknown field may stand for the value.
    suspects: BTreeMap<(String, Suspicion), u64>,
}

/// The rows of the table in the documentation of this module.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Suspicion {
    SimilarName,
    SimilarNameNextToNull,
    OtherName,
}

impl Defaults {
    pub(crate) const fn of(name: &'static str) -> Self {
        Self { name, kinds: BTreeMap::new() }
    }

    /// Adds a line of this `kind`. `meaning` returns what the line would say with a value in the
    /// field, or `None` if the line would be invalid.
    pub(crate) fn add<T: PartialEq>(
        &mut self,
        object: &Object<'_>,
        kind: &str,
        meaning: impl Fn(Value) -> Option<T>,
    ) -> Result<(), ReadError> {
        let json = object.json(self.name)?;
        let evidence = self.kinds.entry(kind.to_owned()).or_default();
        evidence.has_field |= json.is_some();
        let unknown = object.unknown().filter(|field| field.json != "null");
        if json.is_some_and(|json| json != "null") {
            evidence.has_value = true;
            for field in unknown {
                if evidence.extras.len() < NAMES_MAX && !evidence.extras.contains(&*field.name) {
                    evidence.extras.insert(field.name.to_string());
                }
            }
            return Ok(());
        }
        for field in unknown {
            let suspicion = match (is_meant_as(&field.name, self.name), json) {
                (true, None) => Suspicion::SimilarName,
                (true, Some(_)) => Suspicion::SimilarNameNextToNull,
                (false, None) if !is_metadata(&field.name) => Suspicion::OtherName,
                (false, _) => continue,
            };
            let without = meaning(Value::Null);
            let with = meaning(as_value(field));
            // Only a similar name makes a field suspect whose content does not fit.
            if with.is_none() && suspicion != Suspicion::SimilarName {
                continue;
            }
            // The line is invalid as it is, so later lines cannot clear the field.
            if without.is_none() {
                return Err(misnamed(object.line, self.name, &field.name));
            }
            if with != without && evidence.suspects.len() < NAMES_MAX {
                evidence.suspects.entry((field.name.to_string(), suspicion)).or_insert(object.line);
            }
        }
        Ok(())
    }

    /// Returns the error for the first line with a suspect field that no other line has cleared.
    pub(crate) fn finish(self) -> Result<(), ReadError> {
        let extras: BTreeSet<&String> = self.kinds.values().flat_map(|it| &it.extras).collect();
        let mut remaining = Vec::new();
        for evidence in self.kinds.values() {
            for ((name, suspicion), line) in &evidence.suspects {
                let is_harmless = match suspicion {
                    Suspicion::SimilarName => evidence.extras.contains(name),
                    Suspicion::SimilarNameNextToNull => evidence.has_value,
                    Suspicion::OtherName => evidence.has_field || extras.contains(name),
                };
                if !is_harmless {
                    remaining.push((*line, *suspicion, name));
                }
            }
        }
        match remaining.into_iter().min() {
            Some((line, _, name)) => Err(misnamed(line, self.name, name)),
            None => Ok(()),
        }
    }
}

/// Returns the content of `field`. A number stands in for objects and fractions, which no [`Value`]
/// can hold, so that they still count as something other than null.
pub(super) fn as_value(field: &Field<'_>) -> Value {
    serde_json::from_str(field.json).unwrap_or(Value::Integer(1))
}

/// The number of names that are kept for a kind of line. Clients add a few fields; the limit keeps
/// a file with new names in each line from filling the memory.
const NAMES_MAX: usize = 256;
