//! The errors of configurations.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

/// Why a configuration cannot be used. Correct the setting that the error names. No error quotes a
/// value of a file, or a private key.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A setting has a value that cannot work.
    #[error("the setting `{key}` is invalid: {reason}")]
    Invalid {
        /// The name of the setting.
        key: &'static str,
        /// The mistake.
        reason: String,
    },
    /// A file with settings, certificates or a key cannot be read.
    #[error("cannot read {path}")]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// The file is no valid TOML.
    #[error("{path}:{line}: {reason}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The mistake.
        reason: String,
    },
    /// The file has an unknown key, or a value of the wrong type.
    #[error("{path}:{line}: `{key}`: {reason}")]
    Setting {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The key.
        key: String,
        /// The mistake.
        reason: &'static str,
    },
    /// A variable of the environment has a value of the wrong type.
    #[error("{name}: {reason}")]
    Variable {
        /// The variable.
        name: String,
        /// The mistake.
        reason: &'static str,
    },
    /// A setting without a default is missing.
    #[error("{path} lacks the setting `{key}`: add it, or set {variable}")]
    Missing {
        /// The file.
        path: PathBuf,
        /// The key.
        key: &'static str,
        /// The variable that can replace it.
        variable: String,
    },
}

impl ConfigError {
    /// Returns the message, followed by that of the system.
    #[cfg(all(test, feature = "toml"))]
    pub(crate) fn with_source(&self) -> String {
        match self {
            Self::File { source, .. } => format!("{self}: {source}"),
            _ => self.to_string(),
        }
    }
}

#[doc(hidden)]
impl From<quorate_transport::directory::ConfigError> for ConfigError {
    fn from(error: quorate_transport::directory::ConfigError) -> Self {
        use quorate_transport::directory::ConfigError as OfHost;

        match error {
            OfHost::File { path, source } => Self::File { path, source },
            OfHost::Syntax { path, line, reason } => Self::Syntax { path, line, reason },
            OfHost::Setting { path, line, key, reason } => {
                Self::Setting { path, line, key, reason }
            }
            OfHost::Variable { name, reason } => Self::Variable { name, reason },
            OfHost::Missing { path, key, variable } => Self::Missing { path, key, variable },
            other => Self::Invalid { key: "settings", reason: other.to_string() },
        }
    }
}
