//! The released programs that `cargo xtask compat` has built.

use std::env;
use std::path::{Path, PathBuf};

use crate::Failure;

/// The programs of one release.
#[derive(Debug)]
pub struct Release {
    commit: String,
    programs: PathBuf,
}

impl Release {
    /// Reads the variables `RELEASE` and `RELEASED_PROGRAMS`.
    ///
    /// # Errors
    ///
    /// If one of them is not set.
    pub fn from_environment() -> Result<Self, Failure> {
        let variable = |name| {
            env::var(name).map_err(|_| format!("{name} is not set: run `cargo xtask compat`"))
        };
        Ok(Self { commit: variable("RELEASE")?, programs: variable("RELEASED_PROGRAMS")?.into() })
    }

    /// Returns the commit.
    #[must_use]
    pub fn commit(&self) -> &str {
        &self.commit
    }

    /// Returns the released version of `today`, which is the path of a program.
    #[must_use]
    pub fn program(&self, today: &str) -> PathBuf {
        self.programs.join(Path::new(today).file_name().unwrap_or_default())
    }
}
