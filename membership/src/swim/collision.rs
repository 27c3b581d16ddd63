//! Keeps two names with the same id from replacing each other.
//!
//! A member refuses the join of the newcomer, and answers with the record of the existing member.
//! The newcomer stops when it reads that record. A node that has lost all of its peers is a
//! newcomer again.
//!
//! If both have peers, for example on two sides of a partition, the name that sorts first stays.
//! Generations cannot decide, because takeovers raise them.

use std::ops::ControlFlow;

use super::Swim;
use super::packet::{self, Body, Packet};
use super::update::Update;
use crate::{Event, NameCollision, NodeId};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Collisions {
    /// The collision that has stopped the local node.
    fatal: Option<NameCollision>,
    /// The last event, to suppress duplicates: gossip repeats a record many times.
    last_reported: Option<Event>,
}

impl Swim {
    /// Returns both names if the local node has stopped because a member with another name has its
    /// id. The node [has left](Self::has_left) then.
    #[doc(hidden)]
    #[must_use]
    pub const fn name_collision(&self) -> Option<&NameCollision> {
        self.collisions.fatal.as_ref()
    }

    /// Returns `Break` if a collision forbids any further use of `packet`.
    pub(super) fn handle_collisions(&mut self, from: NodeId, packet: &Packet) -> ControlFlow<()> {
        // The only record in a `Sync` is that of its sender.
        if let Body::Sync { .. } = packet.body
            && let Some(record) = packet::updates(&packet.updates).next()
            && self.table.get(from).is_some_and(|held| record.collision_with(held).is_some())
        {
            self.report_collision(&record);
            self.send_draft(from, self.draft(Body::Updates, &[from]));
            return ControlFlow::Break(());
        }

        if self.config.name.is_none() {
            return ControlFlow::Continue(());
        }
        for record in packet::updates(&packet.updates) {
            // The id of a member that is down is free for another name.
            if !record.state.is_up() {
                continue;
            }
            let Some(collision) = record.collision_with(&self.table.local) else { continue };
            self.report_collision(&record);

            let is_newcomer = self.table.peers.is_empty();
            if is_newcomer || self.config.name.as_ref() == Some(&collision.second) {
                self.collisions.fatal = Some(collision);
                self.leave_silently();
                return ControlFlow::Break(());
            }
            // The other process stops when the local record reaches it.
            self.spread(self.config.node);
        }
        ControlFlow::Continue(())
    }

    #[cold]
    pub(super) fn report_collision(&mut self, record: &Update<'_>) {
        let Update { node, address, state, .. } = *record;
        let event = Event::NameCollision { node, address };
        if state.is_up() && self.collisions.last_reported != Some(event) {
            self.collisions.last_reported = Some(event);
            self.outputs.event(event);
        }
    }
}
