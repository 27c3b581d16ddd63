//! The rosters and the committed offsets of all groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Caller, LogId, Roster, Topology};
use crate::errors::{Error, Result};

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Groups {
    by_name: BTreeMap<String, Arc<StoredGroup>>,
    bytes: usize,
}

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct StoredGroup {
    pub(crate) roster: Arc<Roster>,
    pub(crate) offsets: BTreeMap<LogId, Offset>,
    /// The wall time of the last change, in milliseconds.
    used_at: i64,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Offset {
    pub(crate) offset: i64,
    pub(crate) metadata: String,
}

#[derive(Deserialize, Serialize)]
pub(crate) enum GroupChange {
    /// Stores a roster, if the stored one has the generation `replaces`.
    Save {
        group: String,
        replaces: i32,
        roster: Roster,
        at: i64,
    },
    Commit(Commit),
    Delete {
        group: String,
    },
    /// Deletes the empty groups that were last used before this time.
    Expire {
        before: i64,
    },
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Commit {
    pub(crate) group: String,
    pub(crate) caller: Caller,
    pub(crate) offsets: BTreeMap<LogId, Offset>,
    pub(crate) at: i64,
}

impl Groups {
    pub(super) fn apply(&mut self, change: GroupChange, topology: &Topology) -> Result<()> {
        match change {
            GroupChange::Save { group, replaces, roster, at } => {
                let mut stored = self.copy_of(&group);
                if stored.roster.generation != replaces {
                    return Err(Error::NotCoordinator);
                }
                stored.roster = Arc::new(roster);
                stored.used_at = at;
                self.store(group, stored, Error::GroupMaxSizeReached)
            }
            GroupChange::Commit(commit) => self.commit(commit, topology),
            GroupChange::Delete { group } => {
                let stored = self.get(&group).ok_or(Error::GroupIdNotFound)?;
                if stored.has_members() {
                    return Err(Error::NonEmptyGroup);
                }
                self.bytes -= stored.bytes();
                self.by_name.remove(&group);
                Ok(())
            }
            GroupChange::Expire { before } => {
                self.by_name.retain(|_, group| !group.is_unused_since(before));
                self.recount();
                Ok(())
            }
        }
    }

    pub(super) fn forget_deleted_logs(&mut self, topology: &Topology) {
        for group in self.by_name.values_mut() {
            Arc::make_mut(group).offsets.retain(|log, _| topology.logs.contains_key(log));
        }
        self.recount();
    }

    pub(super) fn lower_offsets(&mut self, log: LogId, end: i64) {
        for group in self.by_name.values_mut().filter(|group| group.is_past(log, end)) {
            Arc::make_mut(group).offsets.entry(log).and_modify(|it| it.offset = end);
        }
    }

    /// Checks offsets as they join a transaction, because its commit must not fail.
    pub(super) fn check_transactional(&self, commit: &Commit) -> Result<()> {
        let stored = self.get(&commit.group);
        let is_one_too_many = stored.is_none() && self.by_name.len() >= GROUPS_MAX;
        if is_one_too_many || self.bytes + commit.bytes() > BYTES_MAX {
            return Err(Error::InvalidCommitOffsetSize);
        }

        // Older clients name no member, and rely on their transactional id for fencing.
        if commit.caller.generation < 0 && commit.caller.member.is_empty() {
            return Ok(());
        }
        stored.unwrap_or_default().roster.check(&commit.caller)
    }

    pub(super) fn commit_transactional(&mut self, commit: Commit, topology: &Topology) {
        let stored = Arc::make_mut(self.by_name.entry(commit.group).or_default());
        self.bytes -= stored.bytes();
        stored.add_offsets(commit.offsets, commit.at, topology);
        self.bytes += stored.bytes();
    }

    pub(crate) fn get(&self, name: &str) -> Option<Arc<StoredGroup>> {
        self.by_name.get(name).cloned()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Arc<StoredGroup>)> {
        self.by_name.iter()
    }

    /// The generation is compared here, because a coordinator may not know that it was replaced.
    fn commit(&mut self, commit: Commit, topology: &Topology) -> Result<()> {
        let mut stored = self.copy_of(&commit.group);
        let is_standalone = commit.caller.generation < 0 && !stored.has_members();
        if !is_standalone {
            stored.roster.check(&commit.caller)?;
            if !stored.roster.is_assigned {
                return Err(Error::RebalanceInProgress);
            }
        }
        stored.add_offsets(commit.offsets, commit.at, topology);
        self.store(commit.group, stored, Error::InvalidCommitOffsetSize)
    }

    fn store(&mut self, name: String, group: StoredGroup, if_full: Error) -> Result<()> {
        let old = self.by_name.get(&name);
        let bytes = self.bytes - old.map_or(0, |old| old.bytes()) + group.bytes();
        if bytes > BYTES_MAX.max(self.bytes) || (old.is_none() && self.by_name.len() >= GROUPS_MAX)
        {
            return Err(if_full);
        }
        self.bytes = bytes;
        self.by_name.insert(name, Arc::new(group));
        Ok(())
    }

    fn recount(&mut self) {
        self.bytes = self.by_name.values().map(|group| group.bytes()).sum();
    }

    fn copy_of(&self, name: &str) -> StoredGroup {
        self.get(name).map(Arc::unwrap_or_clone).unwrap_or_default()
    }
}

impl StoredGroup {
    pub(crate) fn has_members(&self) -> bool {
        !self.roster.members.is_empty()
    }

    pub(crate) fn is_unused_since(&self, time: i64) -> bool {
        !self.has_members() && self.used_at < time
    }

    pub(crate) fn is_past(&self, log: LogId, end: i64) -> bool {
        self.offsets.get(&log).is_some_and(|it| it.offset > end)
    }

    fn add_offsets(&mut self, mut offsets: BTreeMap<LogId, Offset>, at: i64, topology: &Topology) {
        offsets.retain(|log, _| topology.logs.contains_key(log));
        self.offsets.extend(offsets);
        self.used_at = at;
    }

    fn bytes(&self) -> usize {
        self.roster.bytes() + bytes_of(&self.offsets)
    }
}

impl Commit {
    pub(super) fn bytes(&self) -> usize {
        let instance = self.caller.instance.as_ref().map_or(0, String::len);
        self.group.len() + self.caller.member.len() + instance + bytes_of(&self.offsets)
    }
}

fn bytes_of(offsets: &BTreeMap<LogId, Offset>) -> usize {
    offsets.values().map(|offset| OFFSET_BYTES + offset.metadata.len()).sum()
}

pub(crate) const GROUPS_MAX: usize = 10_000;

/// Every broker holds all groups in memory.
const BYTES_MAX: usize = 64 << 20;

const OFFSET_BYTES: usize = 64;
