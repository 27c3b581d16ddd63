//! Connects the store to its links. Incoming *bodies* (the requests and responses in `body.rs`) are
//! dispatched to their handlers, and outgoing work is sent as each link has room.

use super::Store;
use super::peer::{Get, Stage};
use crate::leaderless::body::Body;
use crate::leaderless::link::Invalid;
use crate::leaderless::{Condition, Message};

impl Store {
    pub(super) fn receive(&mut self, peer_index: usize, message: Message) {
        let peer = &mut self.peers[peer_index];
        let former = peer.link.session();
        match peer.link.handle(self.local.now, message) {
            Ok(Some(reply)) => self.local.outputs.send(peer.id, reply),
            Ok(None) => {}
            Err(Invalid) => self.local.stats.ignored_messages += 1,
        }

        if peer.link.session() != former {
            self.change_session(peer_index);
        }
        self.read(peer_index);
    }

    /// Handles the segments that have arrived, pausing while too much data is unsynced.
    pub(super) fn read(&mut self, peer_index: usize) {
        if self.read_bodies(peer_index).is_err() {
            // Later bodies may depend on the invalid one, so start a new session.
            self.local.stats.ignored_messages += 1;
            self.peers[peer_index].link.close(self.local.now);
            self.change_session(peer_index);
        }
    }

    /// Sends as much as the link has room for. Answers and requests alternate, and background
    /// repairs use what is left.
    pub(super) fn transmit(&mut self, peer_index: usize) {
        while self.peers[peer_index].has_room_for_requests(&self.local) {
            self.send_epoch(peer_index);
            let before = self.peers[peer_index].backlog_bytes();
            let has_answered = self.peers[peer_index].answer_get(&self.local);
            let has_scanned = self.peers[peer_index].answer_scan(&self.local);
            let has_asked = self.ask_for_request(peer_index);
            if !has_answered && !has_scanned && !has_asked {
                break;
            }
            let peer = &mut self.peers[peer_index];
            peer.share_link(&mut self.local, peer.backlog_bytes() - before);
        }

        let peer = &mut self.peers[peer_index];
        while peer.has_room_for_repairs() {
            if !peer.repair(&mut self.local) {
                break;
            }
        }

        while let Some(message) = peer.link.poll_message(self.local.now) {
            self.local.outputs.send(peer.id, message);
        }
        self.local.stats.resent_segments += std::mem::take(&mut peer.link.sender.resent);
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.local.identity.condition == Condition::Outdated
    }

    pub(super) fn close_sessions(&mut self) {
        for peer_index in 0..self.peers.len() {
            self.peers[peer_index].link.close(self.local.now);
            self.change_session(peer_index);
        }
    }

    /// Abandons the work of the previous session, and starts the handshake if a new one has begun.
    fn change_session(&mut self, peer_index: usize) {
        let epoch = self.epoch_of(self.peers[peer_index].id);
        let peer = &mut self.peers[peer_index];
        peer.end_session(&mut self.local);
        if peer.link.session().is_some() {
            peer.send(Body::Known { epoch });
        }
        self.scans.end_session(peer_index);
        self.interrupt_sweep();
        self.interrupt_quarantine(peer_index);
    }

    fn read_bodies(&mut self, peer_index: usize) -> Result<(), Invalid> {
        while self.local.log.unsynced_bytes() < self.local.config.max_pending_bytes as u64
            && !self.is_outdated()
        {
            let Some(bodies) = self.peers[peer_index].link.read(self.local.now)? else { break };
            if self.peers[peer_index].is_flooding() {
                return Err(Invalid);
            }
            for body in bodies {
                self.handle_body(peer_index, body)?;
                if self.peers[peer_index].link.session().is_none() {
                    // The handler closed the session, so the remaining bodies are obsolete.
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn handle_body(&mut self, peer_index: usize, body: Body) -> Result<(), Invalid> {
        // Both ends have the same layout, so a correct peer sends only keys that belong here.
        if body.items().iter().any(|item| !self.local.is_replica(item.key())) {
            return Err(Invalid);
        }

        let peer = &mut self.peers[peer_index];
        match body {
            // The handshake. Nothing else is valid before `Known`.
            Body::Known { epoch } => self.handle_known(peer_index, epoch)?,
            _ if peer.session.stage == Stage::New => return Err(Invalid),
            Body::Epoch { epoch, is_complete } => self.handle_epoch(peer_index, epoch, is_complete),
            Body::Copied => peer.session.has_copied = true,

            // Reads, writes and hints.
            Body::Get { number, key, digest } => {
                peer.session.gets.push_back(Get { number, key, digest });
            }
            Body::Got { number, digest, item } => {
                self.handle_got(peer_index, number, digest, item)?;
            }
            Body::Put { number, item } => {
                self.clear_suspects(peer_index, &item);
                let merged = self.merge(item);
                let peer = &mut self.peers[peer_index];
                peer.send_after(&self.local, merged.write, Body::Stored { number });
            }
            Body::Stored { number } => self.handle_stored(peer_index, number)?,

            // Scans.
            Body::Scan(question) => peer.session.scans.push_back(*question),
            Body::Scanned(answer) => self.handle_scanned(peer_index, *answer)?,

            // Anti-entropy, which the recovery from a rollback also uses.
            Body::Compare { range, sum } => peer.handle_compare(&self.local, range, sum),
            Body::Sums { range, sums } => self.handle_sums(peer_index, range, &sums)?,
            Body::Want { range, digests } => peer.handle_want(range, digests),
            Body::Item(item) => self.handle_item(peer_index, item),
            Body::Done { range, .. } if self.local.is_quarantined() => {
                self.handle_supplied(peer_index, range)?;
            }
            Body::Done { range, lacking } => self.handle_done(peer_index, range, &lacking)?,

            // The removal of tombstones.
            Body::Check { number, tombstones } => {
                self.handle_check(peer_index, number, tombstones)?;
            }
            Body::Checked { number, lacking } => self.handle_checked(peer_index, number, &lacking),
            Body::Flush { number } => peer.send(Body::Flushed { number }),
            Body::Flushed { number } => self.handle_flushed(peer_index, number),
            Body::Forget { tombstones } => self.handle_forget(peer_index, tombstones)?,
        }
        Ok(())
    }
}
