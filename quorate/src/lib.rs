#![doc = include_str!("../README.md")]

mod codec;
mod config;
mod deterministic;
mod entry;
mod error;
mod folder;
mod front;
mod machine;
mod node;
mod recover;
mod relay;
mod replicated;
mod reply;
mod requests;
#[doc(hidden)]
pub mod simulated;
mod start;
mod state;
mod status;

pub use config::Config;
pub use deterministic::assert_deterministic;
pub use error::{ReadError, StartError, StopError, WriteError};
pub use machine::StateMachine;
pub use node::{Node, RequestKey};
pub use quorate_consensus::{self, NodeId};
pub use quorate_core;
pub use recover::recover_alone;
pub use status::Status;
