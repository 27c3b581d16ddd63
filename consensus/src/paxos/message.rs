//! The messages and records of a register, and their binary format.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, SplitMix64, Wire};

use super::acceptor::{Acceptor, Ballot, Proposal, Stage};
use super::voters::VOTERS_MAX;
use super::{State, Version};

/// A message between the nodes of a [`Register`](super::Register). Its binary format has version 1.
///
/// A message prints as its kind and the state of its sender:
/// `Accept promised=2.n1 accepted=1.n1 v1="x" batches=[1, 0, 0]`. The ballot `1.n1` is round 1 of
/// node 1, and `v1="x"` is the version and the value. `batches` has a number for each voter: the
/// round of its last write in this value, or 0.
///
/// # Binary format
///
/// Messages and [`Record`]s share one layout.
///
/// ```text
/// offset  bytes  field     meaning
///      0      1  version   1; 2 for a record with an owner
///      1      1  kind      0: a record; 1 Meet, 2 Met, 3 Read, 4 Report, 5 Prepare, 6 Promise,
///                          7 Accept, 8 Accepted, 9 Refused
///      2      2  flags     the stage: 0 Empty, 1 Founding, 2 Founded, 3 Adopted, 4 Voting
///      4     16  promised  round u64, node u64
///     20     16  accepted  round u64, node u64
///     36      1  voters    at most 16; 0: the next three fields are left out
///     37      .  batches   u64 for each voter
///      .      8  version   of the state
///      .      .  value     the length as a varint, and the bytes
///      .      8  number    only in messages
///      .     16  owner     only in version 2: node u64, hash of the voters u64
/// ```
///
/// Integers are little-endian. The hash begins with 0, and becomes `mix(hash xor id)` for each
/// voter in ascending order. `mix(x)` is the first number of `SplitMix64` with the seed `x`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    pub(super) kind: Kind,
    /// The number of a question. Its answers repeat it.
    pub(super) number: u64,
    /// The state of the sender. Its ballots are also those of a `Prepare` or an `Accept`.
    pub(super) sender: Acceptor,
}

/// A record of a [`Register`](super::Register). Its binary format has the versions 1 and 2.
///
/// The documentation of [`Message`] has the layout.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record {
    pub(super) acceptor: Acceptor,
    /// `None` in format version 1. A record that only raises the promise uses that version.
    pub(super) owner: Option<Owner>,
}

/// The node and the register that a record belongs to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Owner {
    pub(super) node: NodeId,
    voters_hash: u64,
}

impl Owner {
    pub(super) fn new(node: NodeId, voters: &[NodeId]) -> Self {
        let mut voters_hash = 0;
        for voter in voters {
            voters_hash = SplitMix64::new(voters_hash ^ voter.0).next_u64();
        }
        Self { node, voters_hash }
    }
}

/// The questions, each followed by its answer. `Met` and `Promise` have the proposal of their
/// sender if it is newer than that of the receiver.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    /// The bootstrap request: the sender does not vote yet, and asks for the state of the receiver.
    Meet = 1,
    /// The bootstrap reply, with the stage and the ballots of the sender.
    Met = 2,
    /// Asks for the accepted ballot. Also serves as a probe: see `repeats.rs`.
    Read = 3,
    /// Answers `Read`, or announces a long answer to another question.
    Report = 4,
    /// Asks to promise the ballot that the sender has promised.
    Prepare = 5,
    /// Answers `Prepare`: the promise is durable.
    Promise = 6,
    /// Asks to accept the proposal that the sender has accepted, and to promise its next round.
    Accept = 7,
    /// Answers `Accept`: the proposal is durable.
    Accepted = 8,
    /// Answers `Prepare` or `Accept`: the sender has promised a greater ballot.
    Refused = 9,
}

impl Message {
    /// Returns whether a correct voter `from` could send this, in a register with `voters` voters.
    pub(super) fn is_valid(&self, from: NodeId, voters: usize) -> bool {
        let Acceptor { promised, accepted, proposal, .. } = &self.sender;
        // An acceptor promises at least the ballot that it accepts.
        if accepted > promised || !self.sender.is_for(voters) {
            return false;
        }
        // A proposal cannot contain writes of a later round.
        if let Some(proposal) = proposal
            && proposal.batches.iter().any(|round| *round > accepted.round)
        {
            return false;
        }
        // A node prepares and proposes only its own ballots.
        match self.kind {
            Kind::Prepare => promised.node == from.0,
            Kind::Accept => accepted.node == from.0 && accepted.round > 0 && proposal.is_some(),
            _ => true,
        }
    }

    /// Returns the greatest round or version in a valid message.
    pub(super) fn greatest_number(&self) -> u64 {
        let version = self.sender.proposal.as_ref().map_or(0, |proposal| proposal.state.version.0);
        version.max(self.sender.promised.round)
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        encode_shared(self.kind as u8, &self.sender, out);
        out.put_u64_le(self.number);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != VERSION {
            return Err(DecodeError::UnknownKind { field: "version", found });
        }
        let (found, sender) = decode_shared(input)?;
        let Some(kind) = KINDS.into_iter().find(|kind| *kind as u8 == found) else {
            return Err(DecodeError::UnknownKind { field: "kind", found });
        };
        Ok(Self { kind, number: input.try_get_u64_le()?, sender })
    }
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(if self.owner.is_some() { VERSION_WITH_OWNER } else { VERSION });
        encode_shared(KIND_RECORD, &self.acceptor, out);
        if let Some(Owner { node, voters_hash }) = self.owner {
            out.put_u64_le(node.0);
            out.put_u64_le(voters_hash);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let version = input.try_get_u8()?;
        if version != VERSION && version != VERSION_WITH_OWNER {
            return Err(DecodeError::UnknownKind { field: "version", found: version });
        }
        let (kind, acceptor) = decode_shared(input)?;
        if kind != KIND_RECORD {
            return Err(DecodeError::UnknownKind { field: "kind", found: kind });
        }
        let mut owner = None;
        if version == VERSION_WITH_OWNER {
            let node = NodeId(input.try_get_u64_le()?);
            owner = Some(Owner { node, voters_hash: input.try_get_u64_le()? });
        }
        Ok(Self { acceptor, owner })
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.kind, self.sender)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.acceptor.fmt(f)
    }
}

/// Writes the kind, and the fields that messages and records share.
fn encode_shared(kind: u8, acceptor: &Acceptor, out: &mut BytesMut) {
    out.put_u8(kind);
    out.put_u16_le(acceptor.stage as u16);
    encode_ballot(acceptor.promised, out);
    encode_ballot(acceptor.accepted, out);
    let Some(Proposal { state, batches }) = acceptor.proposal.as_deref() else {
        // 0 voters means that the proposal is left out.
        out.put_u8(0);
        return;
    };
    out.put_u8(u8::try_from(batches.len()).expect("there are at most 16 voters"));
    for round in batches {
        round.encode(out);
    }
    state.version.0.encode(out);
    state.value.encode(out);
}

fn encode_ballot(ballot: Ballot, out: &mut BytesMut) {
    ballot.round.encode(out);
    ballot.node.encode(out);
}

/// Returns the kind, and the fields that messages and records share.
fn decode_shared(input: &mut Bytes) -> Result<(u8, Acceptor), DecodeError> {
    let kind = input.try_get_u8()?;
    let flags = input.try_get_u16_le()?;
    let Some(&stage) = STAGES.get(usize::from(flags)) else {
        return Err(DecodeError::OutOfRange { field: "flags", found: flags.into() });
    };
    let promised = decode_ballot(input)?;
    let accepted = decode_ballot(input)?;
    let proposal = decode_proposal(input)?;
    Ok((kind, Acceptor { stage, promised, accepted, proposal }))
}

fn decode_ballot(input: &mut Bytes) -> Result<Ballot, DecodeError> {
    Ok(Ballot { round: u64::decode(input)?, node: u64::decode(input)? })
}

/// Returns `None` if the proposal is left out.
fn decode_proposal(input: &mut Bytes) -> Result<Option<Arc<Proposal>>, DecodeError> {
    let voters = input.try_get_u8()?;
    if voters == 0 {
        return Ok(None);
    }
    if usize::from(voters) > VOTERS_MAX {
        return Err(DecodeError::OutOfRange { field: "voters", found: voters.into() });
    }
    let mut batches = Vec::new();
    for _ in 0..voters {
        batches.push(u64::decode(input)?);
    }
    let version = Version(u64::decode(input)?);
    let value = Bytes::decode(input)?;
    Ok(Some(Arc::new(Proposal { state: State { version, value }, batches })))
}

const VERSION: u8 = 1;
const VERSION_WITH_OWNER: u8 = 2;

/// The kind of every record. The kinds of messages begin at 1.
const KIND_RECORD: u8 = 0;

const KINDS: [Kind; 9] = [
    Kind::Meet,
    Kind::Met,
    Kind::Read,
    Kind::Report,
    Kind::Prepare,
    Kind::Promise,
    Kind::Accept,
    Kind::Accepted,
    Kind::Refused,
];

/// The stages by their numbers in the flags.
const STAGES: [Stage; 5] =
    [Stage::Empty, Stage::Founding, Stage::Founded, Stage::Adopted, Stage::Voting];
