//! Keeps the former directory of a node out of the cluster.
//!
//! A node that has run with another directory has voted and acknowledged entries there. With its
//! former directory, it could help to elect a leader that lacks these entries.
//!
//! ```text
//! empty node    draws a number, stores it, and shows it in its replies to probes
//! members       store the greatest number of each node, and show these in their replies
//! empty node    starts Raft once the other voters show its number
//! members       ignore messages of Raft with a lower number
//! former one    finds a greater number for itself in a reply, and stops
//! ```

use quorate_core::NodeId;

use super::message::ProbeReply;
use super::{Event, Relay};
use crate::engine::protocol::directory_numbers::DirectoryNumbers;

/// The numbers that this node knows, and how far they are durable.
#[derive(Clone, Debug)]
pub(super) struct Directories {
    known: DirectoryNumbers,
    /// Replies show only these. `None` if the node has no place to store numbers.
    pub(super) stored: Option<DirectoryNumbers>,
    is_storing: bool,
    /// The time of this start, since 1970.
    start_millis: u64,
}

impl Directories {
    /// The numbers of an empty node describe a log that is gone, and do not count.
    pub(super) fn new(stored: Option<DirectoryNumbers>, is_empty: bool, start_millis: u64) -> Self {
        let stored = stored.map(|found| if is_empty { DirectoryNumbers::default() } else { found });
        Self { known: stored.clone().unwrap_or_default(), stored, is_storing: false, start_millis }
    }
}

impl Relay {
    /// Handles the answer to [`Event::DirectoriesDue`]: `numbers` are durable.
    pub fn handle_directories_stored(&mut self, numbers: DirectoryNumbers) {
        self.directories.stored = Some(numbers);
        self.directories.is_storing = false;
        self.store_directories();
        self.check_bootstrap();
    }

    /// Gives this empty node a number in `cluster`, and returns whether that is durable here.
    pub(super) fn claim_directory(&mut self, cluster: u64) -> bool {
        if self.directories.stored.is_none() {
            return true;
        }
        let own = self.config.node;
        let mut shown_for_own = 0;
        for (_, peer) in self.probes.peers() {
            for (node, number) in peer.reply.directories.iter().flat_map(|it| it.iter(cluster)) {
                if node == own {
                    shown_for_own = shown_for_own.max(number);
                } else {
                    self.directories.known.raise(cluster, node, number);
                }
            }
        }
        let drawn = self.directories.known.of(cluster, own);
        if drawn == 0 || drawn < shown_for_own {
            // Only a silent peer may know the number of an earlier start, which would stop this
            // node later. The time exceeds that number. Safety does not depend on the clock.
            let number = shown_for_own.saturating_add(1).max(self.directories.start_millis);
            self.directories.known.raise(cluster, own, number);
        }
        self.store_directories();
        let number = self.directories.known.of(cluster, own);
        self.directories.stored.as_ref().is_some_and(|stored| stored.of(cluster, own) == number)
    }

    /// Returns those `voters` that have entries, and have not stored the number of this node yet.
    pub(super) fn unaware_voters(
        &self,
        cluster: u64,
        voters: impl Iterator<Item = NodeId>,
    ) -> Vec<NodeId> {
        let own = self.config.node;
        let number = self.directories.known.of(cluster, own);
        let is_unaware = |node: &NodeId| {
            let peer = self.peer(*node).filter(|peer| peer.has_entries());
            let shown = peer.and_then(|peer| peer.reply.directories.as_ref());
            shown.is_some_and(|shown| shown.of(cluster, own) < number)
        };
        voters.filter(is_unaware).collect()
    }

    /// Takes over the numbers in a reply, and stops this node if it has had a newer directory.
    pub(super) fn learn_directories(&mut self, reply: &ProbeReply) {
        let cluster = self.cluster();
        if self.bootstrap.is_some() || self.directories.stored.is_none() {
            return;
        }
        for (node, number) in reply.directories.iter().flat_map(|shown| shown.iter(cluster)) {
            if node != self.config.node {
                self.directories.known.raise(cluster, node, number);
            } else if number > self.directories.known.of(cluster, node) {
                self.notify(Event::Superseded);
            }
        }
        self.store_directories();
    }

    /// Returns whether `reply` describes a former directory of `node`.
    pub(super) fn is_reply_superseded(&self, node: NodeId, reply: &ProbeReply) -> bool {
        let cluster = self.cluster();
        let newest = self.directories.known.of(cluster, node);
        reply.directories.as_ref().is_some_and(|shown| shown.of(cluster, node) < newest)
    }

    /// Returns whether a message of Raft with the number `directory` is from a former directory.
    pub(super) fn is_message_superseded(&self, node: NodeId, directory: u64) -> bool {
        if directory >= self.directories.known.of(self.cluster(), node) {
            return false;
        }
        // A node that has no place to store numbers sends none.
        self.peer(node).is_none_or(|peer| peer.reply.directories.is_some())
    }

    /// Returns the number of this node's directory, which each message of Raft carries.
    pub(super) fn own_directory(&self) -> u64 {
        self.directories.known.of(self.cluster(), self.config.node)
    }

    fn store_directories(&mut self) {
        let membership = self.raft.membership();
        let Directories { known, stored, is_storing, .. } = &mut self.directories;
        known.prune(|node| node == self.config.node || membership.contains(node));
        if !*is_storing && stored.as_ref().is_some_and(|stored| stored != known) {
            *is_storing = true;
            let numbers = known.clone();
            self.notify(Event::DirectoriesDue(numbers));
        }
    }
}
