//! The messages and records of two-phase commit, and their binary formats.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, list, varint};

use crate::journal::Position;
use crate::wire::{Quoted, UNLIMITED, take_copy, take_version};
use crate::{Decision, TransactionId};

/// A message between two [`TwoPhaseCommit`](super::TwoPhaseCommit) cores.
///
/// # Format
///
/// ```text
/// message      version, id, body            the version is that of the body
/// id           coordinator, generation, number
/// body, 1      1, work                      Prepare
///              2, branch                    Yes; if the generation is 0: 2, probe (a ping)
///              3 | 4                        No, ReadOnly
///              5, branch, decision          Decide; the decision is 0 for abort, 1 for commit
///              6 | 7                        Acknowledge, Mixed
/// body, 2      8, branch, fingerprint       Yes, repeated
///              9, probe, last_number        Echo
///              10 | 11                      Orphaned, LostVote
/// ```
///
/// Versions, kinds and decisions are one byte, and other numbers are varints. The work begins with
/// its length.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    pub(super) id: TransactionId,
    pub(super) body: Body,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    /// Asks a participant to vote on this work.
    Prepare(Bytes),
    /// A yes vote, which also asks for the decision. The number identifies the vote at its
    /// participant: see [`Branch`].
    ///
    /// With [`PROBE_GENERATION`] in the id, the message is a probe instead: a numbered ping whose
    /// `Echo` shows which earlier messages were lost.
    Yes(u64),
    /// The participant refuses the work.
    No,
    /// The participant has changed nothing, and needs no decision.
    ReadOnly,
    /// The decision for the branch with this number, or the abort of [`ANY_BRANCH`].
    Decide(u64, Decision),
    /// The commit is durable at the participant.
    Acknowledge,
    /// An acknowledgement from a participant at which an operator has decided otherwise.
    Mixed,
    /// A yes vote that is sent again. The coordinator may have lost its log and reused the id, so
    /// the vote carries the hash of its work.
    RepeatedYes { branch: u64, fingerprint: u64 },
    /// The answer to a probe. The id of the message is the sender's oldest undecided transaction,
    /// and `last_number` is the number of the last one that it has begun. No transaction outside
    /// this range is undecided.
    Echo { probe: u64, last_number: u64 },
    /// The log of the coordinator has not begun this transaction.
    Orphaned,
    /// The log of the participant lacks the vote that the commit names.
    LostVote,
}

/// A record of a [`TwoPhaseCommit`](super::TwoPhaseCommit).
///
/// # Format
///
/// ```text
/// version 1    1, generation, entry
/// version 2    2, generation, sequence, sequence - first needed sequence, entry
///
/// entry        1, node, branch, commit, applied       Started; version 2 adds first_branch
///              2, id, nodes, branches                 Committed
///              3, ids                                 Ended
///              4, id, branch, phase, redo, commit     a branch; version 2 adds fingerprint
/// phase        0 | 1                                  Working, Prepared
///              2 to 5, decision                       Resolved, Mixed, Decided, Forgotten
/// ```
///
/// The fields are encoded as in a [`Message`]. A list begins with the number of its items.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record {
    /// The generation that wrote the record, as in the field `start` of a [`TransactionId`].
    /// Recovery skips records that an older generation wrote after a newer one had started.
    pub(super) start: u64,
    /// `None` in format version 1.
    pub(super) position: Option<Position>,
    pub(super) entry: Entry,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Entry {
    /// The first record of each generation and of each checkpoint.
    Started(NodeId, Counters),
    /// The coordinator's decision to commit. `nodes[i]` has voted yes with `branches[i]`.
    Committed { id: TransactionId, nodes: Vec<NodeId>, branches: Vec<u64> },
    /// Committed transactions that all participants have acknowledged.
    Ended(Vec<TransactionId>),
    /// The new state of a branch, and the number of the commit that it causes, or 0.
    Branch { id: TransactionId, branch: Branch, commit: u64 },
}

/// The last numbers of a participant, across all its generations.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Counters {
    /// The base of this log's branch numbers: its first yes vote gets the next number. Each new log
    /// chooses its own base. Numbers up to the base belong to another log of this node.
    pub(super) first_branch: u64,
    /// The number of the last yes vote.
    pub(super) branch: u64,
    /// The number of the last commit.
    pub(super) commit: u64,
    /// The last commit that the application has made durable.
    pub(super) applied: u64,
}

/// The part of a participant in a transaction.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Branch {
    /// The number of the yes vote at this node, or 0 before the vote.
    pub(super) number: u64,
    pub(super) phase: Phase,
    /// The work until the vote, and then the redo until the decision.
    pub(super) redo: Bytes,
    /// The hash of the work, or [`NO_FINGERPRINT`].
    pub(super) fingerprint: u64,
}

/// The phases of a branch. A branch only moves down this list, which recovery relies on.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Phase {
    /// The application has the work, and has not voted.
    Working,
    /// The participant has voted yes, and is in doubt.
    Prepared,
    /// An operator has decided. The participant still asks, to compare the two decisions.
    Resolved(Decision),
    /// The operator has decided this, and the coordinator the opposite.
    Mixed(Decision),
    /// The decision of the coordinator has arrived.
    Decided(Decision),
    /// The decision of the operator is confirmed or forgotten.
    Forgotten(Decision),
}

impl Record {
    /// Returns the number of the record in its log, from 1 and across all generations, or `None`
    /// for a record of format version 1.
    ///
    /// A storage that several processes can open must fail an append unless this number is greater
    /// than all that it has. Of two cores, the second one to write a number then stops.
    #[doc(alias = "fencing")]
    #[must_use]
    pub fn sequence(&self) -> Option<u64> {
        self.position.map(|position| position.sequence)
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        let kind = match self.body {
            Body::Prepare(_) => 1,
            Body::Yes(_) => 2,
            Body::No => 3,
            Body::ReadOnly => 4,
            Body::Decide(..) => 5,
            Body::Acknowledge => 6,
            Body::Mixed => 7,
            Body::RepeatedYes { .. } => 8,
            Body::Echo { .. } => 9,
            Body::Orphaned => 10,
            Body::LostVote => 11,
        };
        let version = if kind <= 7 { 1 } else { 2 };
        out.put_u8(version);
        self.id.put_bare(out);
        out.put_u8(kind);
        match &self.body {
            Body::Prepare(work) => work.encode(out),
            Body::Yes(branch) => varint::put(*branch, out),
            Body::Decide(branch, decision) => {
                varint::put(*branch, out);
                decision.encode(out);
            }
            Body::RepeatedYes { branch, fingerprint } => {
                varint::put(*branch, out);
                varint::put(*fingerprint, out);
            }
            Body::Echo { probe, last_number } => {
                varint::put(*probe, out);
                varint::put(*last_number, out);
            }
            Body::No | Body::ReadOnly | Body::Acknowledge | Body::Mixed => {}
            Body::Orphaned | Body::LostVote => {}
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let version = take_version(input, 2)?;
        let id = TransactionId::take_bare(input)?;
        let body = match (version, input.try_get_u8()?) {
            (1, 1) => Body::Prepare(take_copy(input)?),
            (1, 2) => Body::Yes(varint::take("number", input)?),
            (1, 3) => Body::No,
            (1, 4) => Body::ReadOnly,
            (1, 5) => Body::Decide(varint::take("number", input)?, Wire::decode(input)?),
            (1, 6) => Body::Acknowledge,
            (1, 7) => Body::Mixed,
            (2, 8) => Body::RepeatedYes {
                branch: varint::take("branch", input)?,
                fingerprint: varint::take("fingerprint", input)?,
            },
            (2, 9) => Body::Echo {
                probe: varint::take("probe", input)?,
                last_number: varint::take("last_number", input)?,
            },
            (2, 10) => Body::Orphaned,
            (2, 11) => Body::LostVote,
            (_, found) => return Err(DecodeError::UnknownKind { field: "Body", found }),
        };
        Ok(Self { id, body })
    }
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        let is_version_2 = self.position.is_some();
        out.put_u8(if is_version_2 { 2 } else { 1 });
        varint::put(self.start, out);
        if let Some(position) = &self.position {
            position.encode(out);
        }
        match &self.entry {
            Entry::Started(node, counters) => {
                out.put_u8(1);
                node.encode(out);
                varint::put(counters.branch, out);
                varint::put(counters.commit, out);
                varint::put(counters.applied, out);
                if is_version_2 {
                    varint::put(counters.first_branch, out);
                }
            }
            Entry::Committed { id, nodes, branches } => {
                out.put_u8(2);
                id.put_bare(out);
                list::put(nodes, out);
                list::put_varints(branches.iter().copied(), out);
            }
            Entry::Ended(ids) => {
                out.put_u8(3);
                varint::put(ids.len() as u64, out);
                for id in ids {
                    id.put_bare(out);
                }
            }
            Entry::Branch { id, branch, commit } => {
                out.put_u8(4);
                id.put_bare(out);
                varint::put(branch.number, out);
                branch.phase.encode(out);
                branch.redo.encode(out);
                varint::put(*commit, out);
                if is_version_2 {
                    varint::put(branch.fingerprint, out);
                }
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let is_version_2 = take_version(input, 2)? == 2;
        let start = varint::take("start", input)?;
        let position = if is_version_2 { Some(Position::decode(input)?) } else { None };
        let entry = match input.try_get_u8()? {
            1 => {
                let node = NodeId::decode(input)?;
                let branch = varint::take("branch", input)?;
                let commit = varint::take("commit", input)?;
                let applied = varint::take("applied", input)?;
                let first_branch =
                    if is_version_2 { varint::take("first_branch", input)? } else { 0 };
                Entry::Started(node, Counters { first_branch, branch, commit, applied })
            }
            2 => Entry::Committed {
                id: TransactionId::take_bare(input)?,
                nodes: list::take(UNLIMITED, input, Wire::decode)?,
                branches: list::take(UNLIMITED, input, |input| varint::take("branches", input))?,
            },
            3 => Entry::Ended(list::take(UNLIMITED, input, TransactionId::take_bare)?),
            4 => {
                let id = TransactionId::take_bare(input)?;
                let number = varint::take("number", input)?;
                let phase = Phase::decode(input)?;
                let redo = take_copy(input)?;
                let commit = varint::take("commit", input)?;
                let fingerprint =
                    if is_version_2 { varint::take("fingerprint", input)? } else { NO_FINGERPRINT };
                Entry::Branch { id, branch: Branch { number, phase, redo, fingerprint }, commit }
            }
            found => return Err(DecodeError::UnknownKind { field: "Entry", found }),
        };
        Ok(Self { start, position, entry })
    }
}

impl Wire for Phase {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, decision) = match self {
            Self::Working => (0, None),
            Self::Prepared => (1, None),
            Self::Resolved(decision) => (2, Some(decision)),
            Self::Mixed(decision) => (3, Some(decision)),
            Self::Decided(decision) => (4, Some(decision)),
            Self::Forgotten(decision) => (5, Some(decision)),
        };
        out.put_u8(kind);
        if let Some(decision) = decision {
            decision.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            0 => Self::Working,
            1 => Self::Prepared,
            2 => Self::Resolved(Decision::decode(input)?),
            3 => Self::Mixed(Decision::decode(input)?),
            4 => Self::Decided(Decision::decode(input)?),
            5 => Self::Forgotten(Decision::decode(input)?),
            found => return Err(DecodeError::UnknownKind { field: "Phase", found }),
        })
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.id;
        match &self.body {
            Body::Prepare(work) => write!(f, "Prepare transaction={id} work={}", Quoted(work)),
            Body::Yes(probe) if id.generation == PROBE_GENERATION => {
                write!(f, "Probe number={probe}")
            }
            Body::Yes(branch) => write!(f, "Yes transaction={id} branch={branch}"),
            Body::RepeatedYes { branch, .. } => {
                write!(f, "Yes transaction={id} branch={branch} (repeated)")
            }
            Body::No => write!(f, "No transaction={id}"),
            Body::ReadOnly => write!(f, "ReadOnly transaction={id}"),
            Body::Decide(ANY_BRANCH, decision) => write!(f, "Decide {decision} transaction={id}"),
            Body::Decide(branch, decision) => {
                write!(f, "Decide {decision} transaction={id} branch={branch}")
            }
            Body::Acknowledge => write!(f, "Acknowledge transaction={id}"),
            Body::Mixed => write!(f, "Mixed transaction={id}"),
            Body::Echo { probe, last_number } if *last_number < id.number => {
                write!(f, "Echo probe={probe} undecided=none")
            }
            Body::Echo { probe, last_number } => {
                let last = TransactionId { number: *last_number, ..id };
                write!(f, "Echo probe={probe} undecided={id} to {last}")
            }
            Body::Orphaned => write!(f, "Orphaned transaction={id}"),
            Body::LostVote => write!(f, "LostVote transaction={id}"),
        }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (generation={}", self.entry, self.start)?;
        if let Some(sequence) = self.sequence() {
            write!(f, " sequence={sequence}")?;
        }
        write!(f, ")")
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started(node, Counters { branch, commit, applied, .. }) => {
                write!(f, "Started node={node} last_branch={branch}")?;
                write!(f, " last_commit={commit} last_applied={applied}")?;
            }
            Self::Committed { id, nodes, branches } => {
                write!(f, "Committed transaction={id}")?;
                for (node, branch) in nodes.iter().zip(branches) {
                    write!(f, ", branch {branch} of {node}")?;
                }
            }
            Self::Ended(ids) => {
                write!(f, "Ended")?;
                for id in ids {
                    write!(f, " transaction={id}")?;
                }
            }
            Self::Branch { id, branch, commit } => {
                write!(f, "{} transaction={id} branch={}", branch.phase, branch.number)?;
                if !branch.redo.is_empty() {
                    write!(f, " redo={}", Quoted(&branch.redo))?;
                }
                if *commit != 0 {
                    write!(f, " commit_number={commit}")?;
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Working => write!(f, "Working"),
            Self::Prepared => write!(f, "Prepared"),
            Self::Resolved(decision) => write!(f, "Resolved operator={decision}"),
            Self::Mixed(decision) => write!(f, "Mixed operator={decision}"),
            Self::Decided(decision) => write!(f, "Decided {decision}"),
            Self::Forgotten(decision) => write!(f, "Forgotten {decision}"),
        }
    }
}

/// The branch in the abort of a whole transaction.
pub(super) const ANY_BRANCH: u64 = 0;

/// The fingerprint of a branch from a record of format version 1. It matches any work.
pub(super) const NO_FINGERPRINT: u64 = 0;

/// The generation (`TransactionId::start`) that marks a `Yes` as a probe. No transaction has it.
pub(super) const PROBE_GENERATION: u64 = 0;
