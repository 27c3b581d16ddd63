#![doc = include_str!("workflow/manual.md")]

#[cfg(feature = "hosted")]
mod config;
mod crash_test;
mod error;
mod failed;
mod functions;
#[cfg(feature = "hosted")]
mod handle;
mod history;
#[doc(hidden)]
pub mod internal;
mod pending;
mod replay;
mod saga;
mod step;
mod step_call;
mod tape;
mod value;
#[cfg(feature = "hosted")]
mod workflows;

#[cfg(feature = "hosted")]
pub use quorate_host::{StartError, StopError};
pub use quorate_transport::TraceContext;

#[cfg(feature = "hosted")]
pub use self::config::Config;
pub use self::crash_test::{CrashTest, Run};
pub use self::error::Error;
pub use self::failed::Failed;
pub use self::functions::Functions;
#[cfg(feature = "hosted")]
pub use self::handle::Handle;
pub use self::history::{Entry, EntryKind};
pub use self::saga::{Saga, SignalWait, days};
pub use self::step::{Step, StepError};
pub use self::step_call::StepCall;
pub use self::value::Value;
#[cfg(feature = "hosted")]
pub use self::workflows::Workflows;
pub use crate::saga::Resolution;
pub use crate::saga::flow::{Cause, State, Status};
