//! The history of the metadata, which tells an older version from a conflicting one.
//!
//! Version numbers alone would not: a cluster that is restored from old disks, or founded again,
//! gives the same numbers and table ids to other changes.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Lineage {
    pub(crate) head: Version,
    /// The stamps of the preceding versions, newest first.
    ancestors: VecDeque<u64>,
}

#[derive(Clone, Copy, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Version {
    /// Random for each cluster.
    cluster: u64,
    pub(crate) number: usize,
    /// Random for each change.
    stamp: u64,
}

impl Lineage {
    pub(crate) const fn new(cluster: u64) -> Self {
        Self { head: Version { cluster, number: 1, stamp: cluster }, ancestors: VecDeque::new() }
    }

    pub(crate) fn advance(&mut self, stamp: u64) {
        self.ancestors.push_front(self.head.stamp);
        self.ancestors.truncate(ANCESTORS_MAX);
        self.head.number = self.head.number.saturating_add(1);
        self.head.stamp = stamp;
    }

    /// Returns whether `version` is an ancestor of the head.
    pub(crate) fn follows(&self, version: Version) -> bool {
        version.number < self.head.number && !self.conflicts_with(version)
    }

    /// Only the newer of two versions can detect every conflict between them.
    pub(crate) fn conflicts_with(&self, version: Version) -> bool {
        let known = match self.head.number.checked_sub(version.number) {
            None => None,
            Some(0) => Some(self.head.stamp),
            Some(age) => self.ancestors.get(age - 1).copied(),
        };
        version.cluster != self.head.cluster || known.is_some_and(|stamp| stamp != version.stamp)
    }
}

/// An older version of the same cluster counts as an ancestor.
const ANCESTORS_MAX: usize = 1024;
