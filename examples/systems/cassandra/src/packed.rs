//! MessagePack, the form of the schema, of calls between nodes, and of paging states.
//!
//! Fields have positions and no names, so their order is the format. `conformance.rs` fixes it.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) fn pack(value: &impl Serialize) -> Bytes {
    rmp_serde::to_vec(value).expect("derived serializers do not fail in memory").into()
}

pub(crate) fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let mut input = rmp_serde::Deserializer::from_read_ref(bytes);
    input.set_max_depth(DEPTH_MAX);
    T::deserialize(&mut input).ok()
}

/// Unknown fields are skipped by recursion.
const DEPTH_MAX: usize = 32;
