//! How an empty node founds a cluster, or joins one.
//!
//! ```text
//! founding   all founders exchange Hello --> the lowest one stores the genesis --> Welcome
//! joining    Hello --> Invite --> Hello --> the directory gives the folder a number --> Welcome
//! ```
//!
//! A node that has lost its folder joins like a new one, so it has no votes to remember.

use std::collections::{BTreeMap, BTreeSet};

use quorate::NodeId;
use quorate_core::Instant;

use super::{Duty, Relay, narrow};
use crate::directory::{Edit, NODES_MAX, Stage, first_places};
use crate::identity::{FOUNDING_NUMBER, Founder, Genesis, Identity};
use crate::layout::Layout;
use crate::message::{Body, Hello, Message, Note};
use crate::state::Work;

#[derive(Debug, Default)]
pub(super) struct Joining {
    /// The last greeting of each founder.
    pub(super) hellos: BTreeMap<u32, Hello>,
    /// The members of a cluster that have called.
    pub(super) callers: BTreeSet<u32>,
    /// The nodes whose last greeting or invitation had another layout.
    pub(super) other_layouts: BTreeMap<u32, Layout>,
    invited: Option<u32>,
    has_seen_cluster: bool,
    is_adopting: bool,
    /// When its host has let the node connect.
    released_at: Option<Instant>,
}

impl Relay {
    /// Keeps this node from founding a second cluster.
    pub(crate) const fn note_cluster(&mut self) {
        self.joining.has_seen_cluster = true;
    }

    /// Begins the wait for a former cluster again: no member could call a part that was held.
    pub(crate) const fn handle_release(&mut self, now: Instant) {
        self.joining.released_at = Some(now);
    }

    pub(super) fn greet(&mut self) {
        if !self.is_heartbeat() || self.joining.is_adopting {
            return;
        }
        let mut hello = Hello {
            folder: self.folder,
            layout: self.setup.layout,
            zone: self.setup.config.zone.clone(),
            founders: self.setup.founders.clone(),
            lowest_folder: None,
            invited: self.joining.invited,
        };
        self.joining.hellos.insert(self.setup.node, hello.clone());
        hello.lowest_folder = self.lowest_folder();
        let mut nodes = self.joining.callers.clone();
        nodes.extend(self.setup.config.peers.keys().filter_map(|node| narrow(*node).ok()));
        for node in nodes {
            self.send(node, Note::Hello { hello: hello.clone() });
        }
        if let Some(genesis) = self.draw_genesis() {
            let cluster = self.random.next_u64().max(1);
            self.adopt(Identity {
                cluster,
                name: self.setup.config.cluster,
                layout: self.setup.layout,
                folder: self.folder,
                number: FOUNDING_NUMBER,
                genesis: Some(genesis),
            });
        }
    }

    /// Handles a frame if this node or the sender is empty, or if their clusters differ.
    pub(super) fn handle_stranger(&mut self, from: u32, message: Message) {
        let is_empty = self.identity.is_none();
        if message.cluster != 0 && !is_empty {
            self.bad_frames += 1;
            return;
        }
        if message.cluster != 0 && self.joining.callers.len() < NODES_MAX {
            self.joining.callers.insert(from);
            self.note_cluster();
        }
        let Body::Notes { notes } = message.body else { return };
        for note in notes {
            if let Note::Hello { hello: Hello { layout, .. } } | Note::Invite { layout, .. } = note
            {
                self.note_layout(from, layout);
            }
            match note {
                Note::Hello { hello } if !is_empty => self.answer_hello(from, hello),
                Note::Hello { hello: Hello { layout, .. } } | Note::Invite { layout, .. }
                    if layout != self.setup.layout => {}
                Note::Hello { hello } if self.setup.founders.contains(&from) => {
                    self.joining.hellos.insert(from, hello);
                }
                // `None` is less than each number.
                Note::Invite { number, .. } => {
                    self.joining.invited = self.joining.invited.max(Some(number));
                }
                Note::Welcome { identity } if is_empty => self.handle_welcome(from, identity),
                _ => {}
            }
        }
    }

    pub(super) fn set_identity(&mut self, identity: Identity) {
        self.duties.push_back(Duty::Identify { cluster: identity.cluster, name: identity.name });
        self.identity = Some(identity);
        self.joining.other_layouts.clear();
    }

    fn note_layout(&mut self, node: u32, layout: Layout) {
        let others = &mut self.joining.other_layouts;
        if layout == self.setup.layout {
            others.remove(&node);
        } else if others.len() < NODES_MAX {
            others.insert(node, layout);
        }
    }

    fn handle_welcome(&mut self, from: u32, identity: Identity) {
        // The lowest founder may have lost its folder since, and may found another cluster.
        let lowest = identity.genesis.as_ref().and_then(|genesis| genesis.founders.first());
        let is_late = lowest.is_some_and(|it| {
            it.node == from && self.lowest_folder().is_some_and(|last| last != it.folder)
        });
        if identity.folder == self.folder && identity.layout == self.setup.layout && !is_late {
            self.adopt(identity);
        }
    }

    fn adopt(&mut self, identity: Identity) {
        if !self.joining.is_adopting {
            self.joining.is_adopting = true;
            self.give(Work::Adopt(identity));
        }
    }

    fn answer_hello(&mut self, node: u32, hello: Hello) {
        let Some(own) = &self.identity else { return };
        let Some(member) =
            self.directory.members.get(&node).filter(|it| it.stage != Stage::Removed)
        else {
            return;
        };
        let Hello { folder, zone, layout, invited, .. } = hello;
        let number = member.number;
        if layout == own.layout && member.folder == folder {
            let genesis =
                own.genesis.clone().filter(|it| number == FOUNDING_NUMBER && it.has(node, folder));
            self.send(
                node,
                Note::Welcome { identity: Identity { folder, number, genesis, ..*own } },
            );
        } else if layout == own.layout && invited == Some(number) {
            self.propose_edit(Edit::Join { node, number, folder, zone });
        } else {
            self.send(node, Note::Invite { number, layout: own.layout });
        }
    }

    /// Returns the first state, if this node is the lowest founder and all others are ready.
    fn draw_genesis(&self) -> Option<Genesis> {
        // The members of a cluster that this node has forgotten call it within this time.
        let listens_since = self.joining.released_at.unwrap_or(self.started_at);
        let has_listened = listens_since + self.election_timeout() <= self.now;
        if self.setup.founders.first() != Some(&self.setup.node)
            || !has_listened
            || self.joining.has_seen_cluster
        {
            return None;
        }
        let mut founders = Vec::new();
        for &node in &self.setup.founders {
            let hello =
                self.joining.hellos.get(&node).filter(|it| it.founders == self.setup.founders)?;
            if node != self.setup.node && hello.lowest_folder != Some(self.folder) {
                return None;
            }
            let address = self.setup.config.peers.get(&NodeId(node.into()))?.clone();
            founders.push(Founder {
                node,
                folder: hello.folder,
                address,
                zone: hello.zone.clone(),
            });
        }
        Some(Genesis { places: first_places(&founders, self.setup.layout)?, founders })
    }

    fn lowest_folder(&self) -> Option<u64> {
        Some(self.joining.hellos.get(self.setup.founders.first()?)?.folder)
    }
}
