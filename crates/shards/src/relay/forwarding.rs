//! Carries notes around a cut link, through one node that hears both ends.
//!
//! The messages of Raft take no detour, so a replica that cannot reach its leader is degraded.

use bytes::Bytes;
use quorate_core::Wire;

use super::Relay;
use crate::form::List;
use crate::message::Note;

impl Relay {
    /// Returns whether notes reach `node`, directly or through another one.
    pub(super) fn is_reachable(&self, node: u32) -> bool {
        self.is_heard(node) || self.intermediary(node).is_some()
    }

    /// Returns the next node for `notes`, and the notes that it gets.
    pub(super) fn route_notes(&self, to: u32, notes: Vec<Note>) -> (u32, Vec<Note>) {
        // A link may be cut in one direction.
        let hears_this_node =
            self.vitals_of(to).is_none_or(|it| it.hears.contains(&self.setup.node));
        if self.is_heard(to) && hears_this_node {
            return (to, notes);
        }

        match self.intermediary(to) {
            Some(node) => (
                node,
                vec![Note::Forward { from: self.setup.node, to, notes: List(notes).to_bytes() }],
            ),
            None => (to, notes),
        }
    }

    pub(super) fn handle_forward(&mut self, sender: u32, from: u32, to: u32, notes: Bytes) {
        if to != self.setup.node {
            // A note takes at most one detour, so it cannot circle.
            if from == sender && self.is_heard(to) {
                self.send(to, Note::Forward { from, to, notes });
            }
            return;
        }

        let Ok(List(notes)) = List::<Note>::from_bytes(notes) else {
            self.bad_frames += 1;
            return;
        };
        for note in notes {
            if from != self.setup.node && !matches!(note, Note::Forward { .. }) {
                self.handle_note(from, note);
            }
        }
    }

    /// Returns a node that has working links with this node and with `target`.
    pub(super) fn intermediary(&self, target: u32) -> Option<u32> {
        let of_target = self.vitals_of(target);
        let (node, _) = self.all_vitals().find(|(node, vitals)| {
            let hears_both =
                vitals.hears.contains(&target) && vitals.hears.contains(&self.setup.node);
            let target_hears_it = of_target.is_none_or(|it| it.hears.contains(node));
            hears_both && target_hears_it && self.is_heard(*node)
        })?;
        Some(node)
    }
}
