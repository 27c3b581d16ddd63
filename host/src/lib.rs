#![doc = include_str!("../README.md")]

mod caller;
mod config;
mod directory;
mod environment;
mod error;
mod gate;
mod listen;
mod pins;
mod running;
mod status;
mod storage;
mod thread;

pub use caller::Caller;
pub use config::Config;
pub use environment::{Boot, Environment};
pub use error::{BoxError, RequestError, StartError, StopError};
pub use quorate_core::{self, Bytes, Certainty, NodeId, ParseIdError};
pub use quorate_transport::{self, Application};
#[cfg(feature = "tls")]
pub use quorate_transport::{TlsConfig, TlsStage};
#[doc(hidden)]
pub use quorate_wal::data_dir::OnRollback;
pub use running::Running;
pub use status::Status;
