//! The state that all nodes share: that of the user, the clock, the idempotency keys, the answers
//! to recent requests, and the members of the cluster.
//!
//! ```text
//! snapshot   header | tables | state
//! ```
//!
//! A snapshot without a header is from a program that did not use this crate:
//! `StateMachine::migrate_state` reads all of it.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, NodeId, Wall, Wire as _};
use thiserror::Error;

use crate::codec::{self, EncodeError, Form, Spool};
use crate::engine::error::WriteError;
use crate::engine::protocol::batch::{Batch, BatchAnswers};
use crate::engine::protocol::entry::{Entry, Member};
use crate::engine::protocol::header::{Header, Label};
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::keys::{Claim, KeyTable, StoredKeys, Verdict};
use crate::engine::protocol::requests::{Key, Known, Request, Requests};
use crate::engine::state::disk::MARKER_TAG;
use crate::engine::state::follow::{Followers, StoredCommand};
use crate::engine::state::machine::StateMachine;
use crate::engine::state::machine::erased::{self, AnyAnswer, AnyState};
use crate::engine::state::tables::Tables;

pub(crate) struct Replicated {
    pub(crate) state: Box<dyn AnyState>,
    /// The replicated clock: the greatest stamp so far.
    time: Wall,
    keys: KeyTable,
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
    /// The table of idempotency keys has kept the command from being applied.
    Refused(WriteError),
}

/// A clone of a state in memory, which another thread encodes.
pub(crate) struct Image<S> {
    header: Header,
    tables: Tables,
    state: S,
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
            time: Wall::default(),
            keys: KeyTable::default(),
            requests: Requests::default(),
            members: BTreeMap::new(),
            skipped: Index::ZERO,
        }
    }

    pub(crate) fn from_parts(state: Box<dyn AnyState>, header: Header, tables: Tables) -> Self {
        let Header { members, max_clients, .. } = header;
        let Tables { time, keys, mut requests } = tables;
        requests.max_clients = max_clients;
        Self { time, keys: keys.into(), requests, members, ..Self::new(state) }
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
            Entry::KeyedWrite { key, claim, command } => {
                let outcome = self.apply_keyed(index, key, claim, &command, followers)?;
                Ok(Effect::Answer(key.request, outcome))
            }
            Entry::Clock(stamp) => {
                self.time = self.time.max(stamp.time);
                self.keys.start_retention(stamp.after, self.time);
                self.state.note_time(self.time.into());
                Ok(Effect::None)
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
                Ok(self.set_once(key, |this| this.requests.max_clients = count.get()))
            }
            Entry::KeyLimits(key, limits) => {
                Ok(self.set_once(key, |this| this.keys.set_limits(limits)))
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
            Ok(Entry::KeyedWrite { key, claim, .. }) => {
                // A repeat must not stop the nodes again.
                if self.admit(index, claim) == Verdict::New {
                    self.keys.insert(claim, None, index);
                }
                key
            }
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
            _ => Effect::Answer(request, self.stored_outcome(self.requests.answer(request))),
        }
    }

    pub(crate) fn header(&self, label: Label) -> Header {
        Header { label, members: self.members.clone(), max_clients: self.requests.max_clients }
    }

    pub(crate) const fn keys(&self) -> &StoredKeys {
        self.keys.stored()
    }

    /// Appends the header and the tables, with `keys` in the place of the idempotency keys.
    pub(crate) fn encode_tables(&self, label: Label, keys: &StoredKeys, out: &mut BytesMut) {
        self.header(label).encode(out);
        Tables::encode(self.time, keys, &self.requests, out);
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
            Known::Applied(answer) => Ok(self.stored_outcome(answer.as_ref())),
            Known::TooOld => Ok(Outcome::Unknown),
        }
    }

    fn apply_keyed(
        &mut self,
        index: Index,
        key: Key,
        claim: Claim,
        command: &Bytes,
        followers: &mut Followers,
    ) -> Result<Outcome, Unreadable> {
        match self.requests.look_up(key) {
            Known::New => {}
            // The first copy of this attempt has decided, also if it was refused.
            Known::Applied(answer) => return Ok(self.stored_outcome(answer.as_ref())),
            Known::TooOld => return Ok(Outcome::Unknown),
        }

        let (outcome, stored) = match self.admit(index, claim) {
            Verdict::New => {
                let (answer, stored) = self.apply_command(index, command, followers)?;
                self.keys.insert(claim, stored.as_deref(), index);
                (Outcome::Answer(answer), stored)
            }
            Verdict::Repeat(stored) => (self.stored_outcome(stored.as_ref()), stored),
            Verdict::Refused(error) => (Outcome::Refused(error), None),
        };
        self.requests.store(key, stored);
        Ok(outcome)
    }

    fn admit(&mut self, index: Index, claim: Claim) -> Verdict {
        self.requests.move_clients(&mut self.keys, index);
        self.keys.admit(claim, self.time)
    }

    /// Returns the outcome of a repeat. An older binary may have stored the answer in another form.
    fn stored_outcome(&self, stored: Option<&Bytes>) -> Outcome {
        let answer = stored.and_then(|stored| self.state.machine().decode_answer(stored));
        answer.map_or(Outcome::Unknown, Outcome::Answer)
    }

    /// Changes a setting, unless the request is a repeat, which must not undo a later change.
    fn set_once(&mut self, key: Key, set: impl FnOnce(&mut Self)) -> Effect {
        match self.requests.look_up(key) {
            Known::New => {
                self.requests.store(key, None);
                set(self);
            }
            Known::Applied(_) => {}
            Known::TooOld => return Effect::Answer(key.request, Outcome::Unknown),
        }
        Effect::Set(key.request)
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

    pub(crate) fn image<S: StateMachine>(&self, label: Label) -> Image<S> {
        let keys = self.keys().clone();
        let tables = Tables { time: self.time, keys, requests: self.requests.clone() };
        Image { header: self.header(label), tables, state: self.state.get::<S>().clone() }
    }

    /// Decodes a snapshot.
    pub(crate) fn decode<S: StateMachine>(snapshot: impl Into<Spool>) -> Result<Self, Unreadable> {
        let snapshot = snapshot.into();
        let (tables, state_offset) = decode_start(&snapshot, decode_tables)?;
        let Some((header, tables)) = tables else {
            let bytes = snapshot.read_at(0, usize::MAX)?;
            drop(snapshot);
            return S::migrate_state(&bytes).map(Self::in_memory).ok_or(Unreadable::Foreign);
        };
        let state = codec::decode_spooled_state(snapshot, state_offset, S::migrate_state)?;
        Ok(Self::from_parts(erased::state::<S>(state), header, tables))
    }

    /// Encodes a snapshot in the first form that round-trips. For tests.
    pub(crate) fn encode_in_any_form<S: StateMachine>(&self) -> Result<Bytes, EncodeError> {
        let label = Label::of(Identity::draw(1, None));
        let mut form = Form::default();
        loop {
            match self.image::<S>(label.clone()).encode(form, Spool::default()) {
                Ok(spool) => return Ok(spool.read_at(0, usize::MAX).expect("it has no file")),
                Err(error) => form = form.next().ok_or(error)?,
            }
        }
    }
}

impl Effect {
    /// Returns the number of writes in the entry.
    pub(crate) const fn commands(&self) -> usize {
        match self {
            Self::Answer(..) => 1,
            Self::Answers(_, answers) => answers.writes(),
            Self::None | Self::Member(..) | Self::Set(_) | Self::Restored => 0,
        }
    }
}

impl<S: StateMachine> Image<S> {
    /// Encodes a snapshot into the empty spool `out`, and checks that the state round-trips.
    pub(crate) fn encode(self, form: Form, mut out: Spool) -> Result<Spool, EncodeError> {
        let Self { header, tables: Tables { time, keys, requests }, state } = self;
        let mut start = BytesMut::new();
        header.encode(&mut start);
        Tables::encode(time, &keys, &requests, &mut start);
        out.push(&start);
        // Encoding the state may take long, and much memory.
        drop((start, keys, requests));
        codec::encode_state(state, form, out)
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
fn decode_tables(bytes: &mut Bytes) -> Result<Option<(Header, Tables)>, Unreadable> {
    let Some(header) = Header::decode(bytes)? else { return Ok(None) };
    if bytes.starts_with(MARKER_TAG) {
        return Err(Unreadable::OnDisk);
    }
    Ok(Some((header, Tables::decode(bytes)?)))
}

/// Enough for a usual header.
const FIRST_READ_BYTES: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::protocol::keys::KeyLimits;
    use crate::engine::protocol::requests::Group;

    #[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
    struct Count(u64);

    impl StateMachine for Count {
        type Command = ();
        type Answer = ();

        fn apply(&mut self, (): ()) {
            self.0 += 1;
        }
    }

    #[test]
    fn the_copy_of_a_refused_attempt_is_not_applied_when_there_is_room() {
        let key =
            |number| Key { request: Request { group: Group::Node, sender: 1, number }, oldest: 1 };
        let room =
            |number, bytes| Entry::KeyLimits(key(number), KeyLimits::new(Duration::MAX, bytes));
        let attempt = |number| Entry::KeyedWrite {
            key: key(number),
            claim: Claim { client: 7, number: 0, fingerprint: None },
            command: codec::encode(&()).unwrap(),
        };

        let mut replicated = Replicated::in_memory(Count(0));
        let steps =
            [(room(1, 0), 0), (attempt(2), 0), (room(3, 1), 0), (attempt(2), 0), (attempt(4), 1)];
        for (index, (entry, count)) in (1..).zip(steps) {
            let mut data = BytesMut::new();
            entry.encode(&mut data);
            replicated.apply(Index(index), data.freeze(), &mut Followers::new()).unwrap();
            assert_eq!(replicated.state.get::<Count>().0, count, "after entry {index}");
        }
    }
}
