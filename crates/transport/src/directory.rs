//! Runs one core on a data directory, without a port.
//!
//! A core that starts on the wrong directory, or on one that has lost records, can break its
//! promises. Each directory is therefore locked, and names its *owner*. A start after data loss
//! needs the operator's consent, through [`Config::accept_lost_records`].
//!
//! [`Runner`] does all of this, and drives the core on a thread. A host, which also has peers, uses
//! the parts: [`OwnDirectory`], [`open_log`] and [`Health`].

mod abandoned;
mod config;
mod error;
mod health;
mod log;
mod own;
mod runner;
mod settings_error;
mod user_runtime;

pub use self::config::Config;
pub use self::error::{BoxError, StartError, StopError};
pub use self::health::{Health, Observed};
pub use self::log::{Opened, open_log};
pub use self::own::{OwnDirectory, PEERS_FILE};
pub use self::runner::{POSTED_COMMANDS_MAX, Runner, STACK_BYTES, Start};
pub use self::settings_error::ConfigError;
pub use self::user_runtime::user_runtime;
