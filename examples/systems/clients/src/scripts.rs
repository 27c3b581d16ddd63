//! Runs the Python and Node.js programs in the directory `drivers` of a system.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

use crate::process::Output;
use crate::report::{Report, ensure};
use crate::{Context, files, install, process};

/// The paths of the programs and of their libraries.
pub(crate) struct Scripts {
    drivers: PathBuf,
    python: String,
    python_packages: PathBuf,
    node_modules: Option<PathBuf>,
}

impl Scripts {
    /// Installs the Python and Node.js packages that the programs of `system` need.
    pub(crate) fn install(
        context: &Context<'_>,
        system: &str,
        pip: &[&str],
        npm: &[&str],
    ) -> Result<Self, String> {
        let installer = &context.installer;
        fs::create_dir_all(&installer.directory).map_err(files::error_at(&installer.directory))?;
        let python = install::python(&installer.directory)?;
        let node_modules = match npm {
            [] => None,
            packages => Some(installer.npm(&format!("{system}-node"), packages)?),
        };
        Ok(Self {
            drivers: context.root.join(format!("examples/systems/clients/src/{system}/drivers")),
            python_packages: installer.pip(&format!("{system}-python"), &python, pip)?,
            python,
            node_modules,
        })
    }

    /// Returns the command for the file `name`, to be run in `directory`.
    pub(crate) fn command(&self, name: &str, directory: &Path) -> Command {
        let interpreter = if name.ends_with(".js") { "node" } else { &self.python };
        let mut command = process::isolated(interpreter, directory);
        command.env("PYTHONPATH", &self.python_packages).env("PYTHONDONTWRITEBYTECODE", "1");
        command.envs(self.node_modules.as_ref().map(|path| ("NODE_PATH", path)));
        command.arg(self.drivers.join(name));
        command
    }
}

/// Reports the cases that `script` has judged itself, and has printed as lines of JSON.
pub(crate) fn report_cases(
    script: &str,
    output: Output,
    report: &mut Report,
) -> Result<(), String> {
    for line in output.stdout.lines() {
        let verdict: Verdict = serde_json::from_str(line).map_err(|it| format!("{line}: {it}"))?;
        report.case(&verdict.name, verdict.failure.map_or(Ok(()), Err));
    }
    ensure(!output.success()?.is_empty(), &format!("{script} has run no case"))
}

#[derive(Deserialize)]
struct Verdict {
    name: String,
    failure: Option<String>,
}
