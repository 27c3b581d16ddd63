//! Serde for a field that has a binary format of its own.

use bytes::{Bytes, BytesMut};
use quorate_core::Wire;
use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serializer};

pub(crate) fn serialize<S: Serializer>(value: &impl Wire, output: S) -> Result<S::Ok, S::Error> {
    let mut bytes = BytesMut::new();
    value.encode(&mut bytes);
    output.serialize_bytes(&bytes)
}

pub(crate) fn deserialize<'a, T: Wire, D: Deserializer<'a>>(input: D) -> Result<T, D::Error> {
    T::decode(&mut Bytes::deserialize(input)?).map_err(D::Error::custom)
}
