//! The event trace: recent events in full, and a digest of the whole run.

mod record;

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Display};

use quorate_core::{FetchId, Instant, NodeId, WriteId};

use crate::client::{Invoked, OpId, Reply};
use crate::plan::FaultKind;
use crate::system::{Badge, DeliveryOf, EventOf, MessageOf, QueryOf, RecordOf, System};

/// The last 10,000 events of a run, and a digest of all events.
///
/// Events are formatted only on demand: as text by `Display`, and as a picture by
pub struct Trace<S: System> {
    lines: VecDeque<Line<S>>,
    forgotten: u64,
    /// The badges of the nodes before the oldest event that is kept.
    roles: BTreeMap<NodeId, Badge>,
    digest: u64,
    is_on: bool,
}

struct Line<S: System> {
    at: u64,
    node: Option<NodeId>,
    what: TraceEvent<S>,
}

/// An event. The `id` of a message is the number of its send.
pub(crate) enum TraceEvent<S: System> {
    Received { from: NodeId, id: u64, message: MessageOf<S::Core> },
    Lost { to: NodeId, id: u64, why: &'static str },
    Send { to: NodeId, id: u64, message: MessageOf<S::Core> },
    Persist { write: WriteId, record: RecordOf<S::Core> },
    Fetch { fetch: FetchId, query: QueryOf<S::Core> },
    Deliver(DeliveryOf<S::Core>),
    Event(EventOf<S::Core>),
    Persisted(WriteId),
    Fetched(FetchId),
    TimedOut,
    Invoked { id: OpId, operation: S::Operation },
    Asked { id: OpId, invoked: Invoked },
    Completed { id: OpId, operation: S::Operation, reply: Reply<S::Return> },
    Boots,
    Crashes,
    Pauses,
    Resumes,
    Badge(Badge),
    FaultBegins { index: usize, kind: FaultKind, until: u64 },
    FaultEnds { index: usize },
    StaticNote(&'static str),
    Note(String),
}

impl<S: System> Trace<S> {
    pub(crate) const fn new() -> Self {
        Self {
            lines: VecDeque::new(),
            forgotten: 0,
            roles: BTreeMap::new(),
            digest: 0,
            is_on: true,
        }
    }

    /// Returns a digest of all events: it depends on their order, time, kind and node, but not on
    /// the content of messages and records.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the number of events that were dropped because the trace was full.
    #[must_use]
    pub const fn forgotten(&self) -> u64 {
        self.forgotten
    }

    pub(crate) fn turn_off(&mut self) {
        self.is_on = false;
        self.lines.clear();
    }

    pub(crate) const fn is_on(&self) -> bool {
        self.is_on
    }

    /// Adds an event. `kind` and `number` enter the digest, and `what` describes the event in the
    /// trace.
    #[inline]
    pub(crate) fn push(
        &mut self,
        at: u64,
        kind: u64,
        number: u64,
        what: impl FnOnce() -> Noted<S>,
    ) {
        let event = at ^ (kind << 56) ^ (number << 32);
        self.digest = (self.digest.rotate_left(23) ^ event).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        if self.is_on {
            let (node, what) = what();
            self.keep(Line { at, node, what });
        }
    }

    /// Adds an event that follows from others, and so does not enter the digest.
    pub(crate) fn remark(&mut self, at: u64, node: NodeId, what: TraceEvent<S>) {
        if self.is_on {
            self.keep(Line { at, node: Some(node), what });
        }
    }

    fn keep(&mut self, line: Line<S>) {
        if !S::IS_CORE_TRACED && line.what.is_of_core() {
            return;
        }
        if self.lines.len() == LINES_MAX {
            self.forget();
        }
        self.lines.push_back(line);
    }

    /// Drops the oldest event. The badge that it set is kept in `roles`.
    fn forget(&mut self) {
        self.forgotten += 1;
        let Some(Line { node: Some(node), what, .. }) = self.lines.pop_front() else { return };
        match what {
            TraceEvent::Badge(badge) => _ = self.roles.insert(node, badge),
            TraceEvent::Boots | TraceEvent::Crashes => _ = self.roles.remove(&node),
            _ => {}
        }
    }
}

impl<S: System> TraceEvent<S> {
    const fn is_of_core(&self) -> bool {
        matches!(
            self,
            Self::Received { .. }
                | Self::Lost { .. }
                | Self::Send { .. }
                | Self::Persist { .. }
                | Self::Fetch { .. }
                | Self::Deliver(_)
                | Self::Event(_)
                | Self::Persisted(_)
                | Self::Fetched(_)
                | Self::TimedOut
        )
    }
}

/// The node of an event, if it has one, and the event.
pub(crate) type Noted<S> = (Option<NodeId>, TraceEvent<S>);

impl<S: System> Display for Trace<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if 0 < self.forgotten {
            writeln!(f, "... {} events before", self.forgotten)?;
        }
        for Line { at, node, what } in &self.lines {
            write!(f, "{} ", Instant::from_nanos(*at))?;
            if let Some(node) = node {
                write!(f, "{node}: ")?;
            }
            writeln!(f, "{what}")?;
        }
        writeln!(f, "digest {:016x}", self.digest)
    }
}

impl<S: System> Display for TraceEvent<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Received { from, message, .. } => write!(f, "hears {from}: {message}"),
            Self::Lost { to, why, .. } => write!(f, "  lost on the way to {to}: {why}"),
            Self::Send { to, message, .. } => write!(f, "  -> {to} {message}"),
            Self::Persist { write, record } => write!(f, "  persist {write} {record}"),
            Self::Fetch { fetch, query } => write!(f, "  fetch {fetch} {query}"),
            Self::Deliver(delivery) => write!(f, "  deliver {delivery}"),
            Self::Event(event) => write!(f, "  event {event}"),
            Self::Persisted(write) => write!(f, "{write} is durable"),
            Self::Fetched(fetch) => write!(f, "{fetch} is fetched"),
            Self::TimedOut => f.write_str("timeout"),
            Self::Invoked { id, operation } => write!(f, "{id} calls {operation}"),
            Self::Asked { id, invoked } => write!(f, "is asked for {id}: {invoked}"),
            Self::Completed { id, operation, reply } => {
                write!(f, "{id} is told of {operation}: {reply}")
            }
            Self::Boots => f.write_str("starts"),
            Self::Crashes => f.write_str("crashes"),
            Self::Pauses => f.write_str("pauses"),
            Self::Resumes => f.write_str("resumes"),
            Self::Badge(Badge { role, number }) => write!(f, "is {role} {number}"),
            Self::FaultBegins { index, kind, until } => {
                write!(f, "fault {index} until {}: {kind}", Instant::from_nanos(*until))
            }
            Self::FaultEnds { index } => write!(f, "fault {index} ends"),
            Self::StaticNote(what) => f.write_str(what),
            Self::Note(what) => f.write_str(what),
        }
    }
}

impl<S: System> fmt::Debug for Trace<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trace").field("digest", &self.digest).finish_non_exhaustive()
    }
}

/// Enough to find a cause, at a memory cost that every run can afford.
const LINES_MAX: usize = 10_000;
