//! Atomic appends to several logs, for exactly-once stream processing. Start with [`Coordinator`].
//!
#![doc = include_str!("streams/manual.md")]

mod call;
mod confirmed;
mod coordinator;
mod error;

pub use call::{Call, Producer, Serial, Ticket};
pub use coordinator::Coordinator;
pub use error::CallError;
