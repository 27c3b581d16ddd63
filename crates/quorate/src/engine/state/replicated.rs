//! The state that all nodes share: that of the user, the answers to recent requests, and the
//! members of the cluster.
//!
//! ```text
//! snapshot   header | requests | state
//! ```
//!
//! A snapshot without a header is from a program that did not use this crate:
//! `StateMachine::migrate_state` reads all of it.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, NodeId, Wire as _};
use thiserror::Error;

use crate::codec::{self, EncodeError, Form, Spool};
use crate::engine::protocol::batch::{Batch, BatchAnswers};
use crate::engine::protocol::entry::{Entry, Member};
use crate::engine::protocol::header::{Header, Label};
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::requests::{Key, Known, Request, Requests};
use crate::engine::state::disk::MARKER_TAG;
use crate::engine::state::follow::{Followers, StoredCommand};
use crate::engine::state::machine::StateMachine;
use crate::engine::state::machine::erased::{self, AnyAnswer, AnyState};

pub(crate) struct Replicated {
    pub(crate) state: Box<dyn AnyState>,
    requests: Requests,
    /// The nodes that were added or removed since the cluster was bootstrapped.
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// The last entry that was skipped. Only a store keeps it.
    pub(crate) skipped: Index,
}

/// The effect of an entry, apart from that on the state.
pub(crate) enum Effect {
    None,
    /// The outcome of a write, for the caller that waits for it.
    Answer(Request, Outcome),
    /// The outcomes of the writes of a remote client.
    Answers(Request, BatchAnswers),
    /// A request has asked for this member. `members` may have a later change of it.
    Member(Request, Member),
    /// A request has changed a setting.
    Set(Request),
    /// A recovery has removed all members.
    Restored,
}

/// The outcome of a request.
pub(crate) enum Outcome {
    Answer(Box<dyn AnyAnswer>),
    /// The request was applied before, and its answer is gone. Or it came so late that the table no
    /// longer shows whether it was applied.
    Unknown,
}

/// How to encode a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Encoding {
    pub(crate) label: Label,
    pub(crate) form: Form,
}

/// Why an entry or a snapshot cannot be read. The node must stop: skipping it would make its state
/// differ from the others.
#[derive(Debug, Error)]
pub(crate) enum Unreadable {
    #[error(transparent)]
    Form(#[from] DecodeError),
    #[error(transparent)]
    Value(#[from] codec::DecodeError),
    #[error("it is from another version, and no migration reads it")]
    Foreign,
    #[error(
        "the cluster has a state on disk: empty the directory, and start with `Node::start_on`"
    )]
    OnDisk,
    #[error("the cluster has a state in memory: empty the directory, and start with `Node::start`")]
    InMemory,
    #[error("its temporary file cannot be read: {0}; check the disk")]
    Spool(#[from] io::Error),
}

impl Replicated {
    pub(crate) fn new(state: Box<dyn AnyState>) -> Self {
        Self {
            state,
            requests: Requests::default(),
            members: BTreeMap::new(),
            skipped: Index::ZERO,
        }
    }

    pub(crate) fn from_parts(
        state: Box<dyn AnyState>,
        header: Header,
        mut requests: Requests,
    ) -> Self {
        let Header { members, max_clients, .. } = header;
        requests.max_clients = max_clients;
        Self { state, requests, members, skipped: Index::ZERO }
    }

    /// Applies the data of the entry `index`, and shows its commands to the `followers`.
    pub(crate) fn apply(
        &mut self,
        index: Index,
        mut data: Bytes,
        followers: &mut Followers,
    ) -> Result<Effect, Unreadable> {
        match Entry::decode(&mut data)? {
            Entry::Write(key, command) => {
                let outcome = self.apply_once(index, key, command, followers)?;
                Ok(Effect::Answer(key.request, outcome))
            }
            Entry::Batch(key, batch) => {
                Ok(Effect::Answers(key.request, self.apply_batch(index, &batch, followers)?))
            }
            Entry::Member(key, member) => {
                match self.requests.look_up(key) {
                    Known::New => {
                        self.requests.store(key, None);
                        self.members.insert(member.node, member.clone());
                    }
                    // A repeat must not undo a later change.
                    Known::Applied(_) => {}
                    Known::TooOld => return Ok(Effect::Answer(key.request, Outcome::Unknown)),
                }
                Ok(Effect::Member(key.request, member))
            }
            Entry::MaxClients(key, count) => {
                match self.requests.look_up(key) {
                    Known::New => {
                        self.requests.store(key, None);
                        self.requests.max_clients = count.get();
                    }
                    Known::Applied(_) => {}
                    Known::TooOld => return Ok(Effect::Answer(key.request, Outcome::Unknown)),
                }
                Ok(Effect::Set(key.request))
            }
            // Release 0.1 has raised the version of the cluster with this entry.
            Entry::Version2(_) => Ok(Effect::None),
            // The core handles this entry.
            Entry::Cluster(_) => Ok(Effect::None),
            Entry::Restored { micros, .. } => {
                // A recovery removes all members, also those that were being added. A later entry
                // adds the survivor again.
                for member in self.members.values_mut() {
                    member.is_added = false;
                    member.is_reader = false;
                }
                let time = UNIX_EPOCH.checked_add(Duration::from_micros(micros));
                self.state.note_restore(time.unwrap_or(UNIX_EPOCH));
                Ok(Effect::Restored)
            }
            Entry::Foreign(bytes) => {
                let answer = self.state.apply_foreign(&bytes).ok_or(Unreadable::Foreign)?;
                if !followers.is_empty() {
                    followers.note(index, StoredCommand::Foreign(bytes), answer, 0);
                }
                Ok(Effect::None)
            }
        }
    }

    /// Counts the requests in the entry `index` as applied, without reading their commands.
    pub(crate) fn skip(&mut self, index: Index, mut data: Bytes) -> Effect {
        self.skipped = index;
        let key = match Entry::decode(&mut data) {
            Ok(Entry::Write(key, _)) => key,
            Ok(Entry::Batch(key, batch)) => {
                self.skip_batch(index, &batch);
                return Effect::Answer(key.request, Outcome::Unknown);
            }
            _ => return Effect::None,
        };
        if self.requests.look_up(key) == Known::New {
            self.requests.store(key, None);
        }
        Effect::Answer(key.request, Outcome::Unknown)
    }

    /// Returns the lowest stamp with which a new write of a remote client is applied.
    pub(crate) const fn floor(&self) -> Index {
        self.requests.floor
    }

    /// Returns the answer of a write that was applied, if it is stored.
    pub(crate) fn answer(&self, request: Request) -> Option<Box<dyn AnyAnswer>> {
        self.state.machine().decode_answer(self.requests.answer(request)?)
    }

    /// Returns the outcome of an entry that the state already contains, as far as the table has it.
    pub(crate) fn recall(&self, mut data: Bytes) -> Effect {
        let Ok(entry) = Entry::decode(&mut data) else { return Effect::None };
        let Some(Key { request, .. }) = entry.key() else { return Effect::None };
        match entry {
            Entry::Member(_, member) if self.members.get(&member.node) == Some(&member) => {
                Effect::Member(request, member)
            }
            // A remote client repeats its batch, and then gets the stored answers.
            _ => Effect::Answer(
                request,
                self.answer(request).map_or(Outcome::Unknown, Outcome::Answer),
            ),
        }
    }

    pub(crate) fn header(&self, label: Label) -> Header {
        Header { label, members: self.members.clone(), max_clients: self.requests.max_clients }
    }

    /// Appends the header and the requests.
    pub(crate) fn encode_tables(&self, label: Label, out: &mut BytesMut) {
        self.header(label).encode(out);
        self.requests.encode(out);
    }

    fn with_state(&self, state: Box<dyn AnyState>) -> Self {
        Self { state, requests: self.requests.clone(), members: self.members.clone(), ..*self }
    }

    fn apply_once(
        &mut self,
        index: Index,
        key: Key,
        command: Bytes,
        followers: &mut Followers,
    ) -> Result<Outcome, Unreadable> {
        match self.requests.look_up(key) {
            Known::New => {
                let (answer, stored) = self.apply_command(index, &command, followers)?;
                // A repeated request has no answer if the answer cannot be stored.
                self.requests.store(key, stored);
                Ok(Outcome::Answer(answer))
            }
            // An older binary may have stored the answer in another form.
            Known::Applied(Some(answer)) => {
                let answer = self.state.machine().decode_answer(&answer);
                Ok(answer.map_or(Outcome::Unknown, Outcome::Answer))
            }
            Known::Applied(None) | Known::TooOld => Ok(Outcome::Unknown),
        }
    }

    fn apply_batch(
        &mut self,
        index: Index,
        batch: &Batch,
        followers: &mut Followers,
    ) -> Result<BatchAnswers, Unreadable> {
        let mut answers = BatchAnswers::new(index, batch.writes.len());
        for write in &batch.writes {
            let key = batch.key_of(write);
            answers.push(match self.requests.look_up_remote(key, write.stamp, index) {
                Known::New => {
                    let (_, stored) = self.apply_command(index, &write.command, followers)?;
                    self.requests.store_remote(key, stored.clone(), index);
                    stored
                }
                Known::Applied(answer) => answer.filter(|it| !codec::is_placeholder(it)),
                Known::TooOld => None,
            });
        }
        Ok(answers)
    }

    fn skip_batch(&mut self, index: Index, batch: &Batch) {
        for write in &batch.writes {
            let key = batch.key_of(write);
            if self.requests.look_up_remote(key, write.stamp, index) == Known::New {
                self.requests.store_remote(key, None, index);
            }
        }
    }

    /// Applies a new command. Returns its answer, and the bytes of it for the deduplication table.
    fn apply_command(
        &mut self,
        index: Index,
        command: &Bytes,
        followers: &mut Followers,
    ) -> Result<(Box<dyn AnyAnswer>, Option<Bytes>), Unreadable> {
        let answer = self.state.apply(command)?;
        let stored = answer.encode();
        if !followers.is_empty() {
            let answer_bytes = stored.as_ref().map_or(0, Bytes::len);
            // A shared buffer would keep other entries in memory, which the limit does not count.
            let command = StoredCommand::Own(Bytes::copy_from_slice(command));
            followers.note(index, command, answer.duplicate(), answer_bytes);
        }
        Ok((answer, stored))
    }
}

/// A state in memory, which is an `S`.
impl Replicated {
    pub(crate) fn in_memory<S: StateMachine>(state: S) -> Self {
        Self::new(erased::state::<S>(state))
    }

    pub(crate) fn duplicate<S: StateMachine>(&self) -> Self {
        self.with_state(erased::state::<S>(self.state.get::<S>().clone()))
    }

    /// Encodes a snapshot into the empty spool `out`, and checks that the state round-trips.
    pub(crate) fn encode<S: StateMachine>(
        self,
        encoding: Encoding,
        mut out: Spool,
    ) -> Result<Spool, EncodeError> {
        let Encoding { label, form } = encoding;
        let mut tables = BytesMut::new();
        self.encode_tables(label, &mut tables);
        out.push(&tables);
        drop(tables);
        drop(self.requests);
        let state: S = erased::downcast(self.state.into_value());
        codec::encode_state(state, form, out)
    }

    /// Decodes a snapshot.
    pub(crate) fn decode<S: StateMachine>(snapshot: impl Into<Spool>) -> Result<Self, Unreadable> {
        let snapshot = snapshot.into();
        let (tables, state_offset) = decode_start(&snapshot, decode_tables)?;
        let Some((header, requests)) = tables else {
            let bytes = snapshot.read_at(0, usize::MAX)?;
            drop(snapshot);
            return S::migrate_state(&bytes).map(Self::in_memory).ok_or(Unreadable::Foreign);
        };
        let state = codec::decode_spooled_state(snapshot, state_offset, S::migrate_state)?;
        Ok(Self::from_parts(erased::state::<S>(state), header, requests))
    }

    /// Encodes a snapshot in the first form that round-trips. For tests.
    pub(crate) fn encode_in_any_form<S: StateMachine>(&self) -> Result<Bytes, EncodeError> {
        let label = Label::of(Identity::draw(1, None));
        let mut encoding = Encoding { label, form: Form::default() };
        loop {
            match self.duplicate::<S>().encode::<S>(encoding.clone(), Spool::default()) {
                Ok(spool) => return Ok(spool.read_at(0, usize::MAX).expect("it has no file")),
                Err(error) => encoding.form = encoding.form.next().ok_or(error)?,
            }
        }
    }
}

/// Returns the value with which `snapshot` begins, and its size. That size is not stored, so
/// `decode` gets twice as many bytes after each failure.
pub(crate) fn decode_start<T>(
    snapshot: &Spool,
    decode: impl Fn(&mut Bytes) -> Result<T, Unreadable>,
) -> Result<(T, usize), Unreadable> {
    let mut max_bytes = FIRST_READ_BYTES;
    loop {
        let mut rest = snapshot.read_at(0, max_bytes)?;
        let loaded_bytes = rest.len();
        match decode(&mut rest) {
            Err(Unreadable::Form(_)) if loaded_bytes < snapshot.bytes() => {
                max_bytes = max_bytes.saturating_mul(2);
            }
            result => return Ok((result?, loaded_bytes - rest.len())),
        }
    }
}

/// Returns `None` if the snapshot has no header.
fn decode_tables(bytes: &mut Bytes) -> Result<Option<(Header, Requests)>, Unreadable> {
    let Some(header) = Header::decode(bytes)? else { return Ok(None) };
    if bytes.starts_with(MARKER_TAG) {
        return Err(Unreadable::OnDisk);
    }
    Ok(Some((header, Requests::decode(bytes)?)))
}

/// Enough for a usual header.
const FIRST_READ_BYTES: usize = 256;
