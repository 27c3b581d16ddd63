//! Child processes, for examples that kill a part of themselves.

#![expect(clippy::disallowed_methods, reason = "processes run in real time")]

use std::ffi::OsStr;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

/// Another process of the running program. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// The lines that the process has printed.
    lines: Receiver<String>,
}

impl Process {
    /// Starts the running program again, with `arguments`.
    ///
    /// # Errors
    ///
    /// The error of the system.
    pub fn start(arguments: &[&dyn AsRef<OsStr>]) -> io::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Self { child, lines })
    }

    /// Writes a line to the input of the process.
    ///
    /// # Errors
    ///
    /// If the process has ended.
    pub fn send(&mut self, line: &str) -> io::Result<()> {
        writeln!(self.child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?, "{line}")
    }

    /// Skips the output of the process until a line begins with `prefix`. Returns the rest of that
    /// line. Blocks the thread meanwhile.
    ///
    /// # Errors
    ///
    /// If the process ends without such a line, or prints none within 30 seconds.
    pub fn wait_for(&mut self, prefix: &str) -> io::Result<String> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let line = self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let line = line.map_err(|why| io::Error::other(format!("no `{prefix}`: {why}")))?;
            if let Some(rest) = line.strip_prefix(prefix) {
                return Ok(rest.to_owned());
            }
        }
    }

    /// Kills the process, on Unix with `SIGKILL`, and waits for its end.
    ///
    /// # Errors
    ///
    /// If the process had ended before.
    pub fn kill(&mut self) -> io::Result<()> {
        if let Some(status) = self.child.try_wait()? {
            return Err(io::Error::other(format!("the process has ended by itself: {status}")));
        }
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    /// Sends a signal to the process: `STOP` suspends it, and `CONT` resumes it.
    ///
    /// # Errors
    ///
    /// If the system has no Unix shell, or no such signal.
    pub fn signal(&self, name: &str) -> io::Result<()> {
        let command = format!("kill -{name} {}", self.child.id());
        match Command::new("sh").args(["-c", &command]).status() {
            Ok(status) if status.success() => Ok(()),
            _ => Err(io::Error::other(format!("`{command}` failed: it needs a Unix shell"))),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.kill();
    }
}

/// Passes each line of the parent to `handle`, in a new thread. Ends this process when its parent
/// has ended.
pub fn follow_parent(handle: impl FnMut(String) + Send + 'static) {
    thread::spawn(move || {
        io::stdin().lines().map_while(Result::ok).for_each(handle);
        std::process::exit(0)
    });
}

/// The longest wait for a line. It is long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);
