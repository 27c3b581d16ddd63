//! Runs node programs that use Maelstrom's protocol, and checks the history of their clients.
//!
//! ```text
//!  clients   c1 c2 c3 c4 ..      call operations at a fixed rate, and record a history
//!             |  |  |  |         no latency, no loss
//!  programs  n1 n2 n3 n4 ..      one process each: JSON lines on standard input and output
//!             |  |  |  |         latency, partitions
//!  services  lin-kv seq-kv lww-kv lin-tso
//! ```
//!
//! Each program gets an `init` message, then `topology` in a broadcast, and then the requests of
//! its clients. After the last operation, partitions end and the nodes have time to recover.
//! Finally, each node is read once more. The same programs also run under Maelstrom.
//!
//! Node programs can use these services:
//!
//! | service | requests | guarantee |
//! |---|---|---|
//! | `lin-kv` | `read`, `write`, `cas` | linearizable |
//! | `seq-kv` | the same | sequential: a node may read old values, but never older than before |
//! | `lww-kv` | the same | eventually consistent: three replicas, on which the last write wins |
//! | `lin-tso` | `ts` | increasing numbers |
//!
//! The seed decides which of the allowed values a store returns.
//!
//! Processes run in real time, so a seed repeats the random choices, but not the run. All resources
//! have limits. A program that exceeds one ends the run, and the report names it: see
//! [`MisdeedKind`]. After a run, or a panic, all processes are ended. On Unix, this includes the
//! processes that a program has started, unless they left its process group.
//!
//! Maelstrom's pictures and proxies are not supported.
//!
//! Source: the documentation of Maelstrom (`doc/protocol.md`, `doc/workloads.md`,
//! `doc/services.md`).
//!
//! # From the command line
//!
//! The repository has a command-line runner and a sample node program:
//!
//! ```text
//! cargo build --release --examples --features examples && cd target/release/examples
//! ./sim_maelstrom -w broadcast --bin maelstrom_node --nodes 5 --nemesis partition
//! ```
//!
//! The report gives the messages per operation with and without reads, because reads usually need
//! no messages.

mod clients;
mod journal;
mod message;
mod network;
mod process;
mod report;
mod run;
mod services;
mod workloads;

use std::ffi::OsString;
use std::fs::File;
use std::io::BufWriter;
use std::path::PathBuf;
use std::time::Duration;

pub use self::message::{Body, MESSAGE_BYTES_MAX, Message, MessageError};
pub use self::network::{Counts, Distribution, LONGEST, Latency, Topology, UnknownName};
pub use self::report::{Latencies, Misdeed, MisdeedKind, Operations, Report, RunError, Verdict};
pub use self::workloads::Workload;

use self::process::Program;
use self::report::Judged;
use self::run::{Run, Stop};
use self::workloads::Plain;
use crate::check::transactions::ConsistencyModel;
use crate::history::lines;

/// The configuration of a run: the program, the number of nodes, and the operations of the clients.
///
/// # Ending the programs
///
/// To end a node, its input is closed first. If the program does not exit within the grace period,
/// it is killed. This also happens when a run panics.
///
/// On Unix, each program leads a process group of its own. The rest of the group is killed with it,
/// including processes that a script has started. Only processes that have left the group remain.
/// The groups are killed with the program `kill`, because the standard library has no function for
/// it, and this crate uses no `unsafe` code. If `kill` is missing, only the programs themselves are
/// ended. A Ctrl-C in a terminal does not reach the groups. If the run itself is killed, the
/// programs only notice the end of their input.
///
/// # Examples
///
/// ```no_run
/// use std::time::Duration;
///
/// use quorate_sim::maelstrom::{Runner, Verdict, Workload};
///
/// let report = Runner::new(Workload::Broadcast, "target/release/examples/maelstrom_node")
///     .nodes(25)
///     .rate(100.0)
///     .time(Duration::from_secs(20))
///     .latency(Duration::from_millis(100))
///     .partitions(true)
///     .run()?;
/// println!("{report}");
/// assert_eq!(report.verdict, Verdict::Valid);
/// # Ok::<(), quorate_sim::maelstrom::RunError>(())
/// ```
#[derive(Clone, Debug)]
#[must_use = "nothing runs before `run`"]
pub struct Runner {
    workload: Workload,
    program: Program,
    nodes: usize,
    clients: Option<usize>,
    rate: f64,
    time: Duration,
    latency: Latency,
    topology: Topology,
    has_partitions: bool,
    seed: u64,
    history: Option<PathBuf>,
    trace: Option<PathBuf>,
    model: ConsistencyModel,
    timeout: Duration,
    start_timeout: Duration,
    recovery: Duration,
    grace: Duration,
    max_queue: usize,
    max_per_second: u64,
}

impl Runner {
    /// Makes a run of one node for 10 s, with 10 operations per second and without latency. If
    /// `program` has no folder, it is searched in the current folder and then in `PATH`.
    pub fn new(workload: Workload, program: impl Into<PathBuf>) -> Self {
        Self {
            workload,
            program: Program { path: program.into(), ..Program::default() },
            nodes: 1,
            clients: None,
            rate: 10.0,
            time: Duration::from_secs(10),
            latency: Latency { mean: Duration::ZERO, distribution: Distribution::Constant },
            topology: Topology::default(),
            has_partitions: false,
            seed: 0,
            history: None,
            trace: None,
            model: ConsistencyModel::STRICT_SERIALIZABLE,
            timeout: Duration::from_secs(5),
            start_timeout: Duration::from_secs(10),
            recovery: Duration::from_secs(10),
            grace: Duration::from_secs(1),
            max_queue: 20_000,
            max_per_second: 50_000,
        }
    }

    /// Sets the command-line arguments of each node.
    pub fn arguments(mut self, arguments: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.program.arguments = arguments.into_iter().map(Into::into).collect();
        self
    }

    /// Sets an environment variable for each node.
    pub fn environment(mut self, name: impl Into<OsString>, value: impl Into<OsString>) -> Self {
        self.program.environment.push((name.into(), value.into()));
        self
    }

    /// Sets the number of nodes, which is at least 1.
    pub fn nodes(self, nodes: usize) -> Self {
        Self { nodes: nodes.max(1), ..self }
    }

    /// Sets the number of clients, which is at least 1 for each node. Each client has at most one
    /// open operation. Default: 2 for each node, and at least 10.
    ///
    /// If there are too few clients, they cannot reach the rate when replies are slow.
    pub fn clients(self, clients: usize) -> Self {
        Self { clients: Some(clients), ..self }
    }

    /// Sets how many operations all clients together start per second, from 0.001 to 10,000.
    pub fn rate(self, per_second: f64) -> Self {
        Self { rate: if per_second.is_nan() { 1.0 } else { per_second.clamp(1e-3, 1e4) }, ..self }
    }

    /// Sets for how long clients start operations. The run takes longer: the last operations may
    /// take up to the timeout, and the recovery and the final reads follow.
    pub fn time(self, time: Duration) -> Self {
        Self { time, ..self }
    }

    /// Sets the mean delay of messages between nodes, and between nodes and services. Default: 0.
    pub fn latency(mut self, mean: Duration) -> Self {
        self.latency.mean = mean;
        self
    }

    /// Sets the distribution of the delays. Default: constant.
    pub fn distribution(mut self, distribution: Distribution) -> Self {
        self.latency.distribution = distribution;
        self
    }

    /// Sets which nodes are neighbors in a broadcast.
    pub fn topology(self, topology: Topology) -> Self {
        Self { topology, ..self }
    }

    /// Sets whether the nodes are partitioned into random halves. Partitions last for the second
    /// and the fourth quarter of the time. If a quarter is longer than 10 s, they last for every
    /// other 10 s.
    pub fn partitions(self, has_partitions: bool) -> Self {
        Self { has_partitions, ..self }
    }

    /// Sets the seed of all random choices.
    pub fn seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    /// Sets the file that the history is written to, in the format of [`lines`].
    pub fn history(self, path: impl Into<PathBuf>) -> Self {
        Self { history: Some(path.into()), ..self }
    }

    /// Sets the file that a [`Recording`](crate::Recording) of all messages is written to.
    ///
    /// The recording is kept in memory until the run ends. Only its first million events are kept.
    pub fn trace(self, path: impl Into<PathBuf>) -> Self {
        Self { trace: Some(path.into()), ..self }
    }

    /// Sets the consistency model that transactions must satisfy. Default: strict serializability.
    pub fn model(self, model: ConsistencyModel) -> Self {
        Self { model, ..self }
    }

    /// Sets how long a client waits for a reply. Default: 5 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sets how long nodes may take to reply to `init` and `topology`. Default: 10 s.
    pub fn start_timeout(self, start_timeout: Duration) -> Self {
        Self { start_timeout, ..self }
    }

    /// Sets how long nodes may recover after partitions. Default: 10 s.
    ///
    /// Without partitions, the recovery ends as soon as no node has sent a message for about a
    /// second.
    pub fn recovery(self, recovery: Duration) -> Self {
        Self { recovery, ..self }
    }

    /// Sets how long nodes may take to exit after their input was closed. After that, they are
    /// killed. Default: 1 s.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Sets how many messages may wait for a node, and how many messages of a node may be in
    /// transit. Default: 20,000. Lower values end a run earlier if a node falls behind; higher
    /// values take more memory.
    pub fn max_queue(self, messages: usize) -> Self {
        Self { max_queue: messages, ..self }
    }

    /// Sets how many messages a node may write per second. Default: 50,000.
    pub fn max_per_second(self, messages: u64) -> Self {
        Self { max_per_second: messages, ..self }
    }

    /// Runs the nodes and clients, ends all processes, and checks the history.
    ///
    /// Takes the time that is set, plus at most the timeout, the recovery, the time for final reads
    /// and the grace period. The whole history is kept in memory. For workloads that read sets, its
    /// size grows with the square of the time.
    ///
    /// # Errors
    ///
    /// [`RunError`] if the program cannot be started, or a file cannot be written. Mistakes of the
    /// nodes are no errors, but part of the report.
    pub fn run(&self) -> Result<Report, RunError> {
        // Create the files before the run, so that an invalid path does not lose the results.
        let history = create(self.history.as_ref())?;
        let trace = create(self.trace.as_ref())?;
        let mut run = Run::start(self)?;
        let stop = run.go().err();
        let judged = match &stop {
            Some(_) => Judged::new(Verdict::Unjudged("the run ended early".to_owned())),
            None => run.judge(),
        };
        let stops: Vec<Stop> = stop.into_iter().chain(run.end()).collect();
        if let Some((path, file)) = history {
            let written = lines::write(&Plain, &run.clients.seen, BufWriter::new(file));
            written.map_err(|source| RunError::File { path, source })?;
        }
        let report = self.report(&run, judged, stops);
        let invalid = match &report.verdict {
            Verdict::Invalid(why) => Some(why.clone()),
            Verdict::Valid | Verdict::Unjudged(_) => None,
        };
        if let (Some((path, file)), Some(recording)) = (trace, run.recording(invalid)) {
            let written = recording.write(BufWriter::new(file));
            written.map_err(|source| RunError::File { path, source })?;
        }
        Ok(report)
    }

    fn report(&self, run: &Run<'_>, judged: Judged, stops: Vec<Stop>) -> Report {
        let misdeed = |(node, kind)| {
            let stderr = run.stderr(node);
            Misdeed { node: network::node_name(node), kind, stderr }
        };
        let misdeeds: Vec<Misdeed> = stops.into_iter().map(misdeed).collect();
        let fatal = misdeeds.iter().find(|it| it.kind.is_fatal());
        Report {
            workload: self.workload,
            nodes: self.nodes,
            latency: self.latency,
            seed: self.seed,
            operations: run.clients.operations,
            messages: run.network.counts,
            stable_latency: judged.stable,
            partitions: run.partitions,
            notes: judged.notes,
            history: self.history.clone(),
            trace: self.trace.clone(),
            verdict: match fatal {
                Some(misdeed) => Verdict::Invalid(misdeed.to_string()),
                None => judged.verdict,
            },
            misdeeds,
        }
    }
}

/// A file that is written at the end of the run, and its path.
type Opened = Option<(PathBuf, File)>;

fn create(path: Option<&PathBuf>) -> Result<Opened, RunError> {
    let Some(path) = path else { return Ok(None) };
    match File::create(path) {
        Ok(file) => Ok(Some((path.clone(), file))),
        Err(source) => Err(RunError::File { path: path.clone(), source }),
    }
}
