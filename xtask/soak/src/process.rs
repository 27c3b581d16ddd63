//! Child processes that end with their parent.

use std::ffi::OsStr;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::{env, io};

use rustix::process::{Pid, Signal, getppid, kill_process};

/// Another process of this program. Dropping it kills the process.
pub(crate) struct Process(Child);

impl Process {
    /// Starts this program again. Only the main thread may call this, because Linux ends the child
    /// with the thread that has started it.
    pub(crate) fn start(arguments: &[&dyn AsRef<OsStr>], errors: Stdio) -> io::Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.args(arguments).env(PARENT, std::process::id().to_string());
        // Each arena of glibc keeps its own peak. With one for each thread, resident memory creeps
        // up for a long time without any leak.
        command.env("MALLOC_ARENA_MAX", "1");
        command.stdin(Stdio::null()).stderr(errors).spawn().map(Self)
    }

    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Returns the status if the process has ended.
    pub(crate) fn ending(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.try_wait()
    }

    pub(crate) fn wait(&mut self) -> io::Result<ExitStatus> {
        self.0.wait()
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Lets the kernel kill this process when its parent ends, if it is a [`Process`]. A suspended
/// process could not notice the end of its parent by itself.
pub(crate) fn end_with_parent() -> io::Result<()> {
    let Ok(parent) = env::var(PARENT) else { return Ok(()) };
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    if Pid::as_raw(getppid()).to_string() == parent {
        Ok(())
    } else {
        Err(io::Error::other("the parent has ended"))
    }
}

/// The environment variable with the id of the parent.
const PARENT: &str = "SOAK_PARENT";
