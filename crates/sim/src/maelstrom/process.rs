//! Runs node programs as child processes, with three threads for each and limits on their output.
//!
//! ```text
//! run -- sent, bounded --> writer -- stdin  --> program
//! run <-- said, bounded -- reader <- stdout --    |
//!         last lines    <- stderr thread <--------+
//! ```

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::Builder;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::message::{Message, MessageError};

/// How to start a node program.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Program {
    pub(super) path: PathBuf,
    pub(super) arguments: Vec<OsString>,
    pub(super) environment: Vec<(OsString, OsString)>,
}

/// A message from a node, or the end of its output.
#[derive(Debug)]
pub(super) enum Said {
    Message(Message),
    Unreadable(MessageError),
    Ended,
}

/// All nodes of a run. Dropping this value ends them.
#[derive(Debug, Default)]
pub(super) struct Nodes {
    nodes: Vec<Node>,
    grace: Duration,
    has_ended: bool,
}

#[derive(Debug)]
struct Node {
    child: Child,
    input: Option<SyncSender<String>>,
    stderr: Arc<Mutex<VecDeque<String>>>,
}

/// The error for a node that does not read its input.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Full;

impl Nodes {
    pub(super) fn new(grace: Duration) -> Self {
        Self { nodes: Vec::new(), grace, has_ended: false }
    }

    /// Starts another node. Its messages are sent to `said` with its index.
    pub(super) fn start(
        &mut self,
        program: &Program,
        said: SyncSender<(usize, Said)>,
        max_queue: usize,
    ) -> io::Result<()> {
        // A name without a folder would only be searched in `PATH`.
        let is_here = program.path.components().count() == 1 && program.path.is_file();
        let path = if is_here { Path::new(".").join(&program.path) } else { program.path.clone() };
        let mut command = Command::new(path);
        command
            .args(&program.arguments)
            .envs(program.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let mut child = command.spawn()?;
        let index = self.nodes.len();
        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        let stderr = child.stderr.take();
        let (input, lines) = sync_channel(max_queue);
        let tail = Arc::new(Mutex::new(VecDeque::new()));
        // From here on, dropping `self` ends the child, even if a thread cannot be started.
        self.nodes.push(Node { child, input: Some(input), stderr: Arc::clone(&tail) });
        if let Some(stdin) = stdin {
            thread(index, "in", move || write(stdin, &lines))?;
        }
        if let Some(stdout) = stdout {
            thread(index, "out", move || read(BufReader::new(stdout), index, &said))?;
        }
        if let Some(stderr) = stderr {
            thread(index, "err", move || keep_last(BufReader::new(stderr), &tail))?;
        }
        Ok(())
    }

    /// Sends a line to a node. Lines for a node that has ended are dropped.
    pub(super) fn send(&self, index: usize, line: String) -> Result<(), Full> {
        let Some(input) = &self.nodes[index].input else { return Ok(()) };
        match input.try_send(line) {
            Ok(()) | Err(TrySendError::Disconnected(_)) => Ok(()),
            Err(TrySendError::Full(_)) => Err(Full),
        }
    }

    /// Returns the exit status of a node if it ends within the grace period.
    #[expect(clippy::disallowed_methods, reason = "processes run in real time")]
    pub(super) fn status(&mut self, index: usize) -> Option<ExitStatus> {
        let deadline = Instant::now() + self.grace;
        loop {
            let status = self.nodes[index].child.try_wait().ok()?;
            if status.is_some() || deadline <= Instant::now() {
                return status;
            }
            std::thread::sleep(POLL);
        }
    }

    /// Returns the last lines that a node has written to standard error.
    pub(super) fn stderr(&self, index: usize) -> Vec<String> {
        self.nodes[index].stderr.lock().iter().cloned().collect()
    }

    /// Ends all nodes and the processes that they have started. Returns the nodes that had to be
    /// killed.
    #[expect(clippy::disallowed_methods, reason = "processes run in real time")]
    pub(super) fn end(&mut self) -> Vec<usize> {
        // Kill each group only once: its id may be reused later.
        if std::mem::replace(&mut self.has_ended, true) {
            return Vec::new();
        }
        for node in &mut self.nodes {
            node.input = None;
        }
        let deadline = Instant::now() + self.grace;
        let has_ended = |node: &mut Node| !matches!(node.child.try_wait(), Ok(None));
        while !self.nodes.iter_mut().all(has_ended) && Instant::now() < deadline {
            std::thread::sleep(POLL);
        }
        let all = self.nodes.iter_mut().enumerate();
        let lingering: Vec<usize> =
            all.filter_map(|(index, node)| (!has_ended(node)).then_some(index)).collect();
        self.kill_groups();
        for index in &lingering {
            let child = &mut self.nodes[*index].child;
            _ = child.kill();
            _ = child.wait();
        }
        lingering
    }

    /// Kills the remaining processes of all groups. Groups without processes are not an error.
    fn kill_groups(&self) {
        if cfg!(unix) && !self.nodes.is_empty() {
            let groups = self.nodes.iter().map(|node| format!("-{}", node.child.id()));
            _ = Command::new("kill")
                .args(["-KILL", "--"])
                .args(groups)
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status();
        }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.end();
    }
}

fn thread(index: usize, name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    Builder::new().name(format!("n{} {name}", index + 1)).spawn(work).map(drop)
}

/// Writes lines until all senders are dropped or the node has ended. Available lines are written
/// together.
fn write(stdin: ChildStdin, lines: &Receiver<String>) {
    let mut output = BufWriter::new(stdin);
    while let Ok(line) = lines.recv() {
        let mut next = Some(line);
        while let Some(mut line) = next {
            line.push('\n');
            if output.write_all(line.as_bytes()).is_err() {
                return;
            }
            next = lines.try_recv().ok();
        }
        if output.flush().is_err() {
            return;
        }
    }
}

fn read(mut stdout: BufReader<impl io::Read>, index: usize, said: &SyncSender<(usize, Said)>) {
    loop {
        let what = match Message::read(&mut stdout) {
            Ok(Some(message)) => Said::Message(message),
            Ok(None) => Said::Ended,
            Err(error) => Said::Unreadable(error),
        };
        let is_last = !matches!(what, Said::Message(_));
        if said.send((index, what)).is_err() || is_last {
            return;
        }
    }
}

fn keep_last(mut stderr: BufReader<impl io::Read>, tail: &Mutex<VecDeque<String>>) {
    let mut line = Vec::new();
    loop {
        line.clear();
        let mut limited = (&mut stderr).take(STDERR_LINE_BYTES_MAX);
        if !matches!(limited.read_until(b'\n', &mut line), Ok(1..)) {
            return;
        }
        let mut tail = tail.lock();
        if tail.len() == STDERR_LINES_MAX {
            tail.pop_front();
        }
        tail.push_back(String::from_utf8_lossy(&line).trim_end().to_owned());
    }
}

/// The interval at which processes are checked for their end: too short for users to notice.
const POLL: Duration = Duration::from_millis(5);
/// The number of lines that fit on a screen.
const STDERR_LINES_MAX: usize = 20;
/// Longer lines are split.
const STDERR_LINE_BYTES_MAX: u64 = 1024;

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "processes run in real time")]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    /// This program, as one that does nothing for a minute.
    fn sleeper() -> Program {
        let name = "maelstrom::process::tests::sleeps_if_it_is_a_child";
        Program {
            path: std::env::current_exe().expect("this program has a path"),
            arguments: ["--exact", name].map(OsString::from).to_vec(),
            environment: vec![(CHILD.into(), "1".into())],
        }
    }

    const CHILD: &str = "QUORATE_SLEEPS";

    #[test]
    fn sleeps_if_it_is_a_child() {
        if std::env::var_os(CHILD).is_some() {
            std::thread::sleep(Duration::from_secs(60));
        }
    }

    #[test]
    fn no_process_outlives_a_panic() {
        let mut id = 0;
        let result = catch_unwind(AssertUnwindSafe(|| {
            let (says, _said) = sync_channel(1);
            let mut nodes = Nodes::new(Duration::from_millis(50));
            nodes.start(&sleeper(), says, 1).expect("this program starts");
            id = nodes.nodes[0].child.id();
            panic!("in the middle of a run");
        }));
        assert!(result.is_err() && id != 0);
        assert!(!is_there(id), "process {id} is still there");
    }

    /// Returns whether a process is there, where that can be seen.
    fn is_there(id: u32) -> bool {
        Path::new("/proc").exists() && Path::new(&format!("/proc/{id}")).exists()
    }
}
