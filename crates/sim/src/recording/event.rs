//! The events of a recording.

use std::fmt::{self, Display};

use serde::Serialize;

/// An event of a run.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Event {
    /// The time on the world's clock, in nanoseconds.
    #[serde(rename = "t")]
    pub at: u64,
    /// The id of the node. `None` if the event concerns the world or a client.
    #[serde(rename = "n", skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// The kind of the event, with its data.
    #[serde(flatten)]
    pub kind: Kind,
}

impl Event {
    /// Makes an event at `node`, at the time `at` in nanoseconds.
    #[must_use]
    pub fn new(at: u64, node: impl Into<Option<u64>>, kind: Kind) -> Self {
        Self { at, node: node.into(), kind }
    }
}

/// The kind of an event, with the data that pictures show.
///
/// The id of a message is unique in its run. A message that arrives twice has one `Send` and two
/// `Recv` with the same id. Ids of writes, fetches and operations are unique only for their node or
/// client. `text` is a description for readers.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[serde(tag = "k", rename_all = "lowercase")]
#[non_exhaustive]
pub enum Kind {
    /// The node sent a message to the node `to`. `class` is the name of its variant.
    #[expect(missing_docs, reason = "the variant documents them")]
    Send { id: u64, to: u64, class: String, text: String },
    /// The node received a message from the node `from`.
    #[expect(missing_docs, reason = "the variant documents them")]
    Recv { id: u64, from: u64, class: String, text: String },
    /// A message from this node to the node `to`, or one copy of it, was lost.
    #[expect(missing_docs, reason = "the variant documents them")]
    Lost { id: u64, to: u64, class: String, text: String, why: Why },
    /// The node asked its storage to write a record.
    #[expect(missing_docs, reason = "the variant documents them")]
    Persist { id: u64, text: String },
    /// The storage reported the write as durable.
    #[expect(missing_docs, reason = "the variant documents them")]
    Durable { id: u64, text: String },
    /// The node asked its storage for data.
    #[expect(missing_docs, reason = "the variant documents them")]
    Fetch { id: u64, text: String },
    /// The storage answered a fetch.
    #[expect(missing_docs, reason = "the variant documents them")]
    Fetched { id: u64, text: String },
    /// The node delivered something to its application.
    #[expect(missing_docs, reason = "the variant documents them")]
    Deliver { text: String },
    /// The node reported an event to its application.
    #[expect(missing_docs, reason = "the variant documents them")]
    Event { text: String },
    /// A deadline of the node passed.
    #[expect(missing_docs, reason = "the variant documents them")]
    Timeout { text: String },
    /// A comment, such as the description of a step.
    #[expect(missing_docs, reason = "the variant documents them")]
    Note { text: String },
    /// The client `process` started the operation `op`.
    #[expect(missing_docs, reason = "the variant documents them")]
    Invoke { process: u64, op: u64, text: String },
    /// The operation was carried out.
    #[expect(missing_docs, reason = "the variant documents them")]
    Ok { process: u64, op: u64, text: String },
    /// The operation was certainly not carried out.
    #[expect(missing_docs, reason = "the variant documents them")]
    Fail { process: u64, op: u64, text: String },
    /// It is unknown whether the operation was or will be carried out. The client continues as
    /// another process.
    #[expect(missing_docs, reason = "the variant documents them")]
    Info { process: u64, op: u64, text: String },
    /// The node started.
    #[expect(missing_docs, reason = "the variant documents them")]
    Boot { text: String },
    /// The node crashed. It is down until it boots.
    #[expect(missing_docs, reason = "the variant documents them")]
    Crash { text: String },
    /// The node paused. It does nothing until it resumes.
    #[expect(missing_docs, reason = "the variant documents them")]
    Pause { text: String },
    /// The node resumed after a pause.
    #[expect(missing_docs, reason = "the variant documents them")]
    Resume { text: String },
    /// The node changed its role. `number` belongs to the role, such as a term or a ballot.
    #[expect(missing_docs, reason = "the variant documents them")]
    Badge { role: String, number: u64 },
    /// A fault that lasts from `from` to `until`, in nanoseconds of the world's clock.
    ///
    /// It concerns `nodes`, or all nodes if the list is empty. `until` is `None` if the fault lasts
    /// until the end of the run or its end is not known yet. A later fault with the same `id`
    /// replaces this one.
    #[expect(missing_docs, reason = "the variant documents them")]
    Fault {
        id: u64,
        family: String,
        nodes: Vec<u64>,
        from: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        until: Option<u64>,
        text: String,
    },
    /// A law was broken.
    #[expect(missing_docs, reason = "the variant documents them")]
    Violation { law: String, text: String },
}

impl Kind {
    /// Returns the name of the kind in files, such as `recv`.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Send { .. } => "send",
            Self::Recv { .. } => "recv",
            Self::Lost { .. } => "lost",
            Self::Persist { .. } => "persist",
            Self::Durable { .. } => "durable",
            Self::Fetch { .. } => "fetch",
            Self::Fetched { .. } => "fetched",
            Self::Deliver { .. } => "deliver",
            Self::Event { .. } => "event",
            Self::Timeout { .. } => "timeout",
            Self::Note { .. } => "note",
            Self::Invoke { .. } => "invoke",
            Self::Ok { .. } => "ok",
            Self::Fail { .. } => "fail",
            Self::Info { .. } => "info",
            Self::Boot { .. } => "boot",
            Self::Crash { .. } => "crash",
            Self::Pause { .. } => "pause",
            Self::Resume { .. } => "resume",
            Self::Badge { .. } => "badge",
            Self::Fault { .. } => "fault",
            Self::Violation { .. } => "violation",
        }
    }

    /// Returns the description. It is empty for a badge.
    #[must_use]
    pub fn text(&self) -> &str {
        match self {
            Self::Send { text, .. }
            | Self::Recv { text, .. }
            | Self::Lost { text, .. }
            | Self::Persist { text, .. }
            | Self::Durable { text, .. }
            | Self::Fetch { text, .. }
            | Self::Fetched { text, .. }
            | Self::Deliver { text }
            | Self::Event { text }
            | Self::Timeout { text }
            | Self::Note { text }
            | Self::Invoke { text, .. }
            | Self::Ok { text, .. }
            | Self::Fail { text, .. }
            | Self::Info { text, .. }
            | Self::Boot { text }
            | Self::Crash { text }
            | Self::Pause { text }
            | Self::Resume { text }
            | Self::Fault { text, .. }
            | Self::Violation { text, .. } => text,
            Self::Badge { .. } => "",
        }
    }

    /// Returns the id and the class of the message, if the event concerns one.
    #[must_use]
    pub fn message(&self) -> Option<(u64, &str)> {
        match self {
            Self::Send { id, class, .. }
            | Self::Recv { id, class, .. }
            | Self::Lost { id, class, .. } => Some((*id, class)),
            _ => None,
        }
    }

    /// Returns the process and the number of the operation, if the event concerns one.
    #[must_use]
    pub const fn operation(&self) -> Option<(u64, u64)> {
        match self {
            Self::Invoke { process, op, .. }
            | Self::Ok { process, op, .. }
            | Self::Fail { process, op, .. }
            | Self::Info { process, op, .. } => Some((*process, *op)),
            _ => None,
        }
    }
}

/// Why a message did not arrive.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Why {
    /// The message was lost by chance.
    Loss,
    /// The link was cut.
    Cut,
    /// The receiver was down.
    Dead,
    /// Too many messages were in transit on the link.
    Queue,
    /// The connection was reset.
    Reset,
    /// The message was damaged, and the receiver rejected it.
    Corrupt,
}

impl Why {
    /// All reasons.
    pub const ALL: [Self; 6] =
        [Self::Loss, Self::Cut, Self::Dead, Self::Queue, Self::Reset, Self::Corrupt];

    /// Returns the name of the reason in files, such as `cut`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Loss => "loss",
            Self::Cut => "cut",
            Self::Dead => "dead",
            Self::Queue => "queue",
            Self::Reset => "reset",
            Self::Corrupt => "corrupt",
        }
    }
}

impl Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
