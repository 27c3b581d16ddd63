//! Deletes the log of a running node, and checks that no further write counts as durable.

use std::collections::BTreeMap;

use quorate_core::{Disk as _, WriteId};

use super::World;
use super::restores::RESTORE_NANOS;
use crate::law::Broken;
use crate::system::System;

#[derive(Default)]
pub(super) struct Deletions {
    /// The nodes without a log, each with its last durable write at its next upkeep.
    victims: BTreeMap<usize, Option<WriteId>>,
    /// The number of later upkeeps, at which the law was checked.
    pub(super) checks: u64,
}

impl<S: System> World<S> {
    pub(super) fn begin_deletion(&mut self, node: usize) {
        if self.witness(node).is_some() {
            self.sessions.deletions.victims.insert(node, None);
            self.delete_segments(node);
        }
    }

    /// Runs before each upkeep, which must notice the deletion.
    pub(super) fn check_deletion(&mut self, node: usize) -> Result<(), Broken> {
        let durable = Some(self.sites[node].sync.reported);
        let deletions = &mut self.sessions.deletions;
        let Some(noticed) = deletions.victims.get_mut(&node) else { return Ok(()) };

        if noticed.is_none() {
            *noticed = durable;
            // The node may have begun a new segment, and need no deleted one.
            self.delete_segments(node);
            return Ok(());
        }

        deletions.checks += 1;
        if durable != *noticed {
            let why = format!("{} has synced records to a deleted log", self.nodes.ids[node]);
            return Err(Broken::law("deleted logs take no writes", why));
        }
        Ok(())
    }

    pub(super) fn end_deletion(&mut self, node: usize) {
        if self.sessions.deletions.victims.contains_key(&node) {
            self.crash_for(node, RESTORE_NANOS);
        }
    }

    /// Gives the crashed `node` an empty disk if its log was deleted, as an operator does.
    pub(super) fn replace_deleted_log(&mut self, node: usize) {
        if self.sessions.deletions.victims.remove(&node).is_some() {
            self.wipe_node(node);
            self.note_victim(node);
        }
    }

    fn delete_segments(&self, node: usize) {
        let disk = &self.sites[node].disk;
        for name in disk.list().unwrap_or_default() {
            if name.rsplit('.').next() == Some("wal") {
                // A file that stays makes the law fail.
                _ = disk.remove(&name);
            }
        }
    }
}
