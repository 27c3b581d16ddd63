//! Keeps values such as `Some(None)` away from members of release 0.1.1, which would stop at them.
//!
//! The codec lists these `Some`s before the value. While a member is old, the list is left out, so
//! that all members read `None`. As in trials, a member that has never answered does not count.

use std::sync::Arc;

use bytes::Buf as _;

use super::{Content, Relay};
use crate::codec::{has_somes, somes_bytes};

impl Relay {
    /// Returns whether all members read the list, or `None` if that will be known soon.
    pub(super) fn do_all_read_somes(&self) -> Option<bool> {
        let mut are_all_known = true;
        for node in self.other_members() {
            match self.peer(node) {
                // The member has restarted, perhaps with another version.
                Some(peer) if !peer.is_current() && !self.is_silent(node) => are_all_known = false,
                Some(peer) if !peer.is_version_3() => return Some(false),
                None if !self.is_silent(node) => are_all_known = false,
                Some(_) | None => {}
            }
        }
        are_all_known.then_some(true)
    }
}

impl Content {
    pub(super) fn has_somes(&self) -> bool {
        match self {
            Self::Command(command) => has_somes(command),
            Self::Batch(batch) => batch.writes.iter().any(|write| has_somes(&write.command)),
            Self::Member { .. } | Self::MaxClients(_) | Self::Version2 => false,
        }
    }

    pub(super) fn drop_somes(&mut self) {
        match self {
            Self::Command(command) => command.advance(somes_bytes(command)),
            Self::Batch(batch) => {
                for write in &mut Arc::make_mut(batch).writes {
                    write.command.advance(somes_bytes(&write.command));
                }
            }
            Self::Member { .. } | Self::MaxClients(_) | Self::Version2 => {}
        }
    }
}
