//! Opens a store, and fills it from a backup.

use std::io::{self, Read};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use quorate_consensus::LogId;
use quorate_core::{DecodeError, Wire as _};
use quorate_wal::data_dir::Place;

use super::Data;
use super::incoming::Incoming;
use super::keeper::DiskKeeper;
use super::layout::{MARKER_TAG, META_KEY, Space, StateMeta, page_changes, page_key};
use super::owned::{Base, Failure, OwnedStore};
use super::writer::{Commit, Commits};
use crate::engine::admin::backup::Blocks;
use crate::engine::admin::offline::StoredState;
use crate::engine::protocol::header::{Header, Label};
use crate::engine::protocol::keys::{Page, Pages};
use crate::engine::protocol::relay::StoreFacts;
use crate::engine::state::keeper::{Current, Job, Kept};
use crate::engine::state::machine::erased::AnyState;
use crate::engine::state::replicated::Replicated;
use crate::store::Order;

/// A store whose metadata has been read.
pub(crate) struct Opened {
    base: Base,
    tuning: Tuning,
    space: Space,
    last_space: Space,
    /// `None` if no state was ever committed.
    meta: Option<StateMeta>,
}

/// Settings that differ only in simulations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tuning {
    /// The cost of the changes at which a commit begins.
    pub(crate) buffer_bytes: usize,
    pub(crate) commits: Commits,
}

/// Wraps `Data` as the type-erased state of the user's `DiskMachine`.
pub(crate) type Erase = fn(Data) -> Box<dyn AnyState>;

impl Default for Tuning {
    fn default() -> Self {
        Self { buffer_bytes: 8 << 20, commits: Commits::InBackground }
    }
}

impl Opened {
    pub(crate) fn new(
        store: &Arc<OwnedStore>,
        directory: impl Into<Place>,
        tuning: Tuning,
    ) -> Result<Self, Failure> {
        Self::read(store.open(&directory.into())?, tuning)
    }

    /// Writes the state in `backup` into the store, unless an earlier start has done so.
    pub(crate) fn import(self, backup: impl Read, erase: Erase) -> Result<Self, Failure> {
        let store = Arc::clone(&self.base.store);
        let invalid = |reason| store.fail(io::Error::new(io::ErrorKind::InvalidData, reason));
        let corrupt = || invalid("the file RESTORED cannot be read: retry the restore");
        let mut blocks = Blocks::open(backup).map_err(|_| corrupt())?;

        // A crash between the last commit and the removal of the backup leaves both.
        if let Some(StateMeta { last, header, .. }) = &self.meta {
            if *last != blocks.info.last || header.label.identity.id != blocks.info.identity.0 {
                return Err(invalid("the store is from before the restore: delete its file"));
            }
            return Ok(self);
        }

        let Self { base, tuning, space, .. } = self;
        delete_all(base, tuning)?;

        let space = space.next();
        let mut incoming = Incoming::new(space);
        let mut next = || blocks.next_block().map_err(|_| corrupt());
        let mut block = next()?.and_then(after_marker);
        while let Some(data) = block {
            incoming.push(&data).map_err(|_| corrupt())?;
            if incoming.bytes >= tuning.buffer_bytes {
                store.commit(&incoming.take_changes())?;
            }
            block = next()?;
        }

        let (mut meta, mut changes) = incoming.finish().ok_or_else(corrupt)?;
        // The restored cluster has none of the old members.
        meta.header.members.clear();
        let label = Label::of(meta.header.label.identity.clone());
        let last = meta.last;
        let replicated = meta.into_replicated(erase(Data::default()));
        changes.push(space.switch(&StateMeta::encode_without_pages(&replicated, last, label)));
        changes.extend(page_changes(&Pages::new(), &replicated.keys().pages));
        Self::read(store.commit(&changes)?, tuning)
    }

    pub(crate) fn facts(&self) -> StoreFacts {
        StoreFacts {
            last: self.meta.as_ref().map(|meta| meta.last).unwrap_or_default(),
            skipped: self.meta.as_ref().map(|meta| meta.skipped).unwrap_or_default(),
            identity: self.meta.as_ref().map(|meta| meta.header.label.identity.clone()),
        }
    }

    /// Returns `None` if no state was ever committed.
    pub(crate) fn stored_state(&self) -> Option<StoredState> {
        let StateMeta { last, header, .. } = self.meta.as_ref()?;
        let present = header.members.values().filter(|member| member.is_added);
        let members = present.map(|member| member.node).collect();
        Some(StoredState { last: *last, identity: header.label.identity.clone(), members })
    }

    pub(crate) fn into_state(self, erase: Erase) -> Job<Kept> {
        let data = erase(Data::on(self.base.clone(), self.space));
        let current = match self.meta {
            Some(meta) => Current { applied: meta.last, replicated: meta.into_replicated(data) },
            None => Current { applied: LogId::default(), replicated: Replicated::new(data) },
        };

        let keeper = DiskKeeper::new(self.base, &current, self.last_space, self.tuning, erase);
        Box::new(move || Kept { current, keeper: Box::new(keeper) })
    }

    fn read(base: Base, tuning: Tuning) -> Result<Self, Failure> {
        let mut space = Space::default();
        let mut meta = None;
        if let Some(mut value) = base.get(META_KEY)? {
            let unreadable = |error: DecodeError| {
                let is_newer = matches!(error, DecodeError::UnknownKind { .. });
                let kind =
                    if is_newer { io::ErrorKind::Unsupported } else { io::ErrorKind::InvalidData };
                base.store.fail(io::Error::new(kind, error))
            };
            space = Space(value.try_get_u64_le().map_err(|error| unreadable(error.into()))?);
            let meta = meta.insert(StateMeta::decode(value).map_err(unreadable)?);

            for (number, page) in meta.pages_mut() {
                let missing = || unreadable(DecodeError::Mismatch { field: "pages of keys" });
                let mut value = base.get(&page_key(*number))?.ok_or_else(missing)?;
                *page = Arc::new(Page::decode(&mut value).map_err(unreadable)?);
            }
        }

        // An interrupted copy may have left keys in a higher space, which must not be reused.
        let mut last_space = space;
        base.scan(&space.next().until(Space::END), Order::Descending, &mut |key, _| {
            last_space = Space::of(key).unwrap_or(space);
            ControlFlow::Break(())
        })?;
        Ok(Self { base, tuning, space, last_space, meta })
    }
}

/// Frees the room of an interrupted import. Drops `base`, because a view keeps pages from reuse.
fn delete_all(mut base: Base, tuning: Tuning) -> Result<(), Failure> {
    loop {
        let garbage = vec![Space(0).until(Space::END)];
        let committed =
            Commit { base, changes: Vec::new(), garbage, garbage_bytes: tuning.buffer_bytes }
                .run()?;
        if !committed.has_garbage {
            return Ok(());
        }
        base = committed.base;
    }
}

/// Returns the bytes after the marker with which `snapshot` begins, if it does.
pub(crate) fn after_marker(mut snapshot: Bytes) -> Option<Bytes> {
    Header::decode(&mut snapshot).ok()??;
    snapshot.starts_with(MARKER_TAG).then(|| snapshot.slice(MARKER_TAG.len()..))
}

/// Reads arbitrary bytes as a copy, whole and in chunks, and panics if the results differ.
pub(crate) fn read_back(bytes: &[u8]) {
    let read = |piece_bytes| {
        let mut incoming = Incoming::new(Space::default());
        for piece in bytes.chunks(piece_bytes) {
            incoming.push(piece).ok()?;
        }
        incoming.finish().map(|(meta, changes)| (meta.last, changes))
    };
    assert_eq!(read(3), read(usize::MAX));
}
