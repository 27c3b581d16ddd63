#![doc = include_str!("workflow/manual.md")]

#[cfg(feature = "directory")]
mod config;
#[cfg(feature = "tokio")]
mod crash_test;
#[cfg(feature = "directory")]
mod directory;
mod error;
mod failed;
mod functions;
#[cfg(feature = "directory")]
mod handle;
mod history;
#[doc(hidden)]
pub mod internal;
mod pending;
mod receipt;
mod replay;
mod saga;
#[cfg(feature = "directory")]
pub(crate) mod spawner;
mod step;
mod step_call;
mod tape;
mod value;
#[cfg(feature = "directory")]
mod workflows;

pub use quorate_transport::TraceContext;
#[cfg(feature = "directory")]
pub use quorate_transport::directory::{StartError, StopError};

#[cfg(feature = "directory")]
pub use self::config::Config;
#[cfg(feature = "tokio")]
pub use self::crash_test::{CrashTest, Run};
pub use self::error::Error;
pub use self::failed::Failed;
pub use self::functions::Functions;
#[cfg(feature = "directory")]
pub use self::handle::Handle;
pub use self::history::{Entry, EntryKind};
pub use self::receipt::Receipt;
pub use self::saga::{Saga, SignalWait, days};
pub use self::step::{Step, StepError};
pub use self::step_call::StepCall;
pub use self::value::Value;
#[cfg(feature = "directory")]
pub use self::workflows::Workflows;
pub use crate::saga::flow::{Cause, State, Status};
pub use crate::saga::{Record, Resolution};
