//! Running other programs.

use std::env;
use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns a command for the cargo that started this program, with `root` as its folder.
#[must_use]
pub fn cargo(root: &Path) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo")));
    command.current_dir(root);
    forget_own_package(&mut command);
    command
}

/// Removes the variables that `cargo run` has set for this program. The build script of `ring`
/// depends on them, so a cargo that inherits them would build nearly everything again.
pub(crate) fn forget_own_package(command: &mut Command) {
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_MANIFEST_") || text.starts_with("CARGO_PKG_") {
            command.env_remove(&name);
        }
    }
}

/// Returns the same command with the lowest priority, so that it only uses idle processors.
#[must_use]
pub fn nice(command: Command) -> Command {
    if !cfg!(unix) {
        return command;
    }

    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
    if let Some(folder) = command.get_current_dir() {
        nice.current_dir(folder);
    }
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    nice
}

/// Runs the command without showing its output, and returns whether it succeeds.
#[must_use]
pub fn answers(command: &mut Command) -> bool {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    quiet.status().is_ok_and(|status| status.success())
}

/// Returns the output of git, or `None` if it fails.
#[must_use]
pub fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).current_dir(root).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the output of a command, or an error if it fails.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?}: {}", output.status));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs the program and shows its output. Returns whether it succeeded, and the output.
///
/// # Errors
///
/// If the program cannot be started or its output cannot be read.
pub fn shown(command: &mut Command) -> io::Result<(bool, String)> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let stdout = child.stdout.take().expect("the output is piped");
    let mut text = String::new();
    for line in BufReader::new(stdout).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        println!("{line}");
        text.push_str(&line);
        text.push('\n');
    }
    Ok((child.wait()?.success(), text))
}

/// Returns how many tests ran, from the output of the test runner.
#[must_use]
pub fn tests_run(output: &str) -> u64 {
    let counts = output.lines().filter_map(|line| {
        let (count, word) = line.strip_prefix("running ")?.split_once(' ')?;
        word.starts_with("test").then(|| count.parse::<u64>().ok())?
    });
    counts.sum()
}

/// Runs `command`, whose output is shown. `name` says what it is in an error.
pub(crate) fn succeed(command: &mut Command, name: &str) -> Result<(), String> {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{name} has ended with {status}")),
        Err(error) => Err(format!("cannot start {name}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tests_of_all_runs_are_counted() {
        assert_eq!(tests_run("running 2 tests\ntest a ... ok\n\nrunning 1 test\n"), 3);
        assert_eq!(tests_run("running 0 tests\n"), 0);
        assert_eq!(tests_run("running late\n"), 0);
    }

    #[test]
    fn shown_output_is_also_returned() {
        let (is_good, text) = shown(Command::new("git").arg("--version")).expect("git is here");
        assert!(is_good && text.starts_with("git version"), "{text}");
        assert!(!answers(&mut Command::new("no-such-program-anywhere")));
    }
}
