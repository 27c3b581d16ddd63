//! Reads files with one JSON object in each line. Errors name the line and the field.

use std::borrow::Cow;
use std::fmt;
use std::io::BufRead;

use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::ReadError;
use super::ledger::{each_line, malformed};
use super::names::{is_meant_as, misnamed};
use super::time::Time;
use crate::wording;

/// The fields of a line. Their values are parsed on demand.
pub(crate) struct Object<'a> {
    pub(super) line: u64,
    text: &'a str,
    fields: Vec<Field<'a>>,
    /// The names of the fields of the format.
    known: &'static [&'static str],
}

/// A field of a line.
pub(super) struct Field<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) json: &'a str,
}

/// Calls `each` with the object of each line that is not blank. `known` has the names of the fields
/// of the format.
pub(crate) fn each(
    input: impl BufRead,
    known: &'static [&'static str],
    mut each: impl FnMut(Object<'_>) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    each_line(input, |line, text| {
        let Fields(fields) = serde_json::from_str(text).map_err(|error| bad_json(line, &error))?;
        each(Object { line, text, fields, known })
    })
}

impl<'a> Object<'a> {
    /// Returns the same line as one of a kind that has only the fields `known`.
    pub(crate) fn of_kind(self, known: &'static [&'static str]) -> Self {
        Self { known, ..self }
    }

    /// Returns the value of a field that the line must have.
    pub(crate) fn required<T: DeserializeOwned>(&self, name: &'static str) -> Result<T, ReadError> {
        let Some(json) = self.json(name)? else { return Err(self.missing(name)) };
        self.parse(name, json)
    }

    /// Returns the value of a field, or `None` if the field is missing or null.
    pub(crate) fn optional<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, ReadError> {
        let Some(json) = self.json(name)? else { return Ok(None) };
        self.parse(name, json)
    }

    /// Returns the time in a field that the line must have.
    pub(crate) fn required_time(&self, name: &'static str) -> Result<Time, ReadError> {
        let Some(json) = self.json(name)? else { return Err(self.missing(name)) };
        self.parse_time(name, json)
    }

    /// Returns the time in a field, or `None` if the field is missing or null.
    pub(crate) fn optional_time(&self, name: &str) -> Result<Option<Time>, ReadError> {
        match self.json(name)? {
            None | Some("null") => Ok(None),
            Some(json) => self.parse_time(name, json).map(Some),
        }
    }

    /// Returns an error if the line lacks the field `name`, and has an unknown one that is meant as
    /// that field.
    pub(crate) fn refuse_other_name(&self, name: &'static str) -> Result<(), ReadError> {
        if self.json(name)?.is_some() {
            return Ok(());
        }
        match self.unknown().find(|field| is_meant_as(&field.name, name)) {
            Some(field) => Err(misnamed(self.line, name, &field.name)),
            None => Ok(()),
        }
    }

    /// Makes the error for a line that does not have what is `expected`.
    pub(crate) fn malformed(&self, expected: &'static str) -> ReadError {
        malformed(self.line, expected, self.text)
    }

    /// Returns the fields that the format does not have.
    pub(super) fn unknown(&self) -> impl Iterator<Item = &Field<'a>> {
        self.fields.iter().filter(|field| !self.known.contains(&&*field.name))
    }

    /// Returns the text of a field.
    pub(super) fn json(&self, name: &str) -> Result<Option<&'a str>, ReadError> {
        let mut named = self.fields.iter().filter(|field| field.name == name);
        let first = named.next();
        if named.next().is_some() {
            return Err(self.invalid(format!("duplicate field `{name}`")));
        }
        Ok(first.map(|field| field.json))
    }

    fn parse<T: DeserializeOwned>(&self, name: &str, json: &str) -> Result<T, ReadError> {
        serde_json::from_str(json).map_err(|error| {
            // Tracking the path is slow, so only an invalid value is parsed that way.
            let mut parser = serde_json::Deserializer::from_str(json);
            let path = match serde_path_to_error::deserialize::<_, T>(&mut parser) {
                Err(error) if error.path().iter().len() > 0 => error.path().to_string(),
                _ => String::new(),
            };
            let path = wording::visible(&path);
            self.invalid(format!("field `{name}{path}`: {}", wording::reason(&error)))
        })
    }

    fn parse_time(&self, name: &str, json: &str) -> Result<Time, ReadError> {
        Time::parse(json).ok_or_else(|| {
            let found = wording::excerpt(json);
            self.invalid(format!("field `{name}`: expected a number from 0 to 2^64, found {found}"))
        })
    }

    fn missing(&self, name: &'static str) -> ReadError {
        match self.refuse_other_name(name) {
            Err(error) => error,
            Ok(()) => self.invalid(format!("missing field `{name}`")),
        }
    }

    const fn invalid(&self, reason: String) -> ReadError {
        ReadError::Json { line: self.line, reason }
    }
}

/// Makes the error for a line that is not a JSON object.
fn bad_json(line: u64, error: &serde_json::Error) -> ReadError {
    let mut reason = wording::reason(error);
    if !error.is_data() {
        // The parser was given one line, so only the column of its position is right.
        reason = format!("no JSON from column {} on, {reason}", error.column());
    }
    ReadError::Json { line, reason }
}

/// The fields of an object in their order. Unlike a map, the list keeps duplicates.
struct Fields<'a>(Vec<Field<'a>>);

/// The name of a field, borrowed from the line unless it has escapes.
#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FieldsVisitor)
    }
}

struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = Fields<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields<'de>, A::Error> {
        let mut fields = Vec::new();
        while let Some((Name(name), value)) = map.next_entry::<Name<'de>, &RawValue>()? {
            fields.push(Field { name, json: value.get() });
        }
        Ok(Fields(fields))
    }
}
