#![doc = include_str!("../README.md")]

// Start with `value`, which has the public functions and defines the terms of this crate.
//
// - Entry points: `encode` and `decode` for values in memory, `state` for snapshots, `remote` for
//   values from the network, and `node` for the other Quorate crates.
// - Writing: `encoder` and `compound` are the serializer, and `output` writes the tokens.
// - Reading: `reader` runs serde, and `strict` observes it.
// - Checks: `check` verifies round trips, and `loss` finds dropped fields.
// - Fingerprints: `digest` has the hashes, and `order` says where the order of a list counts.
// - Headers of a stored value: `headers` has the layout of `explicit`, `somes` and `form`.
// - Temporary files for large snapshots: `spool` and `spill`.
mod byte;
mod check;
mod compound;
mod decode;
mod digest;
mod empty;
mod encode;
mod encoder;
mod error;
mod explicit;
mod form;
mod headers;
mod limits;
mod loss;
#[doc(hidden)]
pub mod node;
mod order;
mod outline;
mod output;
mod parts;
mod reader;
mod remote;
mod shape;
mod somes;
mod spill;
mod spool;
mod stack;
mod state;
mod strict;
#[cfg(test)]
mod tests;
mod value;

pub use bytes::Bytes;
pub use error::{DecodeError, EncodeError};
pub use value::{decode, encode};
