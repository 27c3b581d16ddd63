//! The operations of simulated clients, and the replies of nodes.

use std::fmt;

use quorate_core::{NodeId, SplitMix64};

use crate::decision::{mix, scale};
use crate::stream::Purpose;

/// Identifies an operation by its client and its number at that client. Both count from 0. Written
/// `c0.17`.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct OpId {
    client: u32,
    number: u64,
}

impl OpId {
    /// Makes the id of operation `number` of `client`.
    #[must_use]
    pub const fn new(client: u32, number: u64) -> Self {
        Self { client, number }
    }

    /// Returns the client.
    #[must_use]
    pub const fn client(self) -> u32 {
        self.client
    }

    /// Returns the number of the operation: how many operations the client started before it.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.number
    }

    /// Returns a number that is unique among the operations of a run, to be used as a value to
    /// write.
    #[must_use]
    pub const fn unique(self) -> u64 {
        ((self.client as u64) << 40) | self.number
    }
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}.{}", self.client, self.number)
    }
}

/// The result of an operation, as the client learns it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "clients must handle every result")]
pub enum Reply<R> {
    /// The operation was carried out, and returned this value.
    Ok(R),
    /// The operation was not carried out, and never will be.
    Fail,
    /// It is unknown whether the operation was or will be carried out.
    Info,
}

/// The immediate reaction of a node to a request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a node either accepts or refuses a request")]
pub enum Invoked {
    /// The node accepted the request. Its reply comes through [`Done`], or never.
    Started,
    /// The node refused the request.
    Refused {
        /// Whether the operation was certainly not carried out. The client then tries again;
        /// otherwise, its result is [`Reply::Info`].
        is_definite: bool,
        /// A node that may accept the request, if one is known.
        redirect: Option<NodeId>,
    },
}

impl Invoked {
    /// A refusal that lets the client try any other node.
    pub const BUSY: Self = Self::Refused { is_definite: true, redirect: None };

    /// Returns a refusal that names the node that may accept the request. `None` if none is known.
    #[must_use]
    pub const fn redirect(to: Option<NodeId>) -> Self {
        Self::Refused { is_definite: true, redirect: to }
    }
}

impl fmt::Display for Invoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started => f.write_str("started"),
            Self::Refused { is_definite: true, redirect: None } => f.write_str("refused"),
            Self::Refused { is_definite: true, redirect: Some(to) } => write!(f, "go to {to}"),
            Self::Refused { is_definite: false, .. } => f.write_str("nobody knows"),
        }
    }
}

impl<R: fmt::Display> fmt::Display for Reply<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ok(returned) => write!(f, "ok {returned}"),
            Self::Fail => f.write_str("fail"),
            Self::Info => f.write_str("info"),
        }
    }
}

/// Collects the replies of a node to its clients.
#[derive(Debug)]
pub struct Done<R> {
    pub(crate) replies: Vec<(OpId, Reply<R>)>,
    pub(crate) notes: Vec<(NodeId, String)>,
}

impl<R> Done<R> {
    pub(crate) const fn new() -> Self {
        Self { replies: Vec::new(), notes: Vec::new() }
    }

    /// Adds a line about `node` to the trace and the picture.
    pub fn note(&mut self, node: NodeId, text: String) {
        self.notes.push((node, text));
    }

    /// Replies that the operation `id` was carried out and returned `returned`.
    pub fn ok(&mut self, id: OpId, returned: R) {
        self.replies.push((id, Reply::Ok(returned)));
    }

    /// Replies that the operation `id` was not carried out, and never will be.
    pub fn fail(&mut self, id: OpId) {
        self.replies.push((id, Reply::Fail));
    }

    /// Replies that it is unknown whether the operation `id` was or will be carried out.
    pub fn info(&mut self, id: OpId) {
        self.replies.push((id, Reply::Info));
    }
}

/// Draws the random choices of one operation.
///
/// The distribution differs from run to run: each run uses other kinds of operations, and prefers
/// some keys more or less strongly. This is swarm testing, as for faults.
#[derive(Clone, Debug)]
pub struct Draw {
    seed: u64,
    id: OpId,
    random: SplitMix64,
}

impl Draw {
    pub(crate) const fn new(seed: u64, id: OpId) -> Self {
        let number = mix(seed, ((Purpose::Workload as u64) << 56) ^ id.client as u64, id.number);
        Self { seed, id, random: SplitMix64::new(number) }
    }

    /// Returns the id of the operation that is being drawn.
    #[must_use]
    pub const fn id(&self) -> OpId {
        self.id
    }

    /// Returns a number below `end`.
    ///
    /// # Panics
    ///
    /// If `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        self.random.below(end)
    }

    /// Returns a kind below `count`. About half of the kinds occur in each run.
    ///
    /// # Panics
    ///
    /// If `count` is 0.
    pub fn kind(&mut self, count: u64) -> u64 {
        let is_on = |kind: &u64| mix(self.seed, Purpose::Kinds as u64, *kind) >> 63 == 0;
        let on: Vec<u64> = (0..count).filter(is_on).collect();
        if on.is_empty() {
            return self.random.below(count);
        }
        on[usize::try_from(self.random.below(on.len() as u64))
            .expect("the index is less than the length")]
    }

    /// Returns a key below `count`. In some runs, all keys are equally likely; in others, the first
    /// two are preferred or the only ones.
    ///
    /// # Panics
    ///
    /// If `count` is 0.
    pub fn key(&mut self, count: u64) -> u64 {
        let number = self.random.next_u64();
        let hot = scale(number << 8, count.min(2));
        match mix(self.seed, Purpose::Kinds as u64, u64::MAX) >> 62 {
            0 => hot,
            1 if number >> 63 == 0 => hot,
            _ => scale(number << 8, count),
        }
    }
}
