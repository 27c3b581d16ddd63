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
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire as _};
use thiserror::Error;

use crate::codec::{self, EncodeError, Form, Prefixes};
use crate::entry::{Entry, Member};
use crate::header::{Header, Label};
use crate::identity::Identity;
use crate::machine::StateMachine;
use crate::requests::{Key, Known, Request, Requests};

#[derive(Clone, Debug, Default)]
pub(crate) struct Replicated<S> {
    pub(crate) state: S,
    requests: Requests,
    /// The nodes that were added or removed since the cluster was founded.
    pub(crate) members: BTreeMap<NodeId, Member>,
}

/// The effect of an entry, apart from that on the state.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Effect<A> {
    None,
    /// The outcome of a write, for the caller that waits for it.
    Answer(Request, Outcome<A>),
    /// A request has asked for this member. `members` may have a later change of it.
    Member(Request, Member),
    /// A request has changed a setting.
    Set(Request),
    /// A recovery has removed all members.
    Restored,
}

/// The outcome of a request.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Outcome<A> {
    Answer(A),
    /// The request was applied before, and its answer is gone. Or it came so late that the table no
    /// longer shows whether it was applied.
    Unknown,
}

/// How to encode a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Encoding {
    pub(crate) label: Label,
    pub(crate) form: Form,
    pub(crate) prefixes: Prefixes,
}

/// Why an entry or a snapshot cannot be read. The node must stop: skipping it would make its state
/// differ from the others.
#[derive(Debug, Error)]
pub(crate) enum Unreadable {
    #[error(transparent)]
    Form(#[from] DecodeError),
    #[error(transparent)]
    Value(#[from] codec::DecodeError),
    #[error("it is from another program, and no migration reads it")]
    Foreign,
}

impl<S: StateMachine> Replicated<S> {
    /// Applies the data of an entry.
    pub(crate) fn apply(&mut self, mut data: Bytes) -> Result<Effect<S::Answer>, Unreadable> {
        match Entry::decode(&mut data)? {
            Entry::Write(key, command) => {
                let outcome = self.apply_once(key, &command)?;
                Ok(Effect::Answer(key.request, outcome))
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
            // The core handles this entry.
            Entry::Cluster(_) => Ok(Effect::None),
            Entry::Restored { micros, .. } => {
                // A recovery removes all members, also those that were being added. A later entry
                // adds the survivor again.
                for member in self.members.values_mut() {
                    member.is_added = false;
                }
                let time = UNIX_EPOCH.checked_add(Duration::from_micros(micros));
                self.state.after_restore(time.unwrap_or(UNIX_EPOCH));
                Ok(Effect::Restored)
            }
            Entry::Foreign(bytes) => {
                let command = S::migrate_command(&bytes).ok_or(Unreadable::Foreign)?;
                self.state.apply(command);
                Ok(Effect::None)
            }
        }
    }

    /// Counts the request in an entry as applied, without reading its command.
    pub(crate) fn skip(&mut self, mut data: Bytes) -> Effect<S::Answer> {
        let Ok(Entry::Write(key, _)) = Entry::decode(&mut data) else { return Effect::None };
        if self.requests.look_up(key) == Known::New {
            self.requests.store(key, None);
        }
        Effect::Answer(key.request, Outcome::Unknown)
    }

    /// Returns the answer of a write that was applied, if it is stored.
    pub(crate) fn answer(&self, request: Request) -> Option<S::Answer> {
        codec::decode_answer(self.requests.answer(request)?)
    }

    /// Encodes a snapshot, and checks that the state reads back.
    pub(crate) fn encode(self, encoding: Encoding) -> Result<Bytes, EncodeError> {
        let Self { state, requests, members } = self;
        let Encoding { label, form, prefixes } = encoding;
        let mut out = BytesMut::new();
        Header { label, members, max_clients: requests.max_clients }.encode(&mut out);
        requests.encode(&mut out);
        drop(requests);
        codec::encode_state(state, form, prefixes, &mut out)?;
        Ok(out.freeze())
    }

    /// Decodes a snapshot.
    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, Unreadable> {
        let Some(Header { members, max_clients, .. }) = Header::decode(&mut bytes)? else {
            let state = S::migrate_state(&bytes).ok_or(Unreadable::Foreign)?;
            return Ok(Self { state, ..Self::default() });
        };
        let mut requests = Requests::decode(&mut bytes)?;
        requests.max_clients = max_clients;
        let state = codec::decode_state(&bytes, S::migrate_state)?;
        Ok(Self { state, requests, members })
    }

    fn apply_once(&mut self, key: Key, command: &[u8]) -> Result<Outcome<S::Answer>, Unreadable> {
        match self.requests.look_up(key) {
            Known::New => {
                let command = codec::decode_command(command, S::migrate_command)?;
                let answer = self.state.apply(command);
                // A repeated request has no answer if the answer cannot be stored.
                self.requests.store(key, codec::encode_answer(&answer));
                Ok(Outcome::Answer(answer))
            }
            // An older program may have stored the answer in another form.
            Known::Applied(Some(answer)) => {
                Ok(codec::decode_answer(&answer).map_or(Outcome::Unknown, Outcome::Answer))
            }
            Known::Applied(None) | Known::TooOld => Ok(Outcome::Unknown),
        }
    }

    /// Encodes a snapshot in the first form that reads back. For tests.
    pub(crate) fn encode_in_any_form(&self) -> Result<Bytes, EncodeError> {
        let label = Label::of(Identity::draw(1, None));
        let mut encoding = Encoding { label, form: Form::default(), prefixes: Prefixes::Allowed };
        loop {
            let encoded = self.clone().encode(encoding.clone());
            match encoding.form.next(encoding.prefixes) {
                Some(next) if encoded.is_err() => encoding.form = next,
                _ => return encoded,
            }
        }
    }
}
