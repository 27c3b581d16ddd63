//! Builds and runs `examples/systems/clients`, which tests the systems with outside clients.

use std::env::consts::EXE_SUFFIX;
use std::path::Path;
use std::process::{Command, ExitCode};

use crate::metadata::Metadata;
use crate::shell;

/// Runs the program with `arguments`, and returns its exit code. It reports its own errors.
///
/// # Errors
///
/// If the program cannot be built or started.
pub fn run(root: &Path, arguments: &[String]) -> Result<ExitCode, String> {
    let status = build(root)?.args(arguments).status();
    let status = status.map_err(|error| format!("clients cannot be started: {error}"))?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Installs `program` for a comparison of speed, and passes its paths in `variables`.
pub(crate) fn install(
    root: &Path,
    program: &str,
    variables: &[&str],
    comparison: &mut Command,
) -> Result<(), String> {
    let (is_installed, output) = shell::shown(build(root)?.arg(format!("--install-{program}")))
        .map_err(|error| format!("clients cannot be started: {error}"))?;
    if !is_installed {
        return Err(format!("{program} cannot be installed"));
    }

    for name in variables {
        let path = output.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        comparison.env(name, path.ok_or_else(|| format!("clients has printed no {name}"))?);
    }
    Ok(())
}

/// Builds the program, and returns a command that runs it.
fn build(root: &Path) -> Result<Command, String> {
    let target = Metadata::read(root)?.target_directory;
    let mut cargo = shell::cargo(root);
    cargo.args(["build", "--quiet", "--manifest-path", "examples/systems/clients/Cargo.toml"]);
    if !cargo.arg("--target-dir").arg(&target).status().is_ok_and(|status| status.success()) {
        return Err("clients cannot be built".into());
    }

    let mut program = Command::new(target.join(format!("debug/clients{EXE_SUFFIX}")));
    program.arg("--root").arg(root).arg("--target").arg(target);
    Ok(program)
}
