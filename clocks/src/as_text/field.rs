//! The types of fields that the adapter serves.

use std::fmt;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Stamp, Timestamp};

/// A type that contains timestamps.
#[expect(unnameable_types, reason = "no part of the API")]
#[diagnostic::on_unimplemented(
    message = "`as_text` takes a `Timestamp`, a `Stamp`, or an `Option` or a `Vec` of these"
)]
pub trait Field {
    /// The same type, with [`Text`] in the place of each timestamp.
    type Form;

    fn to_form(&self) -> Self::Form;
    fn from_form(form: Self::Form) -> Self;
}

/// A timestamp that is written as text.
#[derive(Debug)]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Text(Timestamp);

impl Field for Timestamp {
    type Form = Text;

    fn to_form(&self) -> Text {
        Text(*self)
    }

    fn from_form(form: Text) -> Self {
        form.0
    }
}

impl<I: Clone> Field for Stamp<I> {
    type Form = Stamp<I, Text>;

    fn to_form(&self) -> Self::Form {
        Stamp { time: Text(self.time), by: self.by.clone() }
    }

    fn from_form(form: Self::Form) -> Self {
        Self { time: form.time.0, by: form.by }
    }
}

impl<T: Field> Field for Option<T> {
    type Form = Option<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.as_ref().map(T::to_form)
    }

    fn from_form(form: Self::Form) -> Self {
        form.map(T::from_form)
    }
}

impl<T: Field> Field for Vec<T> {
    type Form = Vec<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.iter().map(T::to_form).collect()
    }

    fn from_form(form: Self::Form) -> Self {
        form.into_iter().map(T::from_form).collect()
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(&self.0)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(TextVisitor).map(Self)
        } else {
            Timestamp::deserialize(deserializer).map(Self)
        }
    }
}

struct TextVisitor;

impl Visitor<'_> for TextVisitor {
    type Value = Timestamp;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"a timestamp, such as "1700000000000.7""#)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Timestamp, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Timestamp, E> {
        Ok(Timestamp::from_u64(number))
    }

    /// TOML has only signed numbers.
    fn visit_i64<E: Error>(self, number: i64) -> Result<Timestamp, E> {
        u64::try_from(number).map(Timestamp::from_u64).map_err(E::custom)
    }
}
