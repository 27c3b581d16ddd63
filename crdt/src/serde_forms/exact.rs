//! Integers that every format keeps exactly, for `#[serde(with = "exact")]`.
//!
//! JavaScript and jq round numbers from 2^53 on. A rounded id would name another writer, whose
//! additions would then count twice. So text formats get such numbers as strings.
//!
//! Many binary formats lack numbers of 128 bits, so they get sums as two halves.

use std::fmt;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};

use crate::number::HIGH_MAX;

/// An id, a counter or a sum. All of them pass through `i128`.
pub(crate) trait Integer: Copy + TryFrom<i128> + TryInto<i128> {
    /// Whether the type has 128 bits.
    const IS_WIDE: bool = size_of::<Self>() > size_of::<u64>();

    /// The greatest valid value. For sums, it is the limit of the binary format in `number.rs`.
    const LIMIT: i128;
}

impl Integer for u64 {
    const LIMIT: i128 = Self::MAX as i128;
}

impl Integer for u128 {
    const LIMIT: i128 = ((HIGH_MAX as i128 + 1) << 64) - 1;
}

impl Integer for i128 {
    // The sign takes one bit.
    const LIMIT: Self = u128::LIMIT / 2;
}

pub(crate) fn serialize<T, S>(number: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Integer,
    S: Serializer,
{
    let number: i128 = (*number).try_into().map_err(|_| ser::Error::custom(OUT_OF_RANGE))?;

    if serializer.is_human_readable() {
        return match i64::try_from(number) {
            Ok(small) if small.unsigned_abs() <= MAX_SAFE_INTEGER => small.serialize(serializer),
            _ => serializer.collect_str(&number),
        };
    }

    let high = i64::try_from(number >> 64).expect("the upper half has 64 bits");
    let low = u64::try_from(number & i128::from(u64::MAX)).expect("the lower half has 64 bits");
    if T::IS_WIDE { (high, low).serialize(serializer) } else { low.serialize(serializer) }
}

pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: Integer,
    D: Deserializer<'de>,
{
    let number = if deserializer.is_human_readable() {
        deserializer.deserialize_any(IntegerVisitor)?
    } else if T::IS_WIDE {
        deserializer.deserialize_tuple(2, IntegerVisitor)?
    } else {
        deserializer.deserialize_u64(IntegerVisitor)?
    };

    if !(-T::LIMIT - 1..=T::LIMIT).contains(&number) {
        return Err(Error::custom(OUT_OF_RANGE));
    }
    T::try_from(number).map_err(|_| Error::custom(OUT_OF_RANGE))
}

/// Reads each of the three forms: a number, a string, or two halves.
struct IntegerVisitor;

impl<'de> Visitor<'de> for IntegerVisitor {
    type Value = i128;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number, or a string of its digits")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<i128, E> {
        Ok(number.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<i128, E> {
        Ok(number.into())
    }

    fn visit_str<E: Error>(self, digits: &str) -> Result<i128, E> {
        digits.parse().map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, halves: A) -> Result<i128, A::Error> {
        let (high, low) = <(i64, u64)>::deserialize(SeqAccessDeserializer::new(halves))?;
        Ok((i128::from(high) << 64) | i128::from(low))
    }
}

const OUT_OF_RANGE: &str = "an id, a counter or a sum of a CRDT is out of range";

/// `Number.MAX_SAFE_INTEGER` of JavaScript.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;
