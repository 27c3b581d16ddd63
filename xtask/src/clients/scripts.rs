//! Runs the Python and Node.js programs in the directory `drivers` of a system.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Context, files, install, process};

/// The paths of the programs and of their libraries.
pub(super) struct Scripts {
    drivers: PathBuf,
    python: String,
    python_packages: PathBuf,
    node_modules: PathBuf,
}

impl Scripts {
    /// Installs the packages of PyPI and of npm that the programs of `system` need.
    pub(super) fn install(
        context: &Context<'_>,
        system: &str,
        pip: &[&str],
        npm: &[&str],
    ) -> Result<Self, String> {
        let installer = &context.installer;
        fs::create_dir_all(&installer.directory).map_err(files::error_at(&installer.directory))?;
        let python = install::python(&installer.directory)?;
        Ok(Self {
            drivers: context.root.join(format!("xtask/src/clients/{system}/drivers")),
            python_packages: installer.pip(&format!("{system}-python"), &python, pip)?,
            python,
            node_modules: installer.npm(&format!("{system}-node"), npm)?,
        })
    }

    /// Returns the command for the file `name`, to be run in `directory`.
    pub(super) fn command(&self, name: &str, directory: &Path) -> Command {
        let interpreter = if name.ends_with(".js") { "node" } else { &self.python };
        let mut command = process::isolated(interpreter, directory);
        command.env("PYTHONPATH", &self.python_packages).env("PYTHONDONTWRITEBYTECODE", "1");
        command.env("NODE_PATH", &self.node_modules).arg(self.drivers.join(name));
        command
    }
}
