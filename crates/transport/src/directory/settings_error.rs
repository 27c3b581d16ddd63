//! The errors of settings files.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

/// Why the settings cannot be read. Errors name the setting, but never quote its value, which may
/// be a secret.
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
    /// The file cannot be read.
    #[error("cannot read {path}")]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// The file is not valid TOML.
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
    /// An environment variable has a value of the wrong type.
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
