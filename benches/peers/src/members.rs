//! Three child processes that are members of a cluster, and run their own callers.

use std::env;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::children::Children;
use crate::node::cluster::{FOLDER, free_addresses};

/// Members that answer each line with their role. They are killed when this value is dropped.
pub struct Processes {
    children: Children,
    leader: usize,
    directory: TempDir,
}

impl Processes {
    /// Starts this program three times, with `child ARGUMENTS.. ID ADDRESSES DIRECTORY`.
    pub fn start(arguments: &[&str]) -> io::Result<Self> {
        let directory = tempfile::tempdir_in(FOLDER)?;
        let mut processes = Self { children: Children::default(), leader: 0, directory };
        let addresses = free_addresses(3).join(",");
        for id in ["1", "2", "3"] {
            let mut command = Command::new(env::current_exe()?);
            command.arg("child").args(arguments).args([id, &addresses]);
            command.arg(processes.directory.path().join(id));
            processes.children.push(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        }
        Ok(processes)
    }

    /// Sends each member the line for its index, and waits for all answers.
    pub fn command(&mut self, line: impl Fn(usize) -> String) -> io::Result<()> {
        for (index, child) in self.children.iter_mut().enumerate() {
            let input = child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
            writeln!(input, "{}", line(index))?;
        }
        for (index, child) in self.children.iter_mut().enumerate() {
            // A member prints one line for each request, so the reader buffers nothing else.
            let output = child.stdout.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
            match BufReader::new(output).lines().next().transpose()?.as_deref() {
                Some("leader") => self.leader = index,
                Some(_) => {}
                None => return Err(io::Error::other("a member has failed")),
            }
        }
        Ok(())
    }

    /// Returns the index of the member that last answered `leader`, or 0.
    pub const fn leader(&self) -> usize {
        self.leader
    }
}
