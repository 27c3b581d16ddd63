//! Reads settings from TOML and the environment, for hosts, nodes and clients.

mod error;
#[cfg(feature = "toml")]
mod file;
mod reader;
#[cfg(feature = "tls")]
mod tls;
mod value;

pub use error::ConfigError;
pub use reader::Reader;
pub use value::Value;
