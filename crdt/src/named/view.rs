//! One named value with the types of the user, decoded from the store of all values.
//!
//! A view changes only by [`AnyView::observe`]. A write runs on the view to find its entries, and
//! is then taken back. So a refused write leaves no trace, and the writer sees the same decoded
//! entries as its peers.

use std::any::Any;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use quorate_core::RequestError;

use super::Storable;
use super::changes::{Notification, Size, Subscriber};
use super::storable::malformed;
use super::stored::{Content, Key};
use super::trial::{self, Reader};
use crate::crdt::Value as _;
use crate::dots::{Context, Dot};
use crate::kind::name_of_kind;
use crate::store::{DeltaEntries, Dotted, Entries, Entry, Store};
use crate::{BoundedCounter, Timestamp};

/// The store of all values.
pub(super) type Whole = Store<Key, Content>;

pub(super) struct View<T: Storable> {
    name: Arc<str>,
    /// `None` before the first use. It is also taken while code of the user runs, so that a value
    /// which a panic may have broken is decoded again.
    value: Option<T>,
    subscribers: Vec<Subscriber<T::Change>>,
    /// The length of the user's data in the value. Current only while there are subscribers.
    bytes: usize,
}

/// The part of a change that concerns one name.
#[derive(Default)]
pub(super) struct Difference<'a> {
    pub(super) added: Vec<&'a Entry<Key, Content>>,
    pub(super) removed: Vec<&'a Entry<Key, Content>>,
}

/// The effect of a write. Each of its dots that has no entry is removed.
pub(super) struct Written {
    pub(super) dots: Context,
    pub(super) entries: DeltaEntries<Key, Content>,
}

impl Written {
    pub(super) fn apply(self, whole: &mut Whole) {
        whole.absorb(&self.dots, self.entries);
    }

    /// Returns false for plain counters and removals, which every version reads.
    pub(super) fn has_user_data(&self) -> bool {
        self.entries.iter().any(|entry| entry.payload.is_movable() || !entry.key.element.is_empty())
    }
}

/// A view of any type.
pub(super) trait AnyView: Any + Send {
    /// Applies a change that `whole` has already. Returns the notifications for the subscribers.
    fn observe(&mut self, whole: &Whole, difference: &Difference<'_>) -> Vec<Notification>;

    /// Returns whether the view has entries or subscribers.
    fn is_needed(&self) -> bool;

    fn reader(&self) -> Reader;
}

impl<T: Storable> View<T> {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.into(), value: None, subscribers: Vec::new(), bytes: 0 }
    }

    pub(super) fn read<R>(
        &mut self,
        whole: &Whole,
        read: impl FnOnce(&T) -> R,
    ) -> Result<R, RequestError> {
        let value = self.take(whole)?;
        let value = self.value.insert(value);
        value.store_mut().enter(whole);
        let result = read(value);
        value.store_mut().leave();
        Ok(result)
    }

    /// Runs `change`, and returns its result with its effect on `whole`.
    pub(super) fn write<R>(
        &mut self,
        whole: &Whole,
        time: Timestamp,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<(R, Written), RequestError> {
        let mut value = self.take(whole)?;
        let store = value.store_mut();
        store.enter(whole);
        store.time = time;
        let savepoint = store.begin();
        let result = change(&mut value);

        let store = value.store_mut();
        let has_merged = store.has_merged();
        let Some(mut changes) = store.end(savepoint) else {
            return Err(RequestError::refused("a write must not replace the value"));
        };
        // All values share their dots, so those of another copy may belong to another value here.
        // Only a takeover of rights writes in the name of another replica.
        let has_foreign_dots = changes.new.ranges().any(|(by, _)| *by != whole.id());
        if has_merged || (has_foreign_dots && T::KIND != BoundedCounter::KIND) {
            return Err(RequestError::refused("a write must not merge a copy: add its elements"));
        }
        let added = store.take_back(&mut changes);
        store.leave();
        self.value = Some(value);

        let stored = added.iter().map(|entry| self.stored_entry(entry));
        let stored = stored.collect::<Result<DeltaEntries<_, _>, _>>()?;
        Ok((result, Written { dots: changes.dots, entries: stored }))
    }

    /// Adds a subscriber. Returns its notification of the current content.
    pub(super) fn subscribe(
        &mut self,
        whole: &Whole,
        mut subscriber: Subscriber<T::Change>,
    ) -> Notification {
        let describe =
            |value: &T| value.describe(value.store().entries().keys().cloned().collect());
        match guarded(|| self.read(whole, describe)) {
            Ok(content) => {
                let stored = self.stored(whole);
                self.bytes = stored.map(|(key, entries)| user_bytes(key, entries)).sum();
                let size = Size { entries: content.len(), bytes: self.bytes };
                let notification = subscriber.notification(content, self.bytes, size);
                self.subscribers.retain(Subscriber::is_open);
                self.subscribers.push(subscriber);
                notification
            }
            Err(error) => subscriber.failure(error.into()),
        }
    }

    /// Takes the value out of the view, or decodes it.
    fn take(&mut self, whole: &Whole) -> Result<T, RequestError> {
        let value = match self.value.take() {
            Some(value) => value,
            None => self.load(whole)?,
        };
        // If two nodes have given a name two kinds concurrently, both values stay usable.
        if value.store().entries().is_empty()
            && let Some((other, _)) = whole.entries().range(Key::first(&self.name, 0)..).next()
            && other.name == self.name
        {
            let found = name_of_kind(other.kind);
            let expected = name_of_kind(T::KIND);
            return Err(RequestError::unreadable(format!("its type is {found}, not {expected}")));
        }
        Ok(value)
    }

    /// Returns the keys of this value in `whole`, with their entries.
    fn stored<'a>(
        &self,
        whole: &'a Whole,
    ) -> impl Iterator<Item = (&'a Key, &'a Entries<Content>)> {
        let following = whole.entries().range(Key::first(&self.name, T::KIND)..);
        following.take_while(|(key, _)| key.name == self.name && key.kind == T::KIND)
    }

    fn load(&self, whole: &Whole) -> Result<T, RequestError> {
        let mut typed = Vec::new();
        for (key, entries) in self.stored(whole) {
            for entry in entries {
                typed.push(typed_entry::<T>(key, entry.dot, &entry.payload)?);
            }
        }
        let mut value = T::new(whole.id());
        value.store_mut().mirror([], typed);
        Ok(value)
    }

    fn stored_entry(
        &self,
        entry: &Entry<T::Key, T::Payload>,
    ) -> Result<Entry<Key, Content>, RequestError> {
        let (element, payload) = T::to_stored(&entry.key, &entry.payload)?;
        let key = Key { name: Arc::clone(&self.name), kind: T::KIND, element: element[..].into() };
        if typed_entry::<T>(&key, entry.dot, &payload)?.cmp(entry).is_ne() {
            let reason = "an element decodes as a different one: serialize all that `Ord` compares";
            return Err(RequestError::refused(reason));
        }
        Ok(Entry { key, dot: entry.dot, payload })
    }

    fn apply(
        &mut self,
        whole: &Whole,
        difference: &Difference<'_>,
    ) -> Result<Vec<Notification>, RequestError> {
        let value = self.value.take();
        let typed = |entries: &[&Entry<Key, Content>]| {
            let own = entries.iter().filter(|entry| entry.key.kind == T::KIND);
            let typed = own.map(|entry| typed_entry::<T>(&entry.key, entry.dot, &entry.payload));
            typed.collect::<Result<Vec<_>, _>>()
        };
        let added = typed(&difference.added)?;
        let mut keys = BTreeSet::new();
        if !self.subscribers.is_empty() {
            keys.extend(added.iter().map(|entry| entry.key.clone()));
            keys.extend(typed(&difference.removed)?.into_iter().map(|entry| entry.key));
        }
        let value = match value {
            Some(mut value) => {
                value.store_mut().mirror(difference.removed.iter().map(|entry| entry.dot), added);
                value
            }
            None => self.load(whole)?,
        };
        let changes = value.describe(keys);
        let entries = value.store().entries().len();
        self.value = Some(value);
        if self.subscribers.is_empty() {
            return Ok(Vec::new());
        }

        let bytes = self.measure(whole, difference);
        let size = Size { entries, bytes: self.bytes };
        let subscribers = self.subscribers.iter_mut();
        Ok(subscribers.map(|it| it.notification(changes.clone(), bytes, size)).collect())
    }

    /// Updates the size of the value, and returns that of its changes. A change has a key with all
    /// its concurrent values, and not only the new one.
    fn measure(&mut self, whole: &Whole, difference: &Difference<'_>) -> usize {
        let mut keys = BTreeSet::new();
        for entry in difference.added.iter().filter(|entry| entry.key.kind == T::KIND) {
            self.bytes += entry.key.element.len() + entry.payload.user_bytes();
            keys.insert(&entry.key);
        }
        for entry in difference.removed.iter().filter(|entry| entry.key.kind == T::KIND) {
            self.bytes -= entry.key.element.len() + entry.payload.user_bytes();
            keys.insert(&entry.key);
        }
        // The change for a removed key still has that key.
        keys.into_iter().map(|key| user_bytes(key, whole.get(key)).max(key.element.len())).sum()
    }
}

impl<T: Storable> AnyView for View<T> {
    fn observe(&mut self, whole: &Whole, difference: &Difference<'_>) -> Vec<Notification> {
        self.subscribers.retain(Subscriber::is_open);
        if self.value.is_none() && self.subscribers.is_empty() {
            return Vec::new();
        }
        guarded(|| self.apply(whole, difference)).unwrap_or_else(|error| {
            self.subscribers.drain(..).map(|it| it.failure(error.clone().into())).collect()
        })
    }

    fn reader(&self) -> Reader {
        trial::read::<T>
    }

    fn is_needed(&self) -> bool {
        self.value.as_ref().is_some_and(|value| !value.store().entries().is_empty())
            || self.subscribers.iter().any(Subscriber::is_open)
    }
}

/// Returns the length of the user's data in the `entries` of one key.
fn user_bytes(key: &Key, entries: &[Dotted<Content>]) -> usize {
    entries.iter().map(|entry| key.element.len() + entry.payload.user_bytes()).sum()
}

fn typed_entry<T: Storable>(
    key: &Key,
    dot: Dot,
    content: &Content,
) -> Result<Entry<T::Key, T::Payload>, RequestError> {
    let (key, payload) = T::from_stored(&key.element, content)?;
    if !T::is_valid(&key, dot.counter, &payload) {
        return Err(malformed());
    }
    Ok(Entry { key, dot, payload })
}

/// Runs code of the user for which no caller waits. The data of a peer must not stop the node.
fn guarded<R>(work: impl FnOnce() -> Result<R, RequestError>) -> Result<R, RequestError> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(RequestError::unreadable("the code of its elements has panicked")))
}
