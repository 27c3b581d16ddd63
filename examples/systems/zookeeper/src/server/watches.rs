//! The watches of all connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::path::Path;
use crate::state::ConnectionId;
use crate::wire::EventType;

#[derive(Default)]
pub(super) struct Watches {
    by_path: BTreeMap<Arc<[u8]>, BTreeMap<ConnectionId, Kinds>>,
    by_connection: BTreeMap<ConnectionId, Watched>,
}

/// The watches that one connection has on one path.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Kinds(u8);

#[derive(Default)]
struct Watched {
    paths: BTreeSet<Arc<[u8]>>,
    bytes: usize,
}

impl Watches {
    pub(super) fn add(&mut self, id: ConnectionId, path: Path<'_>, kinds: Kinds) {
        let path = match self.by_path.get_key_value(path.bytes()) {
            Some((shared, _)) => Arc::clone(shared),
            None => Arc::from(path.bytes()),
        };
        let watched = self.by_connection.entry(id).or_default();
        if watched.paths.insert(Arc::clone(&path)) {
            watched.bytes += WATCH_BYTES + path.len();
        }
        self.by_path.entry(path).or_default().entry(id).or_default().0 |= kinds.0;
    }

    pub(super) fn remove(&mut self, id: ConnectionId, path: Path<'_>, kinds: Kinds) {
        let path = path.bytes();
        let Some(watchers) = self.by_path.get_mut(path) else { return };
        let Some(remaining) = watchers.get_mut(&id) else { return };
        remaining.0 &= !kinds.0;
        if remaining.0 != 0 {
            return;
        }
        watchers.remove(&id);
        if watchers.is_empty() {
            self.by_path.remove(path);
        }
        if let Some(watched) = self.by_connection.get_mut(&id) {
            watched.paths.remove(path);
            watched.bytes -= WATCH_BYTES + path.len();
        }
    }

    pub(super) fn remove_all(&mut self, id: ConnectionId) {
        for path in self.by_connection.remove(&id).unwrap_or_default().paths {
            self.remove(id, Path::stored(&path), Kinds::ALL);
        }
    }

    /// Returns the connections that watch for this change, and removes their one-time watches.
    pub(super) fn fire(&mut self, event: EventType, path: Path<'_>) -> BTreeSet<ConnectionId> {
        let kinds = match event {
            EventType::Created | EventType::DataChanged => Kinds::ALL_DATA,
            EventType::ChildrenChanged => Kinds::ALL_CHILDREN,
            EventType::Deleted => Kinds::ALL,
        };
        let mut watchers: BTreeSet<_> = self.watchers(path, kinds).collect();
        for id in &watchers {
            self.remove(*id, path, Kinds(kinds.0 & Kinds::ONE_TIME.0));
        }
        if kinds.includes(Kinds::RECURSIVE) && !self.by_path.is_empty() {
            for ancestor in std::iter::successors(path.parent(), |path| path.parent()) {
                watchers.extend(self.watchers(ancestor, Kinds::RECURSIVE));
            }
        }
        watchers
    }

    /// Returns whether the connection has one of `kinds`. A recursive watch counts for all kinds.
    pub(super) fn has(&self, id: ConnectionId, path: Path<'_>, kinds: Kinds) -> bool {
        let present = self.by_path.get(path.bytes()).and_then(|watchers| watchers.get(&id));
        present.is_some_and(|it| it.includes(kinds) || it.includes(Kinds::RECURSIVE))
    }

    pub(super) fn bytes_of(&self, id: ConnectionId) -> usize {
        self.by_connection.get(&id).map_or(0, |watched| watched.bytes)
    }

    pub(super) fn len(&self) -> usize {
        self.by_connection.values().map(|watched| watched.paths.len()).sum()
    }

    fn watchers(&self, path: Path<'_>, kinds: Kinds) -> impl Iterator<Item = ConnectionId> {
        let watchers = self.by_path.get(path.bytes()).into_iter().flatten();
        watchers.filter(move |(_, present)| present.includes(kinds)).map(|(id, _)| *id)
    }
}

impl Kinds {
    pub(super) const DATA: Self = Self(1);
    pub(super) const CHILDREN: Self = Self(2);
    /// A persistent watch has two halves, which a client can remove separately.
    const PERSISTENT_DATA: Self = Self(4);
    const PERSISTENT_CHILDREN: Self = Self(8);
    pub(super) const RECURSIVE: Self = Self(16);

    pub(super) const PERSISTENT: Self = Self::PERSISTENT_DATA.and(Self::PERSISTENT_CHILDREN);
    const ONE_TIME: Self = Self::DATA.and(Self::CHILDREN);
    const ALL_DATA: Self = Self::DATA.and(Self::PERSISTENT_DATA).and(Self::RECURSIVE);
    const ALL_CHILDREN: Self = Self::CHILDREN.and(Self::PERSISTENT_CHILDREN);
    const ALL: Self = Self::ALL_DATA.and(Self::ALL_CHILDREN);

    /// Returns the kinds that a request to check or remove watches means.
    pub(super) const fn of_type(watcher_type: i32) -> Option<Self> {
        match watcher_type {
            1 => Some(Self::ALL_CHILDREN),
            2 => Some(Self::ALL_DATA),
            3 => Some(Self::ALL),
            _ => None,
        }
    }

    /// Returns the kinds that a request to add a watch means.
    pub(super) const fn of_mode(mode: i32) -> Option<Self> {
        match mode {
            0 => Some(Self::PERSISTENT),
            1 => Some(Self::RECURSIVE),
            _ => None,
        }
    }

    const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns whether the two have a kind in common.
    const fn includes(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

/// About the memory of a watch in both maps, without its path.
const WATCH_BYTES: usize = 256;
