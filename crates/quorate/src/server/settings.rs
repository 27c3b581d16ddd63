//! Reads settings from TOML and the environment, for hosts and clients.

#[cfg(feature = "toml")]
mod file;
mod reader;
#[cfg(feature = "tls")]
mod tls;
mod value;
#[cfg(feature = "toml")]
mod variables;

pub(crate) use quorate_transport::directory::ConfigError;
pub use reader::Reader;
pub use value::{ToValue, Value};
