//! The messages between nodes.

mod wire;

use std::fmt;

use bytes::Bytes;

use super::SnapshotMeta;
use crate::{Entry, Index, LogId, Term};

/// A message between nodes.
///
/// # Binary format
///
/// ```text
/// offset  bytes  field    meaning
///      0      1  version  1
///      1      1  kind     below
///      2      2  flags    1 and 2: see below; others 0
///      4      8  term     of the sender
///     12      .  body     u64 each, except where noted
///
/// kind                  body                                            flag 1        flag 2
///    1  VoteRequest     last index, last term                           pre-vote      forced
///    2  Vote            nothing                                         pre-vote      granted
///    3  Heartbeat       round, commit index, matched index, matched term, echo, confirmed
///    4  HeartbeatReply  round, received index
///    5  Append          round, previous index, previous term, commit index, count u32, entries
///    6  AppendReply     round, matched index; or
///                       round, previous index, hint index, hint term                  rejected
///    7  Install         offset, meta, length u32, bytes                 end
///    8  InstallReply    last index, last term, next offset
///    9  ReadRequest     generation, counter
///   10  ReadReply       generation, counter, index (0 if refused)                    refused
///   11  TimeoutNow      nothing
///   12  LogLost         from
///   13  Refill          to
///   14  Prepare         nothing
///   15  Promise         last index, last term
///   16  Pull            after index, after term
///   17  Pulled          previous index, previous term, count u32, entries
///
/// meta                  last index, last term, writer, length u32 of the membership, membership
/// ```
///
/// Integers are little-endian. The formats of entries and members are documented at
/// [`Entry`](crate::Entry#binary-format) and [`Membership`](crate::Membership#binary-format).
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    /// The term of the sender, which is durable there.
    pub term: Term,
    /// The content.
    pub body: Body,
}

/// The content of a [`Message`].
///
/// ```text
/// candidate  VoteRequest ---->  Vote          leader  Heartbeat ------>  HeartbeatReply
/// leader     Append --------->  AppendReply   leader  Install -------->  InstallReply, AppendReply
/// follower   ReadRequest ---->  ReadReply     leader  TimeoutNow ----->  VoteRequest, forced
/// follower   LogLost -------->  Refill
/// candidate  Prepare -------->  Promise       candidate  Pull -------->  Pulled
/// ```
///
/// The binary format is documented at [`Message`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Body {
    /// Requests a vote. A pre-vote only asks whether the receiver would grant one in the next term.
    #[doc(alias = "RequestVote")]
    VoteRequest {
        /// The last entry of the candidate's log.
        last: LogId,
        /// The kind of vote.
        kind: VoteKind,
    },
    /// Answers a [`VoteRequest`](Self::VoteRequest).
    Vote {
        /// Whether it answers a pre-vote.
        is_pre_vote: bool,
        /// Whether the vote is granted.
        granted: bool,
    },
    /// The heartbeat of a leader. It begins a round: the leader wants to know whether a quorum
    /// still follows it.
    Heartbeat {
        /// The number of the round. A leader counts its rounds from 1 in each term.
        round: u64,
        /// The commit index of the leader.
        commit_index: Index,
        /// The last entry that the receiver has acknowledged, with the term 0 if the leader has
        /// compacted it. A receiver that has this entry may commit up to it, or up to
        /// `commit_index` if that is smaller. If it has later durable entries, an acknowledgement
        /// was lost.
        matched: LogId,
        /// The newest round that the receiver has answered. 0 if there is none, or if the leader
        /// has not committed an entry of its term yet.
        echo: u64,
        /// The newest round that a quorum has answered.
        confirmed: u64,
    },
    /// Answers a [`Heartbeat`](Self::Heartbeat).
    HeartbeatReply {
        /// The round of the heartbeat.
        round: u64,
        /// The last index received from this leader, durable or not. If it is less than what the
        /// leader had sent before the round, an append was lost.
        received: Index,
    },
    /// Sends entries to a follower.
    #[doc(alias = "AppendEntries")]
    Append {
        /// The newest round of the leader.
        round: u64,
        /// The entry before the first of `entries`.
        previous: LogId,
        /// The commit index of the leader.
        commit_index: Index,
        /// The entries, from `previous.index + 1` on.
        entries: Vec<Entry>,
    },
    /// Answers an [`Append`](Self::Append).
    AppendReply {
        /// The round of the append. 0 if this acknowledges a snapshot.
        round: u64,
        /// Whether the entries were written.
        result: Appended,
    },
    /// Sends a chunk of a snapshot, because entries that the follower lacks were dropped.
    #[doc(alias = "InstallSnapshot")]
    Install {
        /// The last entry of the snapshot, its members and its writer.
        meta: SnapshotMeta,
        /// The offset of `data` in the snapshot, in bytes. With `u64::MAX`, the chunk is empty, and
        /// only asks for an [`InstallReply`](Self::InstallReply).
        offset: u64,
        /// The chunk.
        data: Bytes,
        /// Whether this is the last chunk.
        is_last: bool,
    },
    /// Acknowledges the chunks of a snapshot up to an offset. The last chunk is acknowledged by an
    /// [`AppendReply`](Self::AppendReply).
    InstallReply {
        /// The last entry of the snapshot.
        last: LogId,
        /// The offset of the next chunk. 0 if the follower has none.
        next_offset: u64,
    },
    /// Asks the leader for its current commit index, to serve a read at a follower.
    ReadRequest(ReadRequest),
    /// Answers a [`ReadRequest`](Self::ReadRequest).
    ReadReply {
        /// The request.
        request: ReadRequest,
        /// The commit index, or `None` if the receiver of the request is not the leader.
        index: Option<Index>,
    },
    /// Asks a follower to start an election at once, to transfer leadership to it. From a
    /// follower to its leader: an offer to take over, because the follower hears another zone.
    TimeoutNow,
    /// Reports that the disk of a follower lost entries that it had acknowledged.
    LogLost {
        /// The first lost entry.
        from: Index,
    },
    /// Answers a [`LogLost`](Self::LogLost). Once the follower has the log of the leader up to
    /// `to`, it has again all entries that it helped to commit.
    Refill {
        /// The last entry of the leader's log.
        to: Index,
    },
    /// Requests a vote, however old the log of the candidate is. Sent only with
    /// [`paxos_elections`](super::Config::paxos_elections). A voter that refuses does not answer.
    Prepare,
    /// Answers a [`Prepare`](Self::Prepare) with a vote. It counts once the log of the candidate is
    /// at least as new as that of the voter.
    Promise {
        /// The last entry of the voter's log.
        last: LogId,
    },
    /// Asks a voter that has promised for entries of its log.
    Pull {
        /// The last entry of the candidate's log that may be in both logs.
        after: LogId,
    },
    /// Answers a [`Pull`](Self::Pull).
    Pulled {
        /// The last entry of the voter's log that may be in both logs.
        previous: LogId,
        /// The entries, from `previous.index + 1` on. Empty if the voter no longer has the entries
        /// that the candidate lacks.
        entries: Vec<Entry>,
    },
}

/// The kind of vote that a candidate requests.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "there is no other vote")]
pub enum VoteKind {
    /// Asks whether the receiver would grant its vote. Changes nothing.
    PreVote,
    /// Requests the vote.
    Vote,
    /// Requests the vote although there is a leader, because that leader asked the candidate to
    /// take over.
    Forced,
}

/// Identifies a read request of a follower. It is never used twice, even after a restart.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "the fields are those of the message")]
pub struct ReadRequest {
    /// The number of times that the follower was started.
    pub generation: u64,
    /// The number of the request since then.
    pub counter: u64,
}

/// The result of a [`Body::Append`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "it fits or it does not")]
pub enum Appended {
    /// The logs are equal up to this index, and durable in the follower.
    Matched(Index),
    /// The follower does not have `previous`. The hint is the last entry that may be in both logs:
    /// the last one in the follower's log that is at or before `previous`, and whose term is not
    /// greater.
    Rejected {
        /// The index of `previous`, which identifies the append.
        previous: Index,
        /// The last entry that may be in both logs.
        hint: LogId,
    },
}

impl Message {
    /// Returns whether this message shows that the log of its sender, a leader, lacks `entry`. If
    /// that entry is committed, storages have lost data, and the history has *forked*.
    #[must_use]
    pub fn leader_lacks(&self, entry: LogId) -> bool {
        // Terms never fall along a log, so the entries of a message bound those around them.
        let excludes_entry = |id: LogId| {
            let is_too_new = id.index <= entry.index && id.term > entry.term;
            let is_too_old = id.index >= entry.index && id.term < entry.term;
            is_too_new || is_too_old
        };
        match &self.body {
            Body::Append { previous, entries, .. } => {
                excludes_entry(*previous) || entries.iter().map(Entry::id).any(excludes_entry)
            }
            Body::Install { meta, .. } => excludes_entry(meta.last),
            // A leader sends these only if the entry at its commit index is of its own term.
            Body::Heartbeat { commit_index: index, echo: 1.., .. }
            | Body::ReadReply { index: Some(index), .. } => {
                excludes_entry(LogId { term: self.term, index: *index })
            }
            _ => false,
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} term={}{}", self.body.name(), self.term, self.body)
    }
}

impl Body {
    /// Returns the name of the kind of message.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::VoteRequest { .. } => "VoteRequest",
            Self::Vote { .. } => "Vote",
            Self::Heartbeat { .. } => "Heartbeat",
            Self::HeartbeatReply { .. } => "HeartbeatReply",
            Self::Append { .. } => "Append",
            Self::AppendReply { .. } => "AppendReply",
            Self::Install { .. } => "Install",
            Self::InstallReply { .. } => "InstallReply",
            Self::ReadRequest(_) => "ReadRequest",
            Self::ReadReply { .. } => "ReadReply",
            Self::TimeoutNow => "TimeoutNow",
            Self::LogLost { .. } => "LogLost",
            Self::Refill { .. } => "Refill",
            Self::Prepare => "Prepare",
            Self::Promise { .. } => "Promise",
            Self::Pull { .. } => "Pull",
            Self::Pulled { .. } => "Pulled",
        }
    }
}

/// Writes the fields, each after a space.
impl fmt::Display for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::VoteRequest { last, kind } => {
                let kind = match kind {
                    VoteKind::PreVote => " pre-vote",
                    VoteKind::Vote => "",
                    VoteKind::Forced => " forced",
                };
                write!(f, " last={last}{kind}")
            }
            Self::Vote { is_pre_vote, granted } => {
                write!(f, " granted={granted}{}", if *is_pre_vote { " pre-vote" } else { "" })
            }
            Self::Heartbeat { round, commit_index, matched, echo, confirmed } => {
                write!(f, " round={round} commit={commit_index} match={matched}")?;
                write!(f, " echo={echo} confirmed={confirmed}")
            }
            Self::HeartbeatReply { round, received } => {
                write!(f, " round={round} received={received}")
            }
            Self::Append { round, previous, commit_index, entries } => {
                write!(f, " round={round} previous={previous} commit={commit_index} ")?;
                write_entries(entries, f)
            }
            Self::AppendReply { round, result: Appended::Matched(index) } => {
                write!(f, " round={round} matched={index}")
            }
            Self::AppendReply { round, result: Appended::Rejected { previous, hint } } => {
                write!(f, " round={round} rejected previous={previous} hint={hint}")
            }
            Self::Install { meta, offset: u64::MAX, data, is_last: false } if data.is_empty() => {
                write!(f, " last={} asks for the offset", meta.last)
            }
            Self::Install { meta, offset, data, is_last } => {
                write!(f, " last={} offset={offset} bytes={}", meta.last, data.len())?;
                if *is_last { f.write_str(" end") } else { Ok(()) }
            }
            Self::InstallReply { last, next_offset } => {
                write!(f, " last={last} next={next_offset}")
            }
            Self::ReadRequest(request) => write!(f, " {request}"),
            Self::ReadReply { request, index: Some(index) } => {
                write!(f, " {request} index={index}")
            }
            Self::ReadReply { request, index: None } => write!(f, " {request} refused"),
            Self::TimeoutNow | Self::Prepare => Ok(()),
            Self::LogLost { from } => write!(f, " from={from}"),
            Self::Refill { to } => write!(f, " to={to}"),
            Self::Promise { last } => write!(f, " last={last}"),
            Self::Pull { after } => write!(f, " after={after}"),
            Self::Pulled { previous, entries } => {
                write!(f, " previous={previous} ")?;
                write_entries(entries, f)
            }
        }
    }
}

impl fmt::Display for ReadRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.generation, self.counter)
    }
}

/// Writes all entries if they are few, or else the first and the last one.
pub(super) fn write_entries(entries: &[Entry], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match entries {
        [] => write!(f, "[]"),
        [first, .., last] if SHOWN_ENTRIES_MAX < entries.len() => {
            write!(f, "[{} .. {}]", first.id(), last.id())
        }
        [first, rest @ ..] => {
            write!(f, "[{first}")?;
            rest.iter().try_for_each(|entry| write!(f, " {entry}"))?;
            write!(f, "]")
        }
    }
}

/// More entries would make traces unreadable.
const SHOWN_ENTRIES_MAX: usize = 4;
