//! Any number of named values of any types, under one [`Replicator`].
//!
//! This is the core of `quorate::crdt::Replicated`, which adds a directory and TCP. Use it directly
//! with your own transport and storage.
//!
//! The values share one log and one connection to each peer. Their entries are stored as bytes, so
//! a node also keeps and relays values whose types it does not know.
//!
//! ```text
//! OrSet<Item> "cart:7"    PnCounter "visits"     decoded at their first use, then kept current
//!          \                  /
//!   name | kind | element -> dot | content       one CRDT with all entries
//!                   |
//!              Replicator
//! ```
//!
//! # Examples
//!
//! ```
//! use quorate_crdt::named::Named;
//! use quorate_crdt::quorate_core::{Instant, NodeId};
//! use quorate_crdt::{Config, OrSet, Replicator, Timestamp};
//!
//! let now = Instant::default();
//! let mut core = Replicator::<Named>::new(Config::new(NodeId(1), []), [], 7, now);
//! let add_tea = |cart: &mut OrSet<String>| cart.add("tea".into());
//! core.write_named(now, Timestamp::MIN, "cart:7", add_tea)?;
//! assert_eq!(core.read_named("cart:7", OrSet::<String>::len)?, 1);
//! # Ok::<(), quorate_crdt::quorate_core::RequestError>(())
//! ```

mod changes;
mod commands;
mod future_times;
mod storable;
mod stored;
mod token;
mod trial;
mod view;

use std::any::{Any, TypeId, type_name};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use self::changes::Notification;
use self::future_times::FutureTimes;
use self::stored::{Content, Key};
use self::trial::Reader;
use self::view::{AnyView, Difference, View, Whole};
#[cfg(doc)]
use crate::Replicator;
use crate::crdt::{Crdt, Value};
use crate::dots::Dot;
use crate::store::{Dotted, Entry};

pub use self::changes::{Changes, ChangesError, Subscriber};
pub use self::commands::Seen;
pub use self::storable::{Element, Storable};
pub use self::token::{ParseTokenError, Token};
pub use self::trial::{Questions, Staged};

/// The name of the value in which a driver lists the members. While a change of that list is
/// [unprocessed](Named::has_new_members), no tombstone is collected.
pub const MEMBERS: &str = "";

/// The entries of all named values, and a view of each value that was used.
///
/// # Invariants
///
/// - Under a [`Replicator`], each view has exactly the entries of its name and kind.
/// - Subscribers get changes in their order, and only durable ones.
pub struct Named {
    whole: Whole,
    views: Views,
    future_times: FutureTimes,
    /// The number of changes since the start, and of the durable ones among them.
    changes: u64,
    durable_changes: u64,
    notifications: VecDeque<Held>,
    /// Whether the list of members has changed since the replicator has got it.
    has_new_members: bool,
    /// Whether the list has never had another node. This node may then be about to join a group.
    is_alone: bool,
    /// Whether the next write with data of the user goes into `staged`, for a compatibility check.
    stages_writes: bool,
    staged: Option<Staged>,
}

#[derive(Default)]
struct Views {
    by_name: BTreeMap<String, BTreeMap<TypeId, Box<dyn AnyView>>>,
    /// All types that this run has used, by their names in Rust.
    readers: BTreeMap<&'static str, Reader>,
    /// The number of names at which the views are checked for unneeded ones.
    sweep_at: usize,
}

/// A notification that waits until `change` is durable.
struct Held {
    change: u64,
    notification: Notification,
}

impl Named {
    /// Returns the names that begin with `prefix` and have entries, in ascending order.
    #[must_use]
    pub fn names(&self, prefix: &str) -> Vec<String> {
        let mut names = Vec::new();
        let mut next = self.keys_from(prefix).next();
        while let Some(key) = next.filter(|key| key.name.starts_with(prefix)) {
            names.push(key.name.to_string());
            // This is the least name after it.
            next = self.keys_from(&format!("{}\0", key.name)).next();
        }
        names
    }

    /// Returns the number of keys and elements in all values.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.whole.entries().len()
    }

    /// Returns whether the value [`MEMBERS`] has changed since the last call of
    /// [`set_listed_members`](Replicator::set_listed_members).
    #[must_use]
    pub const fn has_new_members(&self) -> bool {
        self.has_new_members
    }

    /// Notifies the subscribers of all durable changes.
    fn notify(&mut self) {
        let count = self.notifications.partition_point(|held| held.change <= self.durable_changes);
        for Held { notification, .. } in self.notifications.drain(..count) {
            notification();
        }
    }

    fn keys_from<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Key> + use<'a> {
        self.whole.entries().range(Key::first(name, 0)..).map(|(key, _)| key)
    }
}

impl Views {
    fn open<T: Storable>(&mut self, name: &str) -> &mut View<T> {
        // Reads of names without entries must not fill the memory.
        if self.by_name.len() >= self.sweep_at {
            self.by_name.retain(|_, views| views.values().any(|view| view.is_needed()));
            self.sweep_at = 2 * self.by_name.len() + SWEEP_MIN;
        }
        let of_type = self.by_name.entry(name.to_owned()).or_default().entry(TypeId::of::<T>());
        let view: &mut dyn Any = &mut **of_type.or_insert_with(|| {
            self.readers.insert(type_name::<T>(), trial::read::<T>);
            Box::new(View::<T>::new(name))
        });
        view.downcast_mut().expect("each view is stored under its type")
    }
}

impl Crdt for Named {
    /// The number of the change.
    type Change = u64;

    fn describe(&self, _: BTreeSet<Key>) -> Vec<u64> {
        vec![self.changes]
    }
}

impl Value for Named {
    type Key = Key;
    type Payload = Content;

    const KIND: u8 = 11;

    fn of(whole: Whole) -> Self {
        Self {
            whole,
            views: Views::default(),
            future_times: FutureTimes::new(),
            changes: 0,
            durable_changes: 0,
            notifications: VecDeque::new(),
            has_new_members: false,
            is_alone: false,
            stages_writes: false,
            staged: None,
        }
    }

    fn store(&self) -> &Whole {
        &self.whole
    }

    fn store_mut(&mut self) -> &mut Whole {
        &mut self.whole
    }

    fn observe(&mut self, added: &[Entry<Key, Content>], removed: &[Entry<Key, Content>]) {
        self.changes += 1;
        self.future_times.observe(added, removed);

        let mut differences = BTreeMap::<&str, Difference<'_>>::new();
        for entry in added {
            differences.entry(&entry.key.name).or_default().added.push(entry);
        }
        for entry in removed {
            differences.entry(&entry.key.name).or_default().removed.push(entry);
        }
        self.has_new_members |= differences.contains_key(MEMBERS);
        for (name, difference) in differences {
            let Some(views) = self.views.by_name.get_mut(name) else { continue };
            for view in views.values_mut() {
                for notification in view.observe(&self.whole, &difference) {
                    self.notifications.push_back(Held { change: self.changes, notification });
                }
            }
        }
    }

    fn is_valid(_key: &Key, counter: u64, content: &Content) -> bool {
        content.is_valid(counter)
    }

    fn is_movable(content: &Content) -> bool {
        content.is_movable()
    }

    fn spent(content: &Content) -> u128 {
        content.spent()
    }

    fn keeps_garbage(&self) -> bool {
        self.has_new_members || self.is_alone
    }

    fn garbage(entries: &[Dotted<Content>], is_settled: impl Fn(&Dot) -> bool) -> Vec<Dot> {
        Content::garbage(entries, is_settled)
    }
}

impl fmt::Debug for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Named").field("keys", &self.key_count()).finish_non_exhaustive()
    }
}

/// So many unneeded views stay in any case.
const SWEEP_MIN: usize = 64;
