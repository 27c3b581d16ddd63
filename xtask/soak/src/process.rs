//! Children that end with their parent even while they are suspended.

use std::ffi::OsStr;
use std::process::Command;
use std::{env, io};

/// Returns a command that runs this program again. Only the main thread may start it, because Linux
/// ends the child with the thread that has started it.
pub(crate) fn command(arguments: &[&dyn AsRef<OsStr>]) -> io::Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.args(arguments).env(PARENT, std::process::id().to_string());
    // Each arena of glibc keeps its own peak. With one for each thread, resident memory creeps up
    // for a long time without any leak.
    command.env("MALLOC_ARENA_MAX", "1");
    Ok(command)
}

/// Lets the kernel kill this process when its parent ends, if it comes from [`command`]. A
/// suspended process could not notice the end of its parent by itself.
#[cfg(target_os = "linux")]
pub(crate) fn end_with_parent() -> io::Result<()> {
    use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

    let Ok(parent) = env::var(PARENT) else { return Ok(()) };
    set_parent_process_death_signal(Some(Signal::KILL))?;
    if Pid::as_raw(getppid()).to_string() == parent {
        Ok(())
    } else {
        Err(io::Error::other("the parent has ended"))
    }
}

/// The environment variable with the id of the parent.
const PARENT: &str = "SOAK_PARENT";
