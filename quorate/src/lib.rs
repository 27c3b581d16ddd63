#![doc = include_str!("../README.md")]

mod addresses;
mod closing;
mod codec;
mod config;
mod deterministic;
mod directory;
mod dispatcher;
mod entry;
mod error;
mod gate;
mod header;
mod identity;
mod machine;
mod node;
mod offline;
mod over;
mod program;
mod relay;
mod replicated;
mod reply;
mod requests;
mod running;
#[doc(hidden)]
pub mod simulated;
mod start;
mod state;
mod status;
mod threads;
mod wire;
mod work;

pub use config::Config;
pub use deterministic::assert_deterministic;
pub use error::{ReadError, StartError, StopError, WriteError};
pub use machine::StateMachine;
pub use node::{Node, RequestKey};
pub use offline::{found_alone, recover_alone, skip_entry};
pub use quorate_consensus::{self, Index, NodeId};
pub use quorate_core;
pub use status::{PeerProblem, Reason, Status};
