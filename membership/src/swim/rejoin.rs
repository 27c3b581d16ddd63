//! Discards the list after the process has slept for a long time, and joins again.
//!
//! Members that died meanwhile are up in the old list, and the other members may have forgotten
//! them. A sleeper that passed its records on would bring them back everywhere.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::{Instant, NodeId, Protocol as _};

use super::merge::Source;
use super::sync::Syncing;
use super::{LATE_MAX, Swim};
use crate::{Event, Member, State};

impl Swim {
    /// Joins again if `now` is so late that other members may have forgotten a death. Call it
    /// before `now` becomes the present time.
    pub(super) fn check_sleep(&mut self, now: Instant) {
        let limit = self.longest_sleep();
        // A cheap test first, because every call of the core comes here.
        if now <= self.now + limit {
            return;
        }
        if self.poll_timeout().is_some_and(|deadline| now > deadline + limit) {
            self.rejoin(now);
        }
    }

    /// Returns the longest sleep after which the list is kept. Other members keep a tombstone for
    /// at least this time, even if they have only copied it.
    pub(crate) fn longest_sleep(&self) -> Duration {
        LATE_MAX.max(self.config.forget_after / 2)
    }

    /// Reports all other members as down, forgets them, and asks the seeds and some of them.
    pub(crate) fn rejoin(&mut self, now: Instant) {
        self.now = self.now.max(now);
        if self.departure.is_some() {
            return;
        }
        self.outputs.event(Event::Rejoining);
        let sample = self.table.sample(CONTACTS, &[], &mut self.random);
        let contacts: Vec<Member> =
            sample.iter().filter_map(|node| self.table.get(*node)).cloned().collect();
        self.discard_peers();
        // The messages that have waited in the socket are as old as the list.
        self.deaf_until = self.now + self.config.probe_interval / 2;
        self.seeds.restart(&contacts, self.deaf_until);
    }

    /// Reports all other members as down, and forgets them. Returns their addresses.
    pub(super) fn discard_peers(&mut self) -> Vec<(NodeId, SocketAddr)> {
        let mut addresses = Vec::new();
        // Last to first, because the table searches a peer from the end.
        let peers: Vec<NodeId> = self.table.peers.iter().rev().copied().collect();
        for node in peers {
            if let Some(member) = self.table.get(node) {
                addresses.push((node, member.address));
                self.replace(Member { state: State::Dead, ..member.clone() }, Source::Records);
            }
            // The death is only a guess, so the record must not reach other members.
            self.forget(node);
        }
        self.syncing = Syncing::default();
        self.probes.restart(self.now + self.config.probe_interval);
        self.silence = None;
        addresses
    }
}

/// The number of former members that are asked beside the seeds.
const CONTACTS: usize = 16;
