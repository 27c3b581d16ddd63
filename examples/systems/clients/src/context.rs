//! The inputs that the cases of all systems share.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Choice;
use crate::install::Installer;

/// The places of sources and programs, and the choice of cases.
pub(crate) struct Context<'a> {
    pub(crate) root: &'a Path,
    pub(crate) target: PathBuf,
    pub(crate) installer: Installer,
    pub(crate) choice: &'a Choice,
}

impl Context<'_> {
    /// Returns the groups that `--case` selects. If there is none, prints the names of all.
    pub(crate) fn chosen<'g, G>(
        &self,
        system: &str,
        groups: &'g [G],
        name: fn(&G) -> &str,
    ) -> Vec<&'g G> {
        let text = self.choice.case.as_deref().unwrap_or_default().to_lowercase();
        let chosen: Vec<_> = groups.iter().filter(|group| name(group).contains(&text)).collect();
        if chosen.is_empty() {
            let names: Vec<_> = groups.iter().map(name).collect();
            println!("clients: the groups of {system} are {}", names.join(", "));
        }
        chosen
    }

    /// Builds a program of `examples/systems`, unless the environment `variable` has its path.
    pub(crate) fn server(&self, name: &str, variable: &str) -> Result<PathBuf, String> {
        if let Some(path) = env::var_os(variable).map(PathBuf::from) {
            let fail = |error| format!("{variable}={}: {error}", path.display());
            return path.canonicalize().map_err(fail);
        }

        self.build(name, &["--release", "--manifest-path", "examples/systems/Cargo.toml"])?;
        Ok(self.target.join("release").join(name))
    }

    /// Builds the tool `quorate`.
    pub(crate) fn tool(&self) -> Result<PathBuf, String> {
        self.build("quorate", &["--package", "quorate-cli"])?;
        Ok(self.target.join("debug/quorate"))
    }

    fn build(&self, name: &str, options: &[&str]) -> Result<(), String> {
        let mut cargo =
            Command::new(env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo")));
        cargo.current_dir(self.root).args(["build", "--bin", name]).args(options);
        cargo.arg("--target-dir").arg(&self.target);
        if !cargo.status().is_ok_and(|status| status.success()) {
            return Err(format!("{name} cannot be built"));
        }
        Ok(())
    }
}
