//! Passes the effects of the commands to the clients, and runs reads at the right place among them.

use std::collections::BTreeSet;

use quorate_core::Instant;

use super::Server;
use super::connection::Phase;
use crate::acl;
use crate::path::Path;
use crate::state::{Command, ConnectionId, Effect, Effects, Holder};
use crate::tree::Tree;
use crate::wire::{Connected, EventType};

impl Server {
    /// Handles the next command in the log, from any server.
    pub(crate) fn handle_applied(&mut self, command: &Command, effects: &Effects) {
        let mut notified = BTreeSet::new();
        for effect in effects.iter() {
            match effect {
                Effect::Changed { event, path, acl } => {
                    self.fire(event, Path::stored(path), acl, &mut notified);
                }
                Effect::Response(id, frame) => self.respond(id, frame),
                Effect::Opened(id) => self.answer_claim(id, true),
                Effect::Occupied { connection, by } => self.amend_claim(connection, by),
                Effect::Expired(id) => self.answer_claim(id, false),
                Effect::Closed(id) => {
                    if let Some(connection) = self.connections.get_mut(&id) {
                        connection.phase = Phase::Ended;
                    }
                    self.watches.remove_all(id);
                }
                Effect::Dismissed(id) => self.close(id),
            }
        }
        self.zxid = Some(effects.zxid);
        self.tree.take_if(|tree| tree.zxid() < effects.zxid);

        match command {
            Command::Work { jobs, .. } => {
                for job in jobs {
                    self.finish_job(job.holder);
                }
            }
            Command::Renew { sent_at, holders } => {
                for holder in holders {
                    self.confirm(*holder, Instant::from_nanos(*sent_at));
                }
            }
            Command::Expire(_) | Command::DeleteEmptyContainers => {}
        }
        for id in notified {
            self.count_memory(id);
        }
        self.serve_readers();
    }

    /// Takes a clone of the tree. It may be ahead of the effects, but not behind them.
    pub(crate) fn handle_tree(&mut self, tree: Tree) {
        self.tree = Some(tree);
        self.serve_readers();
    }

    /// Returns whether reads wait for [`handle_tree`](Self::handle_tree). A clone serves all reads
    /// until the next change.
    pub(crate) fn wants_tree(&self) -> bool {
        self.tree.is_none() && !self.readers.is_empty()
    }

    fn serve_readers(&mut self) {
        if self.tree.as_ref().map(Tree::zxid) == self.zxid {
            for id in std::mem::take(&mut self.readers) {
                self.wake(id);
            }
        }
    }

    fn fire(
        &mut self,
        event: EventType,
        path: Path<'_>,
        acl: &[u8],
        notified: &mut BTreeSet<ConnectionId>,
    ) {
        for id in self.watches.fire(event, path) {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            notified.insert(id);
            if connection.identities.check(acl, acl::READ).is_ok() {
                connection.push_event(event, path.bytes());
                self.counts.sent += 1;
            }
            // One command can have many changes, and each of them many watchers.
            if connection.buffer_bytes() > 2 * connection.counted_bytes.max(UNCOUNTED_BYTES_MAX) {
                self.count_memory(id);
            }
        }
    }

    fn respond(&mut self, id: ConnectionId, frame: &[u8]) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.outbox.extend_from_slice(frame);
        connection.has_response = true;
        self.counts.sent += 1;
    }

    fn answer_claim(&mut self, id: ConnectionId, is_granted: bool) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let Phase::Connecting { answer, .. } = connection.phase else { return };
        let expired = Connected { is_short: answer.is_short, ..Connected::default() };
        if is_granted { answer } else { expired }.put(&mut connection.outbox);
        connection.phase = if is_granted { Phase::Open } else { Phase::Ended };
        connection.has_response = true;
        self.counts.sent += 1;
    }

    /// Lets the next claim replace `holder`, if the client still waits.
    fn amend_claim(&mut self, id: ConnectionId, holder: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        match &mut connection.phase {
            Phase::Connecting { claim, .. } if !connection.has_input_ended => {
                claim.replaces = Some(holder);
            }
            _ => self.close(id),
        }
    }

    fn finish_job(&mut self, holder: Holder) {
        let Some(connection) = self.connections.get_mut(&holder.connection) else { return };
        if let Phase::Connecting { .. } = connection.phase {
            self.writers.push_back(holder.connection);
            self.signals.command.notify_one();
        } else {
            connection.has_job = false;
            self.wake(holder.connection);
        }
    }

    /// The state has accepted the renewal, or it would have dismissed the connection before.
    fn confirm(&mut self, holder: Holder, sent_at: Instant) {
        let Some(connection) = self.connections.get_mut(&holder.connection) else { return };
        connection.lease.confirm(sent_at);
        if !connection.outbox.is_empty() {
            connection.signal.notify_one();
        }
    }

    /// Continues with the requests of a connection, and calls its socket.
    fn wake(&mut self, id: ConnectionId) {
        self.advance(id);
        if let Some(connection) = self.connections.get(&id) {
            connection.signal.notify_one();
        }
        self.count_memory(id);
    }
}

const UNCOUNTED_BYTES_MAX: usize = 4 << 10;
