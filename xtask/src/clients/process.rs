//! Runs programs with time limits, and with their output in files.

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Sender};
use std::thread;

use super::files;
use super::report::{ensure, ensure_contains};
use crate::shell;
use crate::wait;

/// A child process, which is killed when this value is dropped.
///
/// The child stays in our process group, so Ctrl-C reaches it too.
pub(super) struct Process {
    name: String,
    child: Child,
    input: Option<Sender<String>>,
    stdout: PathBuf,
    stderr: PathBuf,
}

/// The result of a process that has ended.
pub(super) struct Output {
    /// `None` if a signal has ended the process.
    pub(super) code: Option<i32>,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

impl Process {
    /// Starts `command`. Its output goes to numbered files in its working directory.
    pub(super) fn start(name: &str, command: &mut Command) -> Result<Self, String> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let directory = command.get_current_dir().ok_or("a command has no working directory")?;
        let stdout = directory.join(format!("{name}-{number:05}.out"));
        let stderr = stdout.with_extension("err");
        command.stdout(File::create(&stdout).map_err(files::error_at(&stdout))?);
        command.stderr(File::create(&stderr).map_err(files::error_at(&stderr))?);
        let spawned = command.stdin(Stdio::piped()).spawn();
        let mut child = spawned.map_err(files::error_at(command.get_program().as_ref()))?;

        let mut stdin = child.stdin.take().expect("the input is piped");
        let (input, texts) = mpsc::channel::<String>();
        #[expect(clippy::disallowed_methods, reason = "a full pipe must not block the caller")]
        thread::spawn(move || texts.iter().try_for_each(|text| stdin.write_all(text.as_bytes())));
        Ok(Self { name: name.to_owned(), child, input: Some(input), stdout, stderr })
    }

    /// Closes the input, and waits at most `seconds` for the end.
    pub(super) fn finish(mut self, seconds: u64) -> Result<Output, String> {
        self.input = None;
        self.wait(seconds)
    }

    /// Sends SIGTERM, and waits for the end.
    pub(super) fn interrupt(mut self) -> Result<Output, String> {
        self.ensure_running()?;
        // A background job of a shell passes on to its children that SIGINT is ignored.
        signal(self.child.id(), "TERM")?;
        self.wait(COMMAND_SECONDS)
    }

    pub(super) fn ensure_running(&mut self) -> Result<(), String> {
        let Some(status) = self.child.try_wait().map_err(|error| error.to_string())? else {
            return Ok(());
        };
        let stderr = files::read(&self.stderr)?;
        Err(format!("{} has ended with {status}: {}", self.name, last_lines(&stderr)))
    }

    /// Appends `text` to the input.
    pub(super) fn send(&self, text: &str) -> Result<(), String> {
        let is_sent = self.input.as_ref().is_some_and(|input| input.send(text.to_owned()).is_ok());
        ensure(is_sent, &format!("{} has closed its input", self.name))
    }

    pub(super) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the standard output so far.
    pub(super) fn stdout(&self) -> Result<String, String> {
        files::read(&self.stdout)
    }

    /// Waits until the standard output contains `text`.
    pub(super) fn wait_for(&self, text: &str) -> Result<(), String> {
        wait::until(COMMAND_SECONDS, || ensure_contains(&self.stdout()?, text))
    }

    fn wait(&mut self, seconds: u64) -> Result<Output, String> {
        let status = wait::until(seconds, || {
            let status = self.child.try_wait().map_err(|error| error.to_string())?;
            status.ok_or_else(|| format!("{} still runs", self.name))
        })?;
        let stderr = files::read(&self.stderr)?;
        Ok(Output { code: status.code(), stdout: self.stdout()?, stderr })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only if the process is gone already.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

impl Output {
    /// Returns the standard output if the exit code is 0.
    pub(super) fn success(self) -> Result<String, String> {
        match self.code {
            Some(0) => Ok(self.stdout),
            Some(code) => Err(format!("exit code {code}: {}", last_lines(&self.stderr))),
            None => Err(format!("ended by a signal: {}", last_lines(&self.stderr))),
        }
    }
}

/// Returns a command that runs in `directory`, and inherits only `PATH`.
///
/// Variables such as `ETCDCTL_ENDPOINTS` or `KUBECONFIG` could lead a client to a real cluster.
pub(super) fn isolated(program: impl AsRef<OsStr>, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(directory).env_clear().env("HOME", directory);
    command.env("PATH", env::var_os("PATH").unwrap_or_default());
    command
}

/// Runs a short command that must succeed, and returns its standard output.
pub(super) fn run(name: &str, command: &mut Command) -> Result<String, String> {
    let output = Process::start(name, command)?.finish(COMMAND_SECONDS)?;
    output.success().map_err(|why| format!("{name}: {why}"))
}

/// Sends a signal, such as `INT`, to one process.
pub(super) fn signal(id: u32, name: &str) -> Result<(), String> {
    let is_sent = shell::answers(Command::new("sh").args(["-c", &format!("kill -s {name} {id}")]));
    ensure(is_sent, &format!("SIG{name} cannot be sent to process {id}"))
}

fn last_lines(text: &str) -> String {
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(3)..].join("\n")
}

/// The time limit of a command that usually needs less than a second.
pub(super) const COMMAND_SECONDS: u64 = 30;
