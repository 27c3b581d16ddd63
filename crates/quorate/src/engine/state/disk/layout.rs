//! The keys of a store.
//!
//! ```text
//! key                                  value
//! 0                                    u64 space | meta
//! 0 | u64 number, big-endian           that page of the idempotency keys
//! 1 | space, big-endian | user's key   the user's value
//!
//! meta     u8 1 | u64 index | u64 term | u64 last skipped index | header | tables
//! marker   header | "\xffon disk"
//! ```
//!
//! The state is in one *space*. A copy is written into a higher one, and other spaces are garbage.
//!
//! In a copy or a backup, the tables contain the pages. In a store they have an empty page in the
//! place of each, so that a commit writes only the pages that have changed.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::{Index, LogId, Term};
use quorate_core::{DecodeError, Wire as _};

use crate::engine::protocol::header::{Header, Label};
use crate::engine::protocol::keys::{Pages, StoredKeys};
use crate::engine::state::machine::erased::AnyState;
use crate::engine::state::replicated::Replicated;
use crate::engine::state::tables::Tables;
use crate::store::Change;

/// The metadata of a state: its last entry, its members, and its tables.
pub(super) struct StateMeta {
    pub(super) last: LogId,
    pub(super) skipped: Index,
    pub(super) header: Header,
    tables: Tables,
}

/// A prefix of keys.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Space(pub(super) u64);

impl StateMeta {
    /// Returns the metadata for a copy or a backup.
    pub(super) fn encode(replicated: &Replicated, last: LogId, label: Label) -> Bytes {
        Self::encode_with(replicated, last, label, replicated.keys())
    }

    /// Returns the metadata for a store, which has the pages of the keys apart.
    pub(super) fn encode_without_pages(
        replicated: &Replicated,
        last: LogId,
        label: Label,
    ) -> Bytes {
        let mut keys = replicated.keys().clone();
        let empty = Arc::default();
        for page in keys.pages.values_mut() {
            *page = Arc::clone(&empty);
        }
        Self::encode_with(replicated, last, label, &keys)
    }

    fn encode_with(replicated: &Replicated, last: LogId, label: Label, keys: &StoredKeys) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        out.put_u64_le(last.index.0);
        out.put_u64_le(last.term.0);
        out.put_u64_le(replicated.skipped.0);
        replicated.encode_tables(label, keys, &mut out);
        out.freeze()
    }

    pub(super) fn decode(mut input: Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != VERSION {
            return Err(DecodeError::UnknownKind { field: "version of the store", found });
        }

        let index = Index(input.try_get_u64_le()?);
        let last = LogId { index, term: Term(input.try_get_u64_le()?) };
        let skipped = Index(input.try_get_u64_le()?);
        let header =
            Header::decode(&mut input)?.ok_or(DecodeError::Mismatch { field: "header" })?;
        Ok(Self { last, skipped, header, tables: Tables::decode(&mut input)? })
    }

    pub(super) const fn pages_mut(&mut self) -> &mut Pages {
        &mut self.tables.keys.pages
    }

    pub(super) fn into_replicated(self, state: Box<dyn AnyState>) -> Replicated {
        let mut replicated = Replicated::from_parts(state, self.header, self.tables);
        replicated.skipped = self.skipped;
        replicated
    }
}

impl Space {
    pub(super) const END: Self = Self(u64::MAX);

    /// Returns the space of a key of the store.
    pub(super) fn of(key: &[u8]) -> Option<Self> {
        key.get(1..)?.try_get_u64().ok().map(Self)
    }

    /// Returns the key of the store for a key of the user.
    pub(super) fn key(self, key: &[u8]) -> Bytes {
        self.scoped_key(&[], key)
    }

    pub(super) fn scoped_key(self, scope: &[u8], key: &[u8]) -> Bytes {
        [&[1][..], &self.0.to_be_bytes(), scope, key].concat().into()
    }

    /// Returns the keys of all spaces from this one, and before `end`.
    pub(super) fn until(self, end: Self) -> Range<Bytes> {
        self.key(&[])..end.key(&[])
    }

    pub(super) const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the change that makes this space, with the encoded `meta`, the state.
    pub(super) fn switch(self, meta: &[u8]) -> Change {
        let value = [&self.0.to_le_bytes(), meta].concat();
        Change { key: META_KEY.into(), value: Some(value.into()) }
    }
}

/// Returns the changes that turn the `stored` pages into the `wanted` ones.
pub(super) fn page_changes(stored: &Pages, wanted: &Pages) -> Vec<Change> {
    let mut changes = Vec::new();
    for number in stored.keys().filter(|number| !wanted.contains_key(number)) {
        changes.push(Change { key: page_key(*number), value: None });
    }
    for (number, page) in wanted {
        // The table copies a page before it changes one that `stored` shares.
        if stored.get(number).is_some_and(|stored| Arc::ptr_eq(stored, page)) {
            continue;
        }
        let mut value = BytesMut::new();
        page.encode(&mut value);
        changes.push(Change { key: page_key(*number), value: Some(value.freeze()) });
    }
    changes
}

pub(super) fn page_key(number: u64) -> Bytes {
    [META_KEY, &number.to_be_bytes()].concat().into()
}

/// Returns the snapshot that stands for a state in the log.
pub(super) fn marker(header: &Header) -> Bytes {
    let mut out = BytesMut::new();
    header.encode(&mut out);
    out.extend_from_slice(MARKER_TAG);
    out.freeze()
}

/// No deduplication table begins with these bytes, because `n` is no group.
pub(crate) const MARKER_TAG: &[u8] = b"\xffon disk";

pub(super) const META_KEY: &[u8] = &[0];

/// The length of a key of the store before that of the user.
pub(super) const PREFIX_BYTES: usize = 9;

const VERSION: u8 = 1;
