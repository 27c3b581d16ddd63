//! Durations and optional limits as people write them.

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, IntoDeserializer as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A value in the form of a settings file. Binary formats get the usual form of `T`.
///
/// | `T` | in JSON |
/// |---|---|
/// | `Duration` | `"1s 500ms"`; `"1.5s"` is read too. `Duration::MAX` is `"forever"` |
/// | a range of durations | `{"start": "150ms", "end": "300ms"}` |
/// | `Bytes` | a string, or a list of numbers if they are no UTF-8 |
/// | an `Option` of a duration or a number | the value, or `"none"`; `null` is read too |
///
/// TOML has no `null`, and a missing key means the default. So only `"none"` can turn off a limit
/// that is on by default.
#[derive(Clone, Debug, PartialEq)]
pub struct Readable<T>(pub T);

/// These two functions serve `#[serde(with = "Readable")]`.
impl<T> Readable<T> {
    /// Writes `value` in the readable form.
    pub fn serialize<S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
    where
        T: Clone,
        Self: Serialize,
    {
        Serialize::serialize(&Self(value.clone()), serializer)
    }

    /// Reads a value in the readable form.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error>
    where
        Self: Deserialize<'de>,
    {
        Deserialize::deserialize(deserializer).map(|Self(value)| value)
    }
}

impl Serialize for Readable<Duration> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }
        if self.0 == Duration::MAX {
            return serializer.serialize_str(FOREVER);
        }

        let text = humantime::format_duration(self.0).to_string();
        if may_overflow(&text) {
            // The text would not be read back, but the usual form is.
            return self.0.serialize(serializer);
        }
        serializer.serialize_str(&text)
    }
}

impl<'de> Deserialize<'de> for Readable<Duration> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(DurationVisitor).map(Self)
        } else {
            Duration::deserialize(deserializer).map(Self)
        }
    }
}

impl Serialize for Readable<Range<Duration>> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (Readable(self.0.start)..Readable(self.0.end)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Readable<Range<Duration>> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let range = Range::<Readable<Duration>>::deserialize(deserializer)?;
        Ok(Self(range.start.0..range.end.0))
    }
}

impl Serialize for Readable<RangeInclusive<Duration>> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (Readable(*self.0.start())..=Readable(*self.0.end())).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Readable<RangeInclusive<Duration>> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let range = RangeInclusive::<Readable<Duration>>::deserialize(deserializer)?;
        Ok(Self(range.start().0..=range.end().0))
    }
}

/// Implements the form of `Option<$value>`. A present value has the form of `$form`, and the two
/// functions convert to it and back.
macro_rules! optional {
    ($value:ty, $form:ty, $to_form:expr, $from_form:expr) => {
        impl Serialize for Readable<Option<$value>> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serialize_option(self.0.map($to_form), serializer)
            }
        }

        impl<'de> Deserialize<'de> for Readable<Option<$value>> {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let form: Option<$form> = deserialize_option(deserializer)?;
                Ok(Self(form.map($from_form)))
            }
        }
    };
    ($number:ty) => {
        optional!($number, $number, std::convert::identity, std::convert::identity);
    };
}

optional!(Duration, Readable<Duration>, Readable, |form| form.0);
optional!(u32);
optional!(u64);
optional!(usize);

/// Returns the duration that `text` describes, such as `1h 30m`.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    if may_overflow(text) || has_ambiguous_unit(text) {
        return None;
    }
    humantime::parse_duration(text).ok()
}

/// `humantime` would read "5M" as five months.
fn has_ambiguous_unit(text: &str) -> bool {
    text.split(|it: char| !it.is_alphabetic()).any(|unit| unit == "M")
}

/// Returns whether the parts of `text` could add up to 2^64 seconds, at which `humantime` panics.
fn may_overflow(text: &str) -> bool {
    if text.len() > MAX_DURATION_BYTES {
        return true;
    }

    let digits_of = |part: &str| part.bytes().filter(u8::is_ascii_digit).count();
    let parts = text.split(|it: char| it.is_alphabetic() || it == '.');
    let lengths: Vec<usize> = parts.map(digits_of).filter(|&digits| digits > 0).collect();

    // `humantime` checks a single number correctly.
    lengths.len() > 1 && lengths.iter().any(|&digits| digits > MAX_PART_DIGITS)
}

fn serialize_option<T, S>(option: Option<T>, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Serialize,
    S: Serializer,
{
    if !serializer.is_human_readable() {
        return option.serialize(serializer);
    }
    match option {
        Some(value) => value.serialize(serializer),
        None => serializer.serialize_str(NONE),
    }
}

fn deserialize_option<'de, T, D>(deserializer: D) -> Result<Option<T>, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    if deserializer.is_human_readable() {
        deserializer.deserialize_any(OptionVisitor(PhantomData))
    } else {
        Option::deserialize(deserializer)
    }
}

/// Reads a duration from text. A bare number is refused, because its unit would be a guess.
///
/// The usual form of `Duration` is read too: below `#[serde(flatten)]`, even a binary format
/// claims to be human-readable.
struct DurationVisitor;

impl<'de> Visitor<'de> for DurationVisitor {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(DURATION_FORM)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
        if text == FOREVER {
            return Ok(Duration::MAX);
        }
        if has_ambiguous_unit(text) {
            return Err(E::custom("the unit `M` is ambiguous: write `m` for minutes, or `months`"));
        }
        parse_duration(text).ok_or_else(|| E::custom(format_args!("expected {DURATION_FORM}")))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Duration, A::Error> {
        Duration::deserialize(MapAccessDeserializer::new(map))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, sequence: A) -> Result<Duration, A::Error> {
        Duration::deserialize(SeqAccessDeserializer::new(sequence))
    }
}

/// Reads `"none"` and `null` as `None`, and passes all other input to `T`.
struct OptionVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for OptionVisitor<T> {
    type Value = Option<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a limit, or {NONE:?}")
    }

    fn visit_unit<E: Error>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_none<E: Error>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Option<T>, E> {
        if text == NONE {
            return Ok(None);
        }
        T::deserialize(text.into_deserializer()).map(Some)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Option<T>, E> {
        T::deserialize(number.into_deserializer()).map(Some)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Option<T>, E> {
        T::deserialize(number.into_deserializer()).map(Some)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Option<T>, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map)).map(Some)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, sequence: A) -> Result<Option<T>, A::Error> {
        T::deserialize(SeqAccessDeserializer::new(sequence)).map(Some)
    }
}

/// The text that turns off an optional limit.
const NONE: &str = "none";

const DURATION_FORM: &str = r#"a duration with its unit, such as "150ms", "30s" or "1h 30m""#;

/// The text of `Duration::MAX`.
const FOREVER: &str = "forever";

/// Within these two limits, even a sum of years stays far below 2^64 seconds.
const MAX_DURATION_BYTES: usize = 128;
const MAX_PART_DIGITS: usize = 10;
