//! The report of a run.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use super::message::MessageError;
use super::network::{Counts, Latency};
use super::workloads::Workload;

/// The result of a run. `Display` writes a summary for readers, with the verdict in the last line.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report {
    /// The workload.
    pub workload: Workload,
    /// The number of nodes.
    pub nodes: usize,
    /// The delays of messages between servers.
    pub latency: Latency,
    /// The seed of the random choices. Because a run uses real time, its seed does not repeat it
    /// exactly.
    pub seed: u64,
    /// The operations of the clients, without the final reads.
    pub operations: Operations,
    /// The number of messages.
    pub messages: Counts,
    /// How long it took until acknowledged values were in all reads.
    pub stable_latency: Option<Latencies>,
    /// The number of partitions.
    pub partitions: u32,
    /// The mistakes of the nodes.
    pub misdeeds: Vec<Misdeed>,
    /// Further remarks of the check.
    pub notes: Vec<String>,
    /// The file with the history.
    pub history: Option<PathBuf>,
    /// The file with the recording of the messages.
    pub trace: Option<PathBuf>,
    /// The verdict.
    pub verdict: Verdict,
}

/// The number of operations by result. Operations without a result at the end of the run do not
/// count.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Operations {
    /// Operations that were carried out.
    pub ok: u64,
    /// Operations that were certainly not carried out.
    pub failed: u64,
    /// Operations with an unknown result.
    pub unknown: u64,
    /// How many of all these operations only read.
    pub reads: u64,
}

/// The distribution of a duration.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Latencies {
    /// The median.
    pub median: Duration,
    /// The 95th percentile.
    pub p95: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The maximum.
    pub longest: Duration,
}

/// Whether the program satisfies its workload.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "callers must handle each result")]
pub enum Verdict {
    /// The history of this run is valid.
    Valid,
    /// The program does not satisfy its workload, for this reason.
    Invalid(String),
    /// The run could not be checked, for this reason.
    Unjudged(String),
}

/// A mistake of a node.
#[derive(Debug)]
#[non_exhaustive]
pub struct Misdeed {
    /// The node, such as `n1`.
    pub node: String,
    /// The mistake.
    pub kind: MisdeedKind,
    /// The last lines that the node has written to standard error.
    pub stderr: Vec<String>,
}

/// The kind of a mistake. The last two kinds do not end the run.
#[derive(Debug)]
#[non_exhaustive]
pub enum MisdeedKind {
    /// The node wrote a line that is not a message.
    Garbage(MessageError),
    /// The node wrote a message that cannot be delivered, for this reason.
    Undeliverable(String),
    /// The node replied to a request with an invalid reply.
    WrongAnswer {
        /// The type of the request.
        request: String,
        /// The expected reply, and the actual one.
        why: String,
    },
    /// The node exited or closed its output before its input was closed.
    Ended(Option<ExitStatus>),
    /// The node wrote more messages per second, or had more in transit, than the limits allow.
    Flood {
        /// The number of messages.
        messages: u64,
    },
    /// The node does not read its input.
    Deaf {
        /// The number of messages that wait for the node.
        messages: usize,
    },
    /// The node did not reply to a request that the run depends on.
    Silent {
        /// The type of the request.
        request: String,
        /// How long the run waited.
        waited: Duration,
    },
    /// The replies of the node contain more data than is possible, or more than a run keeps.
    Endless {
        /// The data that exceeded the limit.
        why: String,
    },
    /// The node replied to none of the requests of its clients.
    AnswersNobody {
        /// The number of requests.
        requests: u64,
    },
    /// The node did not exit after its input was closed, and was killed. The run can still be
    /// valid.
    Lingers,
}

/// Why a run has no report.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The node program could not be started. Nodes that had started were ended.
    #[error("node program {} cannot be started", path.display())]
    Start {
        /// The program.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A file could not be written. Either the run was not started, or its report is lost.
    #[error("{} cannot be written", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// The result of a check.
#[derive(Debug)]
pub(super) struct Judged {
    pub(super) verdict: Verdict,
    pub(super) stable: Option<Latencies>,
    pub(super) notes: Vec<String>,
}

impl Judged {
    pub(super) fn new(verdict: Verdict) -> Self {
        Self { verdict, stable: None, notes: Vec::new() }
    }

    pub(super) fn invalid(why: String) -> Self {
        Self::new(Verdict::Invalid(why))
    }

    pub(super) fn note(mut self, note: String) -> Self {
        self.notes.push(note);
        self
    }
}

impl Report {
    /// Returns how many messages nodes sent to each other per operation, including reads.
    #[must_use]
    pub fn messages_per_operation(&self) -> f64 {
        ratio(self.messages.between_nodes, self.operations.count())
    }

    /// Returns how many messages nodes sent to each other per operation that is not a read.
    ///
    /// Reads usually need no messages, so many reads would hide the cost of updates.
    #[must_use]
    pub fn messages_per_update(&self) -> f64 {
        ratio(self.messages.between_nodes, self.operations.updates())
    }

    /// Returns the share of operations that certainly succeeded, from 0 to 1.
    #[must_use]
    pub fn availability(&self) -> f64 {
        ratio(self.operations.ok, self.operations.count())
    }
}

impl Operations {
    /// Returns the number of operations.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.ok + self.failed + self.unknown
    }

    /// Returns the number of operations that are not reads.
    #[must_use]
    pub const fn updates(&self) -> u64 {
        self.count().saturating_sub(self.reads)
    }
}

impl Latencies {
    /// Returns the distribution of `all`, or `None` if it is empty.
    pub(super) fn of(mut all: Vec<Duration>) -> Option<Self> {
        all.sort_unstable();
        let at = |percent: usize| all.get((all.len() * percent).div_ceil(100).saturating_sub(1));
        let median = *at(50)?;
        let p95 = *at(95)?;
        let p99 = *at(99)?;
        Some(Self { median, p95, p99, longest: *at(100)? })
    }
}

impl MisdeedKind {
    /// Returns whether this mistake makes the run invalid.
    pub(super) const fn is_fatal(&self) -> bool {
        !matches!(self, Self::Lingers)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operations { ok, failed, unknown, reads } = self.operations;
        let workload = self.workload;
        let nodes = self.nodes;
        let latency = self.latency;
        let seed = self.seed;
        writeln!(f, "{workload}: {nodes} nodes, latency {latency}, seed {seed}")?;
        let count = self.operations.count();
        writeln!(
            f,
            "operations: {count}, {reads} of them reads; {failed} failed, {unknown} unknown"
        )?;
        writeln!(f, "availability: {:.2} % ({ok} ok)", 100.0 * self.availability())?;
        let Counts { between_nodes, with_services, dropped } = self.messages;
        write!(f, "messages: {between_nodes} between nodes, {with_services} with services")?;
        writeln!(f, "; {} partitions dropped {dropped}", self.partitions)?;
        if let Some(stable) = &self.stable_latency {
            writeln!(f, "stable latency: {stable}")?;
        }
        for note in &self.notes {
            writeln!(f, "{note}")?;
        }
        for misdeed in &self.misdeeds {
            writeln!(f, "{misdeed}")?;
            for line in &misdeed.stderr {
                writeln!(f, "  {} wrote: {}", misdeed.node, line.escape_debug())?;
            }
        }
        if let Some(history) = &self.history {
            writeln!(f, "history: {}", history.display())?;
        }
        if let Some(trace) = &self.trace {
            writeln!(f, "trace: {}", trace.display())?;
        }
        let all = self.messages_per_operation();
        let updates = self.messages_per_update();
        writeln!(f, "messages per operation {all:.2}, without reads {updates:.2}")?;
        write!(f, "{}", self.verdict)
    }
}

impl fmt::Display for Latencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { median, p95, p99, longest } = self;
        let ms = |it: &Duration| it.as_millis();
        let median = ms(median);
        let p95 = ms(p95);
        let p99 = ms(p99);
        let longest = ms(longest);
        write!(f, "median {median} ms, 95 % {p95} ms, 99 % {p99} ms, longest {longest} ms")
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Valid => f.write_str("valid"),
            Self::Invalid(why) => write!(f, "invalid: {why}"),
            Self::Unjudged(why) => write!(f, "unjudged: {why}"),
        }
    }
}

impl fmt::Display for Misdeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.node, self.kind)
    }
}

impl fmt::Display for MisdeedKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Garbage(error) => write!(f, "wrote garbage: {error}"),
            Self::Undeliverable(why) => write!(f, "wrote what cannot be delivered: {why}"),
            Self::WrongAnswer { request, why } => write!(f, "answered `{request}` wrongly: {why}"),
            Self::Ended(None) => f.write_str("closed its output during the run"),
            Self::Ended(Some(status)) => write!(f, "ended during the run, {status}"),
            Self::Flood { messages } => write!(f, "flooded: {messages} messages at once"),
            Self::Deaf { messages } => write!(f, "does not read: {messages} messages wait for it"),
            Self::Silent { request, waited } => {
                write!(f, "did not answer `{request}` within {waited:?}")
            }
            Self::Endless { why } => write!(f, "has no end: {why}"),
            Self::AnswersNobody { requests } => write!(f, "answered none of {requests} requests"),
            Self::Lingers => f.write_str("did not end when its input ended, and was killed"),
        }
    }
}

fn ratio(part: u64, whole: u64) -> f64 {
    #[expect(clippy::cast_precision_loss, reason = "a rounded ratio is enough for readers")]
    let ratio = part as f64 / whole.max(1) as f64;
    ratio
}
