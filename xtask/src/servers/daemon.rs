//! A server process that ends with the process that has started it.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{env, io, thread};

use tempfile::TempDir;

/// A shell that runs the server, and signals it when the input of the shell ends.
#[derive(Debug)]
pub(super) struct Daemon(Child);

/// A temporary directory. Neither server runs as root, so root gives it to the user `nobody`.
#[derive(Debug)]
pub(super) struct Home {
    directory: TempDir,
    user: Option<u32>,
}

impl Home {
    pub(super) fn new() -> Self {
        let directory = TempDir::with_prefix("quorate-postgres-").expect("the disk has room");
        let user = hand_over(directory.path()).expect("root can change owners");
        Self { directory, user }
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.path()).env("LC_ALL", "C");
        #[cfg(unix)]
        if let Some(user) = self.user {
            use std::os::unix::process::CommandExt as _;
            command.uid(user).gid(user);
        }
        command
    }

    /// Starts `program`, and waits until its output has `ready`. `signal` ends it at once.
    #[expect(clippy::disallowed_methods, reason = "a process takes its time")]
    pub(super) fn spawn(
        &self,
        program: &Path,
        arguments: &[&str],
        ready: &str,
        signal: &str,
    ) -> Daemon {
        let log = self.path().join("log");
        let script = format!(r#""$@" & read signal; kill -s "${{signal:-{signal}}}" $!; wait"#);
        let mut shell = self.command(Path::new("sh"));
        shell.args(["-c", &script, "sh"]).arg(program).args(arguments);
        shell.stdin(Stdio::piped()).stdout(Stdio::null());
        shell.stderr(File::create(&log).expect("the disk has room"));
        let daemon = Daemon(shell.spawn().expect("sh starts"));
        let output = || String::from_utf8_lossy(&fs::read(&log).unwrap_or_default()).into_owned();
        for _ in 0..6000 {
            if output().contains(ready) {
                return daemon;
            }
            thread::sleep(Duration::from_millis(10));
        }
        panic!("{} has not started within a minute:\n{}", program.display(), output());
    }
}

impl Daemon {
    /// Ends the server with `signal` instead of its usual one.
    pub(super) fn end_with(self, signal: &str) {
        let mut input = self.0.stdin.as_ref().expect("the input is a pipe");
        writeln!(input, "{signal}").expect("the shell reads its input");
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // `wait` closes the input first.
        _ = self.0.wait();
    }
}

/// Returns a port below the ephemeral range, which no connection takes while its server is down.
#[must_use]
pub fn free_port() -> u16 {
    static NEXT: LazyLock<AtomicU64> = LazyLock::new(|| RandomState::new().hash_one(()).into());
    loop {
        let offset = u16::try_from(NEXT.fetch_add(1, Ordering::Relaxed) % 20_000);
        let port = 10_000 + offset.expect("the remainder is small");
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}

/// Looks for `program` on the path and then in `directories`, or reports the skipped test.
pub(super) fn find(program: &str, package: &str, directories: Vec<PathBuf>) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut files = env::split_paths(&path).chain(directories).map(|it| it.join(program));
    if cfg!(unix)
        && let Some(file) = files.find(|file| file.is_file())
    {
        return Some(file.canonicalize().unwrap_or(file));
    }
    let reason = format!("{program} is missing: install the package {package}");
    assert!(env::var_os("REQUIRE_POSTGRES").is_none(), "{reason}");
    // The test harness would hide the output of `eprintln`.
    let test = thread::current().name().unwrap_or_default().to_owned();
    _ = io::stderr().write_all(format!("skipped {test}: {reason}\n").as_bytes());
    None
}

#[cfg(unix)]
fn hand_over(directory: &Path) -> io::Result<Option<u32>> {
    use std::os::unix::fs::{MetadataExt as _, chown};

    const NOBODY: Option<u32> = Some(65_534);
    if fs::metadata(directory)?.uid() != 0 {
        return Ok(None);
    }
    chown(directory, NOBODY, NOBODY)?;
    Ok(NOBODY)
}

#[cfg(not(unix))]
fn hand_over(_: &Path) -> io::Result<Option<u32>> {
    Ok(None)
}
