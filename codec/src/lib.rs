#![doc = include_str!("../README.md")]

mod byte;
mod check;
mod compound;
mod decode;
mod digest;
mod empty;
mod encode;
mod encoder;
mod error;
mod form;
mod limits;
mod loss;
#[doc(hidden)]
pub mod node;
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
