//! Carries a table of settings through any serde format.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use crate::server::Value;

/// The keys of a configuration, with their values.
pub(super) type Table = Vec<(String, Value)>;

/// Writes `table`. A binary format may not describe its types, so it gets the table as the bytes of
/// a format that does.
pub(super) fn write<S: Serializer>(table: Table, serializer: S) -> Result<S::Ok, S::Error> {
    let table = Value::Table(table);
    if serializer.is_human_readable() {
        return Written(&table).serialize(serializer);
    }
    rmp_serde::to_vec(&Written(&table)).map_err(ser::Error::custom)?.serialize(serializer)
}

pub(super) fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Table, D::Error> {
    let value = if deserializer.is_human_readable() {
        deserializer.deserialize_map(ValueVisitor)?
    } else {
        let bytes = Vec::<u8>::deserialize(deserializer)?;
        let mut inner = rmp_serde::Deserializer::from_read_ref(&bytes);
        inner.set_max_depth(DEPTH_MAX);
        Parsed::deserialize(&mut inner).map_err(de::Error::custom)?.0
    };

    match value {
        Value::Table(table) => Ok(table),
        _ => Err(de::Error::custom("expected a table of settings")),
    }
}

struct Written<'a>(&'a Value);

impl Serialize for Written<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Text(text) | Value::Variable(text) => serializer.serialize_str(text),
            Value::Number(number) => serializer.serialize_u64(*number),
            Value::Flag(flag) => serializer.serialize_bool(*flag),
            Value::Time(time) => serializer.collect_str(&humantime::format_duration(*time)),
            Value::List(items) => serializer.collect_seq(items.iter().map(Written)),
            Value::Table(pairs) => {
                serializer.collect_map(pairs.iter().map(|(key, it)| (key, Written(it))))
            }
            Value::Other => Err(ser::Error::custom("a setting has no written form")),
        }
    }
}

struct Parsed(Value);

impl<'de> Deserialize<'de> for Parsed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor).map(Self)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("settings")
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Value, E> {
        Ok(Value::Flag(flag))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(u64::try_from(number).map_or(Value::Other, Value::Number))
    }

    fn visit_f64<E>(self, _: f64) -> Result<Value, E> {
        Ok(Value::Other)
    }

    /// Libraries for settings pass variables of the environment on as text, whatever their type.
    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Variable(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(Parsed(item)) = sequence.next_element()? {
            items.push(item);
        }
        Ok(Value::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut keys = BTreeSet::new();
        let mut table = Table::new();
        while let Some((key, value)) = map.next_entry::<String, Option<Parsed>>()? {
            if !keys.insert(key.clone()) {
                return Err(de::Error::custom("a key occurs twice"));
            }
            // `null` counts as a missing key.
            if let Some(Parsed(value)) = value {
                table.push((key, value));
            }
        }
        Ok(Value::Table(table))
    }
}

/// Settings nest two levels deep. The limit protects the stack.
const DEPTH_MAX: usize = 8;
