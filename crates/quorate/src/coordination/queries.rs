//! The queries that each member answers for clients. Their names and fields cross the network, so
//! they never change.
//!
//! A reply has at most 8 MiB, so long lists and large revisions travel in pages.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Revision;
use quorate_transport::any_runtime::ambient_runtime;
use serde::{Deserialize, Serialize};

use crate::coordination::queue::Turn;
use crate::coordination::store::Ticket;
use crate::coordination::watch::REVISIONS_MAX;
use crate::coordination::{Change, Failed, KeyValue, Keys, Refused, Store};
use crate::{ClientError, Node, Query};

/// The first entries of `keys`.
#[derive(Deserialize, Serialize)]
pub(crate) struct List {
    pub(crate) keys: Keys,
    /// `None` for the newest revision.
    pub(crate) at: Option<Revision>,
}

/// The entry that holds a lock.
#[derive(Deserialize, Serialize)]
pub(crate) struct Holder {
    pub(crate) name: Bytes,
}

/// Ready once the ticket is removed or, with `until_first`, is the first of its queue.
#[derive(Deserialize, Serialize)]
pub(crate) struct AwaitTurn {
    pub(crate) ticket: Ticket,
    pub(crate) until_first: bool,
}

/// The next changes of `keys`. Also ready without any, when the position of the client has aged.
#[derive(Deserialize, Serialize)]
pub(crate) struct AwaitChanges {
    keys: Keys,
    first: Revision,
    /// The client has so many changes of the revision `first` already.
    skipped: usize,
    /// The revisions from `first` up to this one have no change of `keys`. With it, each change of
    /// the store is examined once, however long the query waits.
    #[serde(skip)]
    unchanged_until: Cell<Option<Revision>>,
}

/// A part of a list, or of the history.
#[derive(Deserialize, Serialize)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// The revision of the list, or the last one that the page covers.
    pub(crate) revision: Revision,
    /// Whether further items belong to `revision`.
    pub(crate) has_more: bool,
}

/// Lets `node` answer all queries.
pub(crate) fn serve(node: &Node<Store>) {
    node.serve::<List>();
    node.serve::<Holder>();
    node.serve::<AwaitTurn>();
    node.serve::<AwaitChanges>();
}

/// Repeats `request` for as long as the members cannot be reached, or have no leader.
pub(crate) async fn patiently<T, F: Future<Output = Result<T, ClientError>>>(
    request: impl Fn() -> F,
) -> Result<T, Failed> {
    loop {
        match request().await.map_err(Failed::from) {
            Err(error) if error.is_transient() => ambient_runtime().sleep(PAUSE).await,
            result => return result,
        }
    }
}

impl AwaitChanges {
    pub(crate) const fn new(keys: Keys, first: Revision, skipped: usize) -> Self {
        Self { keys, first, skipped, unchanged_until: Cell::new(None) }
    }

    /// Returns the first revision that may have a change.
    fn start(&self) -> Revision {
        let after_unchanged = self.unchanged_until.get().map(|last| Revision(last.0 + 1));
        after_unchanged.unwrap_or(self.first).max(Revision(1))
    }
}

impl Query<Store> for List {
    const NAME: &str = "quorate-coordination/list";
    type Answer = Result<Page<KeyValue>, Refused>;

    fn run(self, store: &Store) -> Self::Answer {
        let revision = self.at.unwrap_or_else(|| store.revision());
        let entries = store.entries(&self.keys, revision)?.map(KeyValue::from);
        let (items, rest) = fill_page(entries, bytes_of);
        Ok(Page { items, revision, has_more: rest.is_some() })
    }
}

impl Query<Store> for Holder {
    const NAME: &str = "quorate-coordination/holder";
    type Answer = Option<KeyValue>;

    fn run(self, store: &Store) -> Option<KeyValue> {
        store.holder(&self.name)
    }
}

impl Query<Store> for AwaitTurn {
    const NAME: &str = "quorate-coordination/turn";
    type Answer = Turn;

    fn run(self, store: &Store) -> Turn {
        if store.is_queued(&self.ticket) { Turn::First } else { Turn::Removed }
    }

    fn is_ready(&self, store: &Store) -> bool {
        let is_first = || store.ahead_of(&self.ticket).is_none();
        !store.is_queued(&self.ticket) || (self.until_first && is_first())
    }
}

impl Query<Store> for AwaitChanges {
    const NAME: &str = "quorate-coordination/changes";
    type Answer = Result<Page<Change>, Refused>;

    fn run(self, store: &Store) -> Self::Answer {
        let first = store.past_first_jump(self.start()).min(Revision(store.revision().0 + 1));
        let last = store.revision().min(Revision(first.0 + REVISIONS_MAX - 1));
        let changes = store.changes_between(&self.keys, first, last, self.skipped)?;
        let (mut items, rest) = fill_page(changes, Change::bytes);
        let Some(Change { revision: cut, .. }) = rest else {
            return Ok(Page { items, revision: last, has_more: false });
        };
        // A revision is cut only if it fills a page alone.
        if items.first().is_some_and(|change| change.revision == cut) {
            return Ok(Page { items, revision: cut, has_more: true });
        }
        items.retain(|change| change.revision < cut);
        Ok(Page { items, revision: Revision(cut.0 - 1), has_more: false })
    }

    fn is_ready(&self, store: &Store) -> bool {
        let start = self.start();
        let newest = store.revision();
        if start > newest {
            return self.keys.check().is_err();
        }
        let Ok(mut changes) = store.changes_between(&self.keys, start, newest, 0) else {
            return true;
        };
        if changes.next().is_some() {
            return true;
        }
        self.unchanged_until.set(Some(newest));
        // The client repeats its query with the same position, which must stay in the history.
        let age = newest.0 - self.first.0;
        age >= REVISIONS_MAX || age >= (newest.0 - store.first_revision().0) / 4
    }
}

/// Returns the items of one page, at least one, and the first item that is left.
pub(crate) fn fill_page<T>(
    items: impl Iterator<Item = T>,
    bytes_of: impl Fn(&T) -> usize,
) -> (Vec<T>, Option<T>) {
    let mut page = Vec::new();
    let mut bytes = 0;
    for item in items {
        bytes += bytes_of(&item);
        if bytes > PAGE_BYTES && !page.is_empty() {
            return (page, Some(item));
        }
        page.push(item);
    }
    (page, None)
}

pub(crate) const fn bytes_of(entry: &KeyValue) -> usize {
    entry.key.len() + entry.value.len() + FIELD_BYTES
}

/// Writes wait while a page is encoded, which takes some milliseconds at this size.
const PAGE_BYTES: usize = 1 << 20;

/// About the size of the names and numbers of an entry.
pub(crate) const FIELD_BYTES: usize = 128;

/// A client has tried all addresses before this pause.
const PAUSE: Duration = Duration::from_millis(250);
