//! How an empty node bootstraps a cluster, or joins one.
//!
//! ```text
//! founding   all founders exchange Hello --> the lowest one stores the bootstrap --> Welcome
//! joining    Hello --> Invite --> Hello --> the catalog gives the directory a number --> Welcome
//! ```
//!
//! A node that has lost its directory joins like a new one, so it has no votes to remember.

use std::collections::{BTreeMap, BTreeSet};

use quorate::NodeId;
use quorate_core::Instant;

use super::{Action, Relay, narrow};
use crate::catalog::{Edit, NODES_MAX, Stage, first_places};
use crate::identity::{Bootstrap, FOUNDING_NUMBER, Founder, Identity};
use crate::layout::Layout;
use crate::message::{Body, Hello, Message, Note};
use crate::state::Work;

#[derive(Debug, Default)]
pub(super) struct Joining {
    /// The last greeting of each initial member.
    pub(super) hellos: BTreeMap<u32, Hello>,
    /// The members of a cluster that have called.
    pub(super) callers: BTreeSet<u32>,
    /// The nodes whose last greeting or invitation had another layout.
    pub(super) other_layouts: BTreeMap<u32, Layout>,
    invited: Option<u32>,
    has_seen_cluster: bool,
    is_adopting: bool,
    /// Whether its host still keeps the node from its peers.
    is_held: bool,
    /// When its host has let the node connect.
    released_at: Option<Instant>,
    /// Whether this node was restored, and its host has yet to confirm that with the others.
    pub(super) is_restore_unconfirmed: bool,
}

impl Joining {
    pub(super) fn new(config: &quorate::internal::NodeConfig) -> Self {
        Self {
            is_held: config.is_held(),
            is_restore_unconfirmed: config.is_restore_unconfirmed(),
            ..Self::default()
        }
    }
}

impl Relay {
    /// Keeps this node from bootstrapping a second cluster.
    pub(crate) const fn note_cluster(&mut self) {
        self.joining.has_seen_cluster = true;
    }

    /// Begins the wait for a former cluster again: no member could call a part that was held.
    pub(crate) const fn handle_release(&mut self, now: Instant) {
        self.joining.is_held = false;
        self.joining.released_at = Some(now);
        self.joining.is_restore_unconfirmed = false;
        self.asking.is_review_due = true;
    }

    /// Returns the time since which peers can call this node.
    pub(super) fn listens_since(&self) -> Instant {
        self.joining.released_at.unwrap_or(self.started_at)
    }

    pub(super) fn greet(&mut self) {
        if !self.is_heartbeat() || self.joining.is_adopting {
            return;
        }

        let mut hello = Hello {
            directory_id: self.directory_id,
            layout: self.setup.layout,
            zone: self.setup.config.zone.clone(),
            founders: self.setup.founders.clone(),
            lowest_directory_id: None,
            invited: self.joining.invited,
        };
        self.joining.hellos.insert(self.setup.node, hello.clone());
        hello.lowest_directory_id = self.lowest_directory_id();

        let mut nodes = self.joining.callers.clone();
        nodes.extend(self.setup.config.peers.keys().filter_map(|node| narrow(*node).ok()));
        for node in nodes {
            self.send(node, Note::Hello { hello: hello.clone() });
        }

        if let Some(bootstrap) = self.plan_bootstrap() {
            let cluster = self.random.next_u64().max(1);
            self.adopt(Identity {
                cluster,
                name: self.setup.config.cluster,
                layout: self.setup.layout,
                directory_id: self.directory_id,
                number: FOUNDING_NUMBER,
                bootstrap: Some(bootstrap),
            });
        }
    }

    /// Handles a frame if this node or the sender is empty, or if their clusters differ.
    pub(super) fn handle_foreign_message(&mut self, from: u32, message: Message) {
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
                // The status names the difference.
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
                // All other notes need a common cluster.
                _ => {}
            }
        }
    }

    pub(super) fn set_identity(&mut self, identity: Identity) {
        self.actions.push_back(Action::Identify { cluster: identity.cluster, name: identity.name });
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
        // The lowest initial member may have lost its directory since, and may bootstrap another
        // cluster.
        let lowest = identity.bootstrap.as_ref().and_then(|bootstrap| bootstrap.founders.first());
        let is_late = lowest.is_some_and(|it| {
            it.node == from
                && self.lowest_directory_id().is_some_and(|last| last != it.directory_id)
        });
        if identity.directory_id == self.directory_id
            && identity.layout == self.setup.layout
            && !is_late
        {
            self.adopt(identity);
        }
    }

    fn adopt(&mut self, identity: Identity) {
        if !self.joining.is_adopting {
            self.joining.is_adopting = true;
            self.queue_work(Work::Adopt(identity));
        }
    }

    fn answer_hello(&mut self, node: u32, hello: Hello) {
        let Some(own) = &self.identity else { return };
        let Some(member) = self.catalog.members.get(&node).filter(|it| it.stage != Stage::Removed)
        else {
            return;
        };

        let Hello { directory_id, zone, layout, invited, .. } = hello;
        let number = member.number;
        // A recovery resets the number of a lost node, which may have been invited before.
        let invited = invited.map(|invited| if number == 0 { 0 } else { invited });
        if layout == own.layout && member.directory_id == directory_id {
            // The catalog lists this directory, so it may begin.
            let bootstrap = own
                .bootstrap
                .clone()
                .filter(|it| number == FOUNDING_NUMBER && it.has(node, directory_id));
            self.send(
                node,
                Note::Welcome { identity: Identity { directory_id, number, bootstrap, ..*own } },
            );
        } else if layout == own.layout && invited == Some(number) {
            // The greeting answers the newest invitation, so it is not from a former directory.
            self.propose_edit(Edit::Join { node, number, directory_id, zone });
        } else {
            self.send(node, Note::Invite { number, layout: own.layout });
        }
    }

    /// Returns the first state, if this node is the lowest initial member and all others are ready.
    fn plan_bootstrap(&self) -> Option<Bootstrap> {
        // The members of a cluster that this node has forgotten call it within this time.
        let has_listened = self.now >= self.listens_since() + self.election_timeout();
        if self.setup.founders.first() != Some(&self.setup.node)
            || self.joining.is_held
            || !has_listened
            || self.joining.has_seen_cluster
        {
            return None;
        }

        let mut founders = Vec::new();
        for &node in &self.setup.founders {
            let hello =
                self.joining.hellos.get(&node).filter(|it| it.founders == self.setup.founders)?;
            // The greeting may be a late one, to a former directory of this node.
            if node != self.setup.node && hello.lowest_directory_id != Some(self.directory_id) {
                return None;
            }
            let address = self.setup.config.peers.get(&NodeId(node.into()))?.clone();
            founders.push(Founder {
                node,
                directory_id: hello.directory_id,
                address,
                zone: hello.zone.clone(),
            });
        }
        Some(Bootstrap { places: first_places(&founders, self.setup.layout)?, founders })
    }

    fn lowest_directory_id(&self) -> Option<u64> {
        Some(self.joining.hellos.get(self.setup.founders.first()?)?.directory_id)
    }
}
