//! The commands and queries of a replicator with named values.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::{Bytes, Instant, NodeId, RequestError};

use super::stored::Key;
use super::trial::{Question, Reader};
use super::{Held, MEMBERS, Named, Staged, Storable, Subscriber, Token, Views};
use crate::crdt::Value as _;
use crate::dots::{Context, Dot};
use crate::{Replicator, Timestamp, WriteError};

/// The changes that a node had at one moment, from [`Replicator::seen`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Seen(Arc<Context>);

impl Replicator<Named> {
    /// Runs `read` on the value `name`. The first use of a value decodes all its entries.
    ///
    /// # Errors
    ///
    /// [`RequestError::Unreadable`] if the name has a value of another type.
    pub fn read_named<T: Storable, R>(
        &mut self,
        name: &str,
        read: impl FnOnce(&T) -> R,
    ) -> Result<R, RequestError> {
        let Named { whole, views, .. } = self.value_mut();
        views.open(name).read(whole, read)
    }

    /// Changes the value `name` as a whole or not at all. `time` is the wall time. The change is
    /// durable once [`last_write`](Self::last_write) is, unless it was only
    /// [staged](Self::stage_writes).
    ///
    /// # Errors
    ///
    /// [`RequestError`]: `Refused` for an element that is too large or does not round-trip,
    /// `Unreadable` if the name has a value of another type, and `Full` for backpressure, or while
    /// an earlier staged write has not been taken. `NotReady` stands for
    /// [`WriteError::Unconfirmed`].
    pub fn write_named<T: Storable, R>(
        &mut self,
        now: Instant,
        time: Timestamp,
        name: &str,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<R, RequestError> {
        if self.value().staged.is_some() {
            return Err(RequestError::Full);
        }
        let write = |named: &mut Named| {
            let (result, written) = named.views.open(name).write(&named.whole, time, change)?;
            if named.stages_writes && name != MEMBERS && written.has_user_data() {
                named.staged = Some(Staged::new::<T>(written, &named.whole));
            } else {
                written.apply(&mut named.whole);
            }
            Ok(result)
        };
        self.write(now, write).map_err(refusal)?
    }

    /// Removes all entries of `name`. Returns whether there were any.
    ///
    /// # Errors
    ///
    /// [`RequestError`]: `Refused` for [`MEMBERS`], and `Full` for backpressure.
    pub fn remove_named(&mut self, now: Instant, name: &str) -> Result<bool, RequestError> {
        if name == MEMBERS {
            return Err(RequestError::refused("the list of members cannot be removed"));
        }
        let following = self.value().keys_from(name);
        let keys: Vec<Key> = following.take_while(|key| *key.name == *name).cloned().collect();
        self.write(now, |named| named.whole.remove(&keys)).map_err(refusal)
    }

    /// Returns a token for all changes that this node has now. Directly after a write that has
    /// changed a value, this costs nothing and cannot fail. Otherwise it may write an empty change.
    /// Hand the token out once [`last_write`](Self::last_write) is durable.
    ///
    /// # Errors
    ///
    /// [`RequestError::Full`] for backpressure.
    pub fn token(&mut self, now: Instant) -> Result<Token, RequestError> {
        if let Some(dot) = self.covering_dot() {
            return Ok(Token(dot));
        }
        // A list of all writers would be too long for a header, but one new dot implies them all.
        self.write(now, |named| Token(named.whole.add_empty_change())).map_err(refusal)
    }

    /// Sends the content of the value `name` to `subscriber`, and then each change. A change is
    /// sent only after [`notify_subscribers`](Self::notify_subscribers).
    pub fn subscribe<T: Storable>(&mut self, name: &str, subscriber: Subscriber<T::Change>) {
        let named = self.value_mut();
        let notification = named.views.open::<T>(name).subscribe(&named.whole, subscriber);
        named.notifications.push_back(Held { change: named.changes, notification });
        named.notify();
    }

    /// Tells the subscribers of all changes up to `change`. Call it with each number that the
    /// replicator delivers, which says that these changes are durable.
    pub fn notify_subscribers(&mut self, change: u64) {
        let named = self.value_mut();
        named.durable_changes = change;
        named.notify();
    }

    /// Sets the `members` that the value [`MEMBERS`] lists. `removed` has the former members.
    ///
    /// A node that has never had a peer keeps its tombstones, because it may join a group later.
    pub fn set_listed_members(
        &mut self,
        now: Instant,
        members: impl ExactSizeIterator<Item = NodeId>,
        removed: &BTreeSet<NodeId>,
    ) {
        let named = self.value_mut();
        named.has_new_members = false;
        named.is_alone = members.len() + removed.len() <= 1;
        self.set_members(now, members);
    }

    /// Sets whether a write with data of the user is only staged, and not applied. Turn this on
    /// while a peer runs another version, and follow each write with
    /// [`take_staged`](Self::take_staged).
    pub const fn stage_writes(&mut self, is_on: bool) {
        self.value_mut().stages_writes = is_on;
    }

    /// Returns the last write, if it was staged.
    pub const fn take_staged(&mut self) -> Option<Staged> {
        self.value_mut().staged.take()
    }

    /// Applies a write whose [questions](Staged::questions) all peers have accepted.
    ///
    /// # Errors
    ///
    /// [`RequestError::Full`] if a concurrent reset or a new id has overtaken the write. Nothing
    /// was written, so make the write again.
    pub fn apply_staged(&mut self, now: Instant, staged: Staged) -> Result<(), RequestError> {
        self.write(now, |named| staged.apply(&mut named.whole)).map_err(refusal)?
    }

    /// Returns a warning if an entry has a time well after the wall time `now`.
    pub fn check_times(&mut self, now: Timestamp) -> Option<String> {
        let Named { whole, future_times, .. } = self.value_mut();
        future_times.check(whole, now)
    }

    /// Checks that this version can decode the staged write of a peer. If it would encode the write
    /// differently, returns that encoding, the *echo*. Only the writer can tell whether the echo
    /// [lacks](super::Questions::differs) data.
    ///
    /// The write is read with each type that this run has used for its name, or else with the type
    /// that has the same name in Rust. Any other write may belong to a new feature, and passes.
    ///
    /// # Errors
    ///
    /// The reason why this version cannot read the write.
    pub fn answer_trial(&self, question: &Bytes) -> Result<Option<Bytes>, String> {
        let question = Question::decode(question.clone()).map_err(|error| error.to_string())?;
        let Views { by_name, readers, .. } = &self.value().views;
        let readers: Vec<Reader> =
            match question.entries.first().and_then(|(key, _)| by_name.get(&*key.name)) {
                Some(views) => views.values().map(|view| view.reader()).collect(),
                None => readers.get(&*question.type_name).copied().into_iter().collect(),
            };

        for read in readers {
            if let Some(echo) = read(&question)? {
                return Ok(Some(echo));
            }
        }
        Ok(None)
    }

    /// Returns the changes that this node has now, and a staged write that has not been taken.
    #[must_use]
    pub fn seen(&self) -> Seen {
        let dots = match self.covering_dot() {
            Some(dot) => Context::from_iter([dot]),
            None => self.value().store().seen().clone(),
        };
        Seen(Arc::new(dots))
    }

    /// Returns whether this node has all changes that `token` names.
    #[must_use]
    pub fn has_reached(&self, token: Token) -> bool {
        self.value().store().seen().contains(&token.0)
    }

    /// Returns whether a peer is known to have stored all of `seen`.
    #[must_use]
    pub fn has_peer_with(&self, seen: &Seen) -> bool {
        self.reports(&seen.0).any(|(_, has_all)| has_all)
    }

    /// Returns whether `node` is a peer that has not reported all of `seen`.
    #[must_use]
    pub fn is_lacking(&self, node: NodeId, seen: &Seen) -> bool {
        self.reports(&seen.0).any(|(peer, has_all)| peer == node && !has_all)
    }

    /// Returns a dot that implies all changes of this node, and its staged write.
    fn covering_dot(&self) -> Option<Dot> {
        self.value().staged.as_ref().map(Staged::last_dot).or_else(|| self.covering_change())
    }
}

fn refusal(error: WriteError) -> RequestError {
    match error {
        WriteError::Full { .. } => RequestError::Full,
        WriteError::Unconfirmed => RequestError::not_ready(error),
        other => RequestError::refused(other),
    }
}
