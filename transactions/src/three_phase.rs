//! Three-phase commit, for study: an atomic commit that does not block when nodes crash.
//!
//! Source: Skeen, "Nonblocking Commit Protocols" (1981).
//!
//! ```text
//! coordinator                    participant     if it hears nothing more
//!   -- CanCommit { work } -->    votes           aborts
//!   <-- Vote ----------------
//!   -- PreCommit ----------->                    sends PreCommit to all others, and commits
//!   <-- Acknowledge ---------
//!   -- DoCommit ------------>    commits
//! ```
//!
//! As in the paper, each message arrives once within a known time, and crashed nodes stay away. So
//! there are no records and no repeats. **A partition or a slow node can split the decision.** In
//! production, use [`TwoPhaseCommit`](crate::TwoPhaseCommit) over a Raft log instead.
//!
//! A coordinator may crash when only some participants have `PreCommit`. They pass it on before
//! they commit, and the others wait long enough for that. This rule replaces the election of a new
//! coordinator in the paper.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{
    Deadlines, DecodeError, FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, Wire,
    WriteId, list,
};

use crate::Decision::{self, Abort, Commit};
use crate::two_phase::Role::{Coordinator, Participant};
use crate::two_phase::{
    CommandError, CommitError, Config, Delivery, Handled, Key, Status, first_generation,
};
use crate::wire::{Quoted, UNLIMITED, take_copy, take_version};
use crate::{TransactionId, Vote};

/// The coordinator and the participant of one node.
///
/// It has the settings and deliveries of [`TwoPhaseCommit`](crate::TwoPhaseCommit). `vote_timeout`
/// is the longest time from any message to its answer, and must be equal at all nodes. A node that
/// starts again has forgotten its transactions. Give it another [`Config::seed`], so that it does
/// not use their ids again.
///
/// # Examples
///
/// One node is both the coordinator and the only participant, so no message leaves its core.
///
/// ```
/// use quorate_transactions::quorate_core::{Output, Protocol as _};
/// use quorate_transactions::two_phase::{Config, Delivery};
/// use quorate_transactions::{Instant, NodeId, ThreePhaseCommit, Vote};
///
/// let now = Instant::default();
/// let mut core = ThreePhaseCommit::new(Config::new(NodeId(1)));
/// core.commit(now, [(NodeId(1), "add 5".into())])?;
///
/// let mut applied = Vec::new();
/// while let Some(output) = core.poll_output() {
///     match output {
///         Output::Deliver(Delivery::Prepare { id, work }) => core.vote(now, id, Vote::Yes(work))?,
///         Output::Deliver(Delivery::Commit { redo, .. }) => applied.push(redo),
///         _ => {}
///     }
/// }
/// assert_eq!(applied, ["add 5"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "3PC")]
#[derive(Clone, Debug, PartialEq)]
pub struct ThreePhaseCommit {
    config: Config,
    /// The id of the last transaction that this node has begun.
    last_id: Option<TransactionId>,
    open: BTreeMap<Key, OpenTransaction>,
    deadlines: Deadlines<Key>,
    outputs: Outputs<OutputOf<Self>>,
    ignored: u64,
    now: Instant,
}

/// A message between two [`ThreePhaseCommit`] cores.
///
/// # Format
///
/// ```text
/// message    1, id, body
/// body       1, nodes, work | 2, decision     CanCommit, Vote
///            3 | 4 | 5 | 6                    PreCommit, Acknowledge, DoCommit, DoAbort
/// ```
///
/// The fields are encoded as in a [`two_phase::Message`](crate::two_phase::Message).
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    id: TransactionId,
    body: Body,
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum Body {
    /// All participants, and the work for this one.
    CanCommit(Vec<NodeId>, Bytes),
    /// The vote of the participant.
    Vote(Decision),
    /// All have voted yes. A participant that has this message commits even without `DoCommit`.
    PreCommit,
    /// The answer to `PreCommit`.
    Acknowledge,
    DoCommit,
    DoAbort,
}

/// The state of one role in a transaction.
#[derive(Clone, Debug, Default, PartialEq)]
struct OpenTransaction {
    /// All participants.
    nodes: Vec<NodeId>,
    /// Whether `PreCommit` was sent or received. A timeout then commits instead of aborting.
    has_pre_commit: bool,
    /// At the coordinator: the participants that have answered in this phase.
    answered: BTreeSet<NodeId>,
    /// At a participant: the bytes of its yes vote.
    redo: Option<Bytes>,
}

impl ThreePhaseCommit {
    /// Makes the core of a node.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            config,
            last_id: None,
            open: BTreeMap::new(),
            deadlines: Deadlines::new(),
            outputs: Outputs::default(),
            ignored: 0,
            now: Instant::default(),
        }
    }

    /// Begins a transaction with one piece of work for each participant.
    ///
    /// # Errors
    ///
    /// [`CommitError`] if the work is invalid or too many transactions are open.
    pub fn commit(
        &mut self,
        now: Instant,
        work: impl IntoIterator<Item = (NodeId, Bytes)>,
    ) -> Result<TransactionId, CommitError> {
        let work = self.config.collect(work)?;
        self.now = self.now.max(now);
        let Config { node: coordinator, seed, .. } = self.config;
        let id = match self.last_id {
            Some(last) => TransactionId { number: last.number + 1, ..last },
            None => TransactionId {
                coordinator,
                generation: first_generation(seed, self.now),
                number: 1,
            },
        };
        let nodes = Vec::from_iter(work.keys().copied());
        if self.begin(Key::coordinator(id), nodes.clone(), 1) == Handled::Ignored {
            return Err(CommitError::Full);
        }
        self.last_id = Some(id);
        for (node, work) in work {
            self.outputs.send(node, Message { id, body: Body::CanCommit(nodes.clone(), work) });
        }
        Ok(id)
    }

    /// Answers a [`Delivery::Prepare`]. After a read-only vote, the node acknowledges nothing, so
    /// the coordinator commits only after `vote_timeout`.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if no vote is due.
    pub fn vote(
        &mut self,
        now: Instant,
        id: TransactionId,
        vote: Vote,
    ) -> Result<(), CommandError> {
        self.now = self.now.max(now);
        let error = CommandError::Status(id, self.status(id));
        let key = Key::participant(id);
        let open = self.open.get_mut(&key).filter(|it| it.redo.is_none()).ok_or(error)?;
        let decision = if vote == Vote::No { Abort } else { Commit };
        if let Vote::Yes(redo) = vote {
            open.redo = Some(redo);
        } else {
            self.remove(key);
        }
        self.outputs.send(id.coordinator, Message { id, body: Body::Vote(decision) });
        Ok(())
    }

    /// Returns what this node knows about `id`. A decided transaction is `Unknown`.
    #[must_use]
    pub fn status(&self, id: TransactionId) -> Status {
        if self.open.contains_key(&Key::coordinator(id)) {
            return Status::Active;
        }
        match self.open.get(&Key::participant(id)) {
            Some(OpenTransaction { redo: Some(_), .. }) => Status::Prepared,
            Some(_) => Status::Working,
            None => Status::Unknown,
        }
    }

    /// Returns the number of messages that were ignored.
    #[must_use]
    pub const fn ignored(&self) -> u64 {
        self.ignored
    }

    fn receive(&mut self, from: NodeId, Message { id, body }: Message) -> Handled {
        let is_answer = matches!(body, Body::Vote(_) | Body::Acknowledge);
        let key = if is_answer { Key::coordinator(id) } else { Key::participant(id) };
        let is_from_coordinator = from == id.coordinator && !is_answer;
        if let Body::CanCommit(nodes, work) = body {
            // Each participant may wait for two round trips, and pass `PreCommit` on in a third.
            let round_trips = u32::try_from(3 * nodes.len()).unwrap_or(u32::MAX);
            if !is_from_coordinator || self.begin(key, nodes, round_trips) == Handled::Ignored {
                return Handled::Ignored;
            }
            self.outputs.deliver(Delivery::Prepare { id, work });
            return Handled::Accepted;
        }
        let Some(open) = self.open.get_mut(&key) else { return Handled::Ignored };
        if !is_from_coordinator && !open.nodes.contains(&from) {
            return Handled::Ignored;
        }
        match (body, open.has_pre_commit) {
            // At the coordinator: an answer of the present phase. The last one ends that phase.
            (Body::Vote(Commit), false) | (Body::Acknowledge, true) => {
                open.answered.insert(from);
                let is_last = open.answered.len() == open.nodes.len();
                if is_last && open.has_pre_commit {
                    self.decide(key, Commit);
                } else if is_last {
                    open.has_pre_commit = true;
                    open.answered.clear();
                    self.deadlines.set(key, self.now + self.config.vote_timeout);
                    self.send_to_all(key, &Body::PreCommit);
                }
            }
            // At a participant: all have voted yes. Another participant may have passed this on.
            (Body::PreCommit, false) if open.redo.is_some() => {
                open.has_pre_commit = true;
                self.deadlines.set(key, self.now + self.config.vote_timeout.saturating_mul(2));
                self.outputs.send(id.coordinator, Message { id, body: Body::Acknowledge });
            }
            // At a participant: the coordinator has decided. No abort can follow `PreCommit`.
            (Body::DoCommit, _) if is_from_coordinator && open.redo.is_some() => {
                self.decide(key, Commit);
            }
            (Body::DoAbort, false) if is_from_coordinator => self.decide(key, Abort),
            // At the coordinator: one no aborts the transaction.
            (Body::Vote(Abort), false) => self.decide(key, Abort),
            // The message is repeated, or does not fit the phase.
            _ => return Handled::Ignored,
        }
        Handled::Accepted
    }

    /// Opens a transaction, unless it is open or there is no room. It times out after
    /// `round_trips` times `vote_timeout`.
    fn begin(&mut self, key: Key, nodes: Vec<NodeId>, round_trips: u32) -> Handled {
        if self.open.len() >= self.config.max_transactions || self.open.contains_key(&key) {
            return Handled::Ignored;
        }
        self.open.insert(key, OpenTransaction { nodes, ..OpenTransaction::default() });
        self.deadlines.set(key, self.now + self.config.vote_timeout.saturating_mul(round_trips));
        Handled::Accepted
    }

    /// Ends one role in a transaction. A coordinator also sends the decision to all participants.
    fn decide(&mut self, key: Key, decision: Decision) {
        let id = key.id;
        if key.role == Coordinator {
            let body = if decision == Commit { Body::DoCommit } else { Body::DoAbort };
            self.send_to_all(key, &body);
            self.remove(key);
            self.outputs.deliver(Delivery::Decided { id, decision });
            return;
        }
        let delivery = match self.remove(key).and_then(|open| open.redo) {
            Some(redo) if decision == Commit => Delivery::Commit { id, redo },
            _ => Delivery::Abort { id },
        };
        self.outputs.deliver(delivery);
    }

    fn remove(&mut self, key: Key) -> Option<OpenTransaction> {
        self.deadlines.remove(&key);
        self.open.remove(&key)
    }

    fn send_to_all(&mut self, key: Key, body: &Body) {
        for to in &self.open[&key].nodes {
            self.outputs.send(*to, Message { id: key.id, body: body.clone() });
        }
    }
}

impl Protocol for ThreePhaseCommit {
    type Message = Message;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.now = self.now.max(now);
        if self.receive(from, message) == Handled::Ignored {
            self.ignored += 1;
        }
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_timeout(&mut self, now: Instant) {
        self.now = self.now.max(now);
        let due: Vec<Key> = self.deadlines.due(self.now).copied().collect();
        for key in due {
            let has_pre_commit = self.open[&key].has_pre_commit;
            if has_pre_commit && key.role == Participant {
                // The coordinator may have crashed before all participants had `PreCommit`.
                self.send_to_all(key, &Body::PreCommit);
            }
            self.decide(key, if has_pre_commit { Commit } else { Abort });
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        loop {
            match self.outputs.poll()? {
                // A message between the two roles of this node never reaches the driver.
                Output::Send { to, message } if to == self.config.node => {
                    self.receive(to, message);
                }
                output => return Some(output),
            }
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.earliest()
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(1);
        self.id.put_bare(out);
        match &self.body {
            Body::CanCommit(nodes, work) => {
                out.put_u8(1);
                list::put(nodes, out);
                work.encode(out);
            }
            Body::Vote(decision) => {
                out.put_u8(2);
                decision.encode(out);
            }
            Body::PreCommit => out.put_u8(3),
            Body::Acknowledge => out.put_u8(4),
            Body::DoCommit => out.put_u8(5),
            Body::DoAbort => out.put_u8(6),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, 1)?;
        let id = TransactionId::take_bare(input)?;
        let body = match input.try_get_u8()? {
            1 => Body::CanCommit(list::take(UNLIMITED, input, Wire::decode)?, take_copy(input)?),
            2 => Body::Vote(Wire::decode(input)?),
            3 => Body::PreCommit,
            4 => Body::Acknowledge,
            5 => Body::DoCommit,
            6 => Body::DoAbort,
            found => return Err(DecodeError::UnknownKind { field: "Body", found }),
        };
        Ok(Self { id, body })
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.id;
        match &self.body {
            Body::CanCommit(nodes, work) => {
                write!(f, "CanCommit transaction={id} work={} among", Quoted(work))?;
                for node in nodes {
                    write!(f, " {node}")?;
                }
                Ok(())
            }
            Body::Vote(decision) => write!(f, "Vote {decision} transaction={id}"),
            Body::PreCommit => write!(f, "PreCommit transaction={id}"),
            Body::Acknowledge => write!(f, "Acknowledge transaction={id}"),
            Body::DoCommit => write!(f, "DoCommit transaction={id}"),
            Body::DoAbort => write!(f, "DoAbort transaction={id}"),
        }
    }
}
