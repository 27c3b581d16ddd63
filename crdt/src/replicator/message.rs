//! The messages of a replicator. `codec.rs` encodes them.

use std::fmt;
use std::num::NonZeroU32;

use bytes::Bytes;
use quorate_core::{NodeId, SplitMix64};

use crate::ReplicaId;
use crate::delta::{DeltaHeader, take_header};
use crate::dots::Context;

/// A message between two replicators. [`Replicator`](crate::Replicator) explains the kinds.
///
/// # Format
///
/// ```text
/// message     u8 version 3 | u8 kind | u32 sender's generation | u32 receiver's generation | body
///   1 Ask       report | varint question | flags: wants whole, wants live
///   2 Have      report | varint question | flags: live, deferred, diverged, sample
///               | live, if set | u64 deferred transfer, if set
///               | dots and u64 fingerprint of the sample, if set
///   3 Changes   report | u64 transfer | varint part | flags: last, for repair | `Bytes`
///   4 Next      u64 transfer | varint part
///   5 Spread    dots | varint count | u64 node that may lack them, .. | u64 hash of the holders
/// report      u64 replica | varint number | u64 fingerprint | u8 whether it is whole | dots
/// flags       u8, from the lowest bit
/// ```
///
/// The generation of the receiver is 0 until the sender has heard from it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    pub(super) sender: Generation,
    /// The only generation that may handle the message. `None` in the questions to a peer that has
    /// sent nothing yet.
    pub(super) receiver: Option<Generation>,
    pub(super) body: Body,
}

/// Identifies one start of a node. The number is random, so generations have no order.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Generation(pub(super) NonZeroU32);

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    Ask(Ask),
    Have(Have),
    /// A part of all that the sender has and the receiver lacks.
    Changes {
        report: Report,
        part: Part,
    },
    /// The receiver has this part, and waits for the next one. With [`BEGIN_AGAIN`], it lacks the
    /// first parts.
    Next {
        transfer: u64,
        part: u64,
    },
    Spread(Spread),
}

/// A report that needs a report in answer.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Ask {
    pub(super) report: Report,
    /// Counts the questions to this peer.
    pub(super) question: u64,
    /// Whether the answer must name all seen dots.
    pub(super) wants_whole: bool,
    /// Whether the answer must name the dots of all entries.
    pub(super) wants_live: bool,
}

/// A report that needs no answer.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Have {
    pub(super) report: Report,
    /// The question that this message answers, or [`NO_QUESTION`].
    pub(super) question: u64,
    /// The dots of all entries of the sender, if the question asked for them.
    pub(super) live: Option<Context>,
    /// The transfer of the receiver that is on hold until a transfer from a third node has ended.
    /// The receiver need not repeat that transfer meanwhile.
    pub(super) deferred: Option<u64>,
    /// The sender has found that the two copies have different content.
    pub(super) has_diverged: bool,
    pub(super) sample: Option<Sample>,
}

/// A fingerprint that leaves out recent changes, so that two copies can be compared while writes
/// are still on their way.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Sample {
    /// The dots of the recent changes, which are left out.
    pub(super) fresh: Context,
    pub(super) fingerprint: u64,
}

/// The changes that a node has.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Report {
    /// The id under which the node writes.
    pub(super) replica: ReplicaId,
    /// All seen dots if `is_whole`, and otherwise those since the previous report.
    pub(super) dots: Context,
    pub(super) is_whole: bool,
    pub(super) stamp: Stamp,
}

/// The position of a report among those of its sender, and the content that it describes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Stamp {
    /// Counts the reports to this peer, so that it notices a lost one.
    pub(super) number: u64,
    /// The hash of the content.
    pub(super) fingerprint: u64,
}

/// A chunk of an encoded delta.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Part {
    /// The random id of the transfer.
    pub(super) transfer: u64,
    /// The position in the transfer, from 0.
    pub(super) number: u64,
    pub(super) is_last: bool,
    /// Whether the delta is the whole value, for a comparison of the content.
    pub(super) is_for_repair: bool,
    pub(super) bytes: Bytes,
}

/// Says that all peers of the sender have `dots`, apart from those in `except`. The receiver then
/// need not ask them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Spread {
    pub(super) dots: Context,
    /// The peers that may lack `dots`.
    pub(super) except: Vec<NodeId>,
    /// The hash of the ids and generations of the holders: the sender and its peers outside
    /// `except`. The receiver trusts the message only if its own list gives the same hash.
    pub(super) holders_hash: u64,
}

impl Generation {
    /// Draws the generation of this node.
    #[expect(clippy::cast_possible_truncation, reason = "any 32 bits are random")]
    pub(super) fn draw(random: &mut SplitMix64) -> Self {
        Self(NonZeroU32::new(random.next_u64() as u32).unwrap_or(NonZeroU32::MIN))
    }

    /// Returns the number, which is never 0.
    pub(super) const fn number(self) -> u32 {
        self.0.get()
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.body {
            Body::Ask(Ask { report, wants_live, .. }) => {
                let live = if *wants_live { ", wants live" } else { "" };
                write!(f, "Ask {report}{live}")
            }
            Body::Have(have) => have.fmt(f),
            Body::Changes { part, .. } => part.fmt(f),
            Body::Next { part: BEGIN_AGAIN, .. } => f.write_str("Next: begin again"),
            Body::Next { part, .. } => write!(f, "Next after part {part}"),
            Body::Spread(Spread { dots, except, .. }) => {
                write!(f, "Spread {dots} to all")?;
                for node in except {
                    write!(f, ", not {node}")?;
                }
                Ok(())
            }
        }
    }
}

impl fmt::Display for Have {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Have {}", self.report)?;
        if let Some(live) = &self.live {
            write!(f, ", live {live}")?;
        }
        if self.deferred.is_some() {
            f.write_str(", deferred")?;
        }
        if self.has_diverged {
            f.write_str(", diverged")?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { replica, dots, .. } = self;
        if self.is_whole {
            write!(f, "{replica} seen {dots}")
        } else if dots.is_empty() {
            write!(f, "{replica} nothing new")
        } else {
            write!(f, "{replica} new {dots}")
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Changes")?;
        // Only the first part has the dots of the delta.
        if self.number == 0
            && let Ok(DeltaHeader { base, dots }) = take_header(&mut self.bytes.clone())
        {
            write!(f, " {dots}")?;
            if !base.is_empty() {
                write!(f, " after {base}")?;
            }
        } else {
            write!(f, ", part {}", self.number)?;
        }
        if self.is_for_repair {
            f.write_str(", for a repair")?;
        }
        if !self.is_last {
            f.write_str(", not the last")?;
        }
        Ok(())
    }
}

/// The question in a `Have` that is no answer. Questions are numbered from 1.
pub(super) const NO_QUESTION: u64 = 0;

/// The part in a `Next` of a node that lacks the first parts.
pub(super) const BEGIN_AGAIN: u64 = u64::MAX;
