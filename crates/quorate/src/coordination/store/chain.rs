//! The versions of one key.
//!
//! ```text
//! chain     [version, ..]
//! version   [revision, nil for a deletion, or [[value, lease], create revision, count]]
//! ```

use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::Revision;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::deque::Deque;
use crate::coordination::{KeyValueRef, LeaseId};

/// The versions of a key, oldest first. The history removes a chain as soon as it is empty.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Chain {
    /// Most keys have one version, which needs no allocation.
    One(Version),
    /// Any other number of versions.
    Many(Arc<Deque<Version>>),
}

/// A write or a deletion.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq)]
#[serde(from = "StoredVersion")]
pub(super) struct Version {
    pub(super) revision: Revision,
    /// `None` for a deletion.
    pub(super) written: Option<Arc<Written>>,
}

#[derive(Debug, Eq, PartialEq)]
pub(super) struct Written {
    pub(super) value: Bytes,
    pub(super) lease: Option<LeaseId>,
    pub(super) created: Revision,
    /// The number of writes since the key was created.
    pub(super) count: u64,
}

type StoredVersion = (Revision, Option<((Bytes, Option<LeaseId>), Revision, u64)>);

impl Chain {
    /// Adds the newest version. It replaces one of the same revision.
    pub(super) fn push(&mut self, version: Version) {
        self.undo(version.revision);
        self.edit(|versions| versions.push_back(version));
    }

    /// Removes the newest version, if it has `revision`.
    pub(super) fn undo(&mut self, revision: Revision) {
        if self.at(revision).is_some_and(|version| version.revision == revision) {
            self.edit(|versions| drop(versions.pop_back()));
        }
    }

    /// Drops the versions that no read at or after `mark` sees. A deletion at the mark stays.
    pub(super) fn compact(&mut self, mark: Revision) {
        let Some(visible) = self.at(mark) else { return };
        let first_kept = if visible.written.is_some() { visible.revision } else { mark };
        if matches!(self, Self::One(only) if only.revision >= first_kept) {
            return;
        }
        self.edit(|versions| {
            while versions.front().is_some_and(|version| version.revision < first_kept) {
                versions.pop_front();
            }
        });
    }

    /// Returns the newest version that is not after `revision`.
    pub(super) fn at(&self, revision: Revision) -> Option<&Version> {
        let is_visible = |version: &Version| version.revision <= revision;
        match self {
            Self::One(only) => is_visible(only).then_some(only),
            Self::Many(versions) => versions.last_where(is_visible),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Many(versions) if versions.len() == 0)
    }

    /// Changes the versions, and keeps a single one inline.
    fn edit(&mut self, change: impl FnOnce(&mut Deque<Version>)) {
        if let Self::One(only) = self {
            *self = Self::Many(Arc::new(Deque::from_iter([only.clone()])));
        }
        if let Self::Many(versions) = self {
            change(Arc::make_mut(versions));
            if versions.len() == 1
                && let Some(only) = versions.front()
            {
                *self = Self::One(only.clone());
            }
        }
    }
}

impl Version {
    /// Returns the entry that this version gives `key`, or `None` for a deletion.
    pub(super) fn entry<'a>(&'a self, key: &'a [u8]) -> Option<KeyValueRef<'a>> {
        let written = self.written.as_deref()?;
        Some(KeyValueRef {
            key,
            value: &written.value,
            create_revision: written.created,
            mod_revision: self.revision,
            version: written.count,
            lease: written.lease,
        })
    }
}

impl Serialize for Chain {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::One(only) => std::slice::from_ref(only).serialize(serializer),
            Self::Many(versions) => versions.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Chain {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let versions = Vec::<Version>::deserialize(deserializer)?;
        if versions.is_empty() || !versions.is_sorted_by(|one, next| one.revision < next.revision) {
            return Err(de::Error::custom("a key needs versions, in ascending order"));
        }
        Ok(match <[Version; 1]>::try_from(versions) {
            Ok([only]) => Self::One(only),
            Err(versions) => Self::Many(Arc::new(Deque::from_iter(versions))),
        })
    }
}

impl Serialize for Version {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let written = self.written.as_ref().map(|it| ((&it.value, it.lease), it.created, it.count));
        (self.revision, written).serialize(serializer)
    }
}

impl From<StoredVersion> for Version {
    fn from(stored: StoredVersion) -> Self {
        let (revision, written) = stored;
        let written = written.map(|((value, lease), created, count)| {
            Arc::new(Written { value, lease, created, count })
        });
        Self { revision, written }
    }
}
