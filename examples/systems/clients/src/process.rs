//! Runs programs with time limits, and with their output in files.

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Sender};
use std::thread;

use quorate_harness::{Signal, wait};

use crate::files;
use crate::report::{ensure, ensure_contains};

/// A child process, which is killed when this value is dropped.
///
/// The child stays in our process group, so Ctrl-C reaches it too.
pub(crate) struct Process {
    name: String,
    child: quorate_harness::Process,
    input: Option<Sender<String>>,
    stdout: PathBuf,
    stderr: PathBuf,
}

/// The result of a process that has ended.
pub(crate) struct Output {
    /// `None` if a signal has ended the process.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Process {
    /// Starts `command`. Its output goes to numbered files in its working directory.
    pub(crate) fn start(name: &str, command: &mut Command) -> Result<Self, String> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let directory = command.get_current_dir().ok_or("a command has no working directory")?;
        let stdout = directory.join(format!("{name}-{number:05}.out"));
        let stderr = stdout.with_extension("err");
        command.stdout(File::create(&stdout).map_err(files::error_at(&stdout))?);
        command.stderr(File::create(&stderr).map_err(files::error_at(&stderr))?);
        let spawned = quorate_harness::Process::spawn(command.stdin(Stdio::piped()));
        let mut child = spawned.map_err(|error| error.to_string())?;

        let mut stdin = child.take_input().expect("the input is piped");
        let (input, texts) = mpsc::channel::<String>();
        #[expect(clippy::disallowed_methods, reason = "a full pipe must not block the caller")]
        thread::spawn(move || texts.iter().try_for_each(|text| stdin.write_all(text.as_bytes())));
        Ok(Self { name: name.to_owned(), child, input: Some(input), stdout, stderr })
    }

    /// Closes the input, and waits at most `seconds` for the end.
    pub(crate) fn finish(mut self, seconds: u64) -> Result<Output, String> {
        self.input = None;
        self.wait(seconds)
    }

    /// Sends SIGTERM, and waits for the end.
    pub(crate) fn interrupt(mut self) -> Result<Output, String> {
        self.ensure_running()?;
        // A background job of a shell passes on to its children that SIGINT is ignored.
        self.signal(Signal::Terminate)?;
        self.wait(COMMAND_SECONDS)
    }

    pub(crate) fn ensure_running(&mut self) -> Result<(), String> {
        let Some(status) = self.child.try_wait().map_err(|error| error.to_string())? else {
            return Ok(());
        };
        let stderr = files::read(&self.stderr)?;
        Err(format!("{} has ended with {status}: {}", self.name, last_lines(&stderr)))
    }

    /// Appends `text` to the input.
    pub(crate) fn send(&self, text: &str) -> Result<(), String> {
        let is_sent = self.input.as_ref().is_some_and(|input| input.send(text.to_owned()).is_ok());
        ensure(is_sent, &format!("{} has closed its input", self.name))
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<(), String> {
        self.child.signal(signal).map_err(|error| format!("{}: {error}", self.name))
    }

    /// Returns the standard output so far.
    pub(crate) fn stdout(&self) -> Result<String, String> {
        files::read(&self.stdout)
    }

    /// Waits until the standard output contains `text`.
    pub(crate) fn wait_for(&self, text: &str) -> Result<(), String> {
        wait::until(COMMAND_SECONDS, || ensure_contains(&self.stdout()?, text))
    }

    fn wait(&mut self, seconds: u64) -> Result<Output, String> {
        let ended = self.child.wait_within(seconds);
        let status = ended.map_err(|error| format!("{}: {error}", self.name))?;
        let stderr = files::read(&self.stderr)?;
        Ok(Output { code: status.code(), stdout: self.stdout()?, stderr })
    }
}

impl Output {
    /// Returns the standard output if the exit code is 0.
    pub(crate) fn success(self) -> Result<String, String> {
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
pub(crate) fn isolated(program: impl AsRef<OsStr>, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(directory).env_clear().env("HOME", directory);
    command.env("PATH", env::var_os("PATH").unwrap_or_default());
    command
}

/// Runs a short command that must succeed, and returns its standard output.
pub(crate) fn run(name: &str, command: &mut Command) -> Result<String, String> {
    let output = Process::start(name, command)?.finish(COMMAND_SECONDS)?;
    output.success().map_err(|why| format!("{name}: {why}"))
}

fn last_lines(text: &str) -> String {
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(3)..].join("\n")
}

/// The time limit of a command that usually needs less than a second.
pub(crate) const COMMAND_SECONDS: u64 = 30;
