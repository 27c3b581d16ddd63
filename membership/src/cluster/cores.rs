//! The state that the thread of a `Cluster` shares with its callers.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use quorate_core::{NodeId, Output, Protocol as _};

use super::changes::{Backlog, Changes};
use super::feed::Feed;
use crate::{Change, Gossip, Message, Swim};

pub(super) struct Cores {
    pub(super) node: NodeId,
    pub(super) swim: Swim,
    pub(super) gossip: Gossip,
    pub(super) seeds: BTreeMap<NodeId, SocketAddr>,
    /// The outputs of the cores, which the thread carries out after the lock is released.
    pub(super) messages: Vec<(SocketAddr, Message)>,
    pub(super) changes: Vec<Change>,
    pub(super) change_feed: Feed<Backlog>,
    /// The number of commands whose outputs the thread has not taken yet.
    pub(super) commands: usize,
    pub(super) is_dropped: bool,
}

/// The sender of the datagram that is being handled, and the address for answers to it.
#[derive(Clone, Copy)]
pub(super) struct ReplyTo {
    pub(super) node: NodeId,
    pub(super) address: SocketAddr,
}

impl Cores {
    /// Returns a stream that begins with the present members and keys.
    pub(super) fn subscribe(&mut self) -> Changes {
        // Waiting outputs are a part of the present state, and must not follow it again.
        self.drain(None);
        let mut members: Vec<_> = self.swim.members().collect();
        // `false < true`, so the local node comes first.
        members.sort_by_key(|member| member.node != self.node);
        let mut backlog = Backlog::default();
        for member in members {
            backlog.push(Change::Up(member.clone()));
            for (key, value) in self.gossip.keys(member.node) {
                let value = Some(value.clone());
                backlog.push(Change::Key { node: member.node, key: key.to_owned(), value });
            }
        }
        Changes(self.change_feed.subscribe(backlog))
    }

    /// Takes the outputs of both cores.
    pub(super) fn drain(&mut self, reply_to: Option<ReplyTo>) {
        while let Some(output) = self.swim.poll_output() {
            match output {
                Output::Send { to, message } => {
                    let address = match reply_to {
                        // The table may lack the sender, or have another process with its id.
                        Some(sender) if sender.node == to => Some(sender.address),
                        _ => self.address(to),
                    };
                    if let Some(address) = address {
                        self.messages.push((address, message));
                    }
                }
                Output::Deliver(change) => {
                    // `Gossip` has the same members as `Swim`.
                    match &change {
                        Change::Up(member) | Change::Updated(member) => {
                            self.gossip.insert_member(member.node, member.generation);
                        }
                        Change::Down { member, .. } => self.gossip.remove_member(member.node),
                        Change::Key { .. } => {}
                    }
                    self.deliver(change);
                }
                #[cfg(feature = "tracing")]
                Output::Event(event) => tracing::warn!(node = %self.node, "{event}"),
                #[cfg(not(feature = "tracing"))]
                Output::Event(_) => {}
            }
        }
        let is_up = self.swim.get(self.node).is_some_and(|local| local.state.is_up());
        while let Some(output) = self.gossip.poll_output() {
            // A node that has left neither sends nor reports keys.
            if !is_up {
                continue;
            }
            match output {
                Output::Send { to, message } => {
                    if let Some(address) = self.address(to) {
                        self.messages.push((address, message));
                    }
                }
                Output::Deliver(change) => self.deliver(change),
            }
        }
    }

    fn address(&self, node: NodeId) -> Option<SocketAddr> {
        let member = self.swim.get(node).map(|member| member.address);
        member
            .or_else(|| self.seeds.get(&node).copied())
            .or_else(|| self.swim.contact_address(node))
    }

    fn deliver(&mut self, change: Change) {
        self.change_feed.publish(|backlog| backlog.push(change.clone()));
        self.changes.push(change);
    }
}
