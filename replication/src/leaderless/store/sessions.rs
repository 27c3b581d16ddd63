//! Passes the bodies of each session to their handlers, and fills its link.

use super::Store;
use super::peer::{Get, Stage};
use crate::leaderless::body::Body;
use crate::leaderless::link::Invalid;
use crate::leaderless::{Condition, Message};

impl Store {
    pub(super) fn receive(&mut self, index: usize, message: Message) {
        let peer = &mut self.peers[index];
        let former = peer.link.session();
        match peer.link.handle(self.local.now, message) {
            Ok(Some(reply)) => self.local.outputs.send(peer.id, reply),
            Ok(None) => {}
            Err(Invalid) => self.local.stats.ignored_messages += 1,
        }

        if peer.link.session() != former {
            self.change_session(index);
        }
        self.read(index);
    }

    /// Handles the segments that have arrived, as far as the disk keeps up.
    pub(super) fn read(&mut self, index: usize) {
        if self.read_bodies(index).is_err() {
            // Later bodies may depend on the invalid one.
            self.local.stats.ignored_messages += 1;
            self.peers[index].link.close(self.local.now);
            self.change_session(index);
        }
    }

    /// Makes the messages that are due. Each kind of work takes its turn.
    pub(super) fn transmit(&mut self, index: usize) {
        while self.peers[index].has_room_for_requests(&self.local) {
            self.send_epoch(index);
            let before = self.peers[index].backlog_bytes();
            let has_answered = self.peers[index].answer_get(&self.local);
            let has_asked = self.ask_for_request(index);
            if !has_answered && !has_asked {
                break;
            }
            let peer = &mut self.peers[index];
            peer.share_link(&mut self.local, peer.backlog_bytes() - before);
        }
        let peer = &mut self.peers[index];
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
        for index in 0..self.peers.len() {
            self.peers[index].link.close(self.local.now);
            self.change_session(index);
        }
    }

    fn change_session(&mut self, index: usize) {
        let epoch = self.epoch_of(self.peers[index].id);
        let peer = &mut self.peers[index];
        peer.end_session(&mut self.local);
        if peer.link.session().is_some() {
            peer.send(Body::Known { epoch });
        }
        self.interrupt_sweep(index);
        self.interrupt_quarantine(index);
    }

    fn read_bodies(&mut self, index: usize) -> Result<(), Invalid> {
        while self.local.log.unsynced_bytes() < self.local.config.max_pending_bytes as u64
            && !self.is_outdated()
        {
            let Some(bodies) = self.peers[index].link.read(self.local.now)? else { break };
            if self.peers[index].is_flooding() {
                return Err(Invalid);
            }
            for body in bodies {
                self.handle_body(index, body)?;
                if self.peers[index].link.session().is_none() {
                    // The body has ended its session.
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn handle_body(&mut self, index: usize, body: Body) -> Result<(), Invalid> {
        let peer = &mut self.peers[index];
        match body {
            Body::Known { epoch } => self.handle_known(index, epoch)?,
            _ if peer.session.stage == Stage::New => return Err(Invalid),
            Body::Epoch { epoch, is_complete } => self.handle_epoch(index, epoch, is_complete),

            Body::Get { number, key, digest } => {
                peer.session.gets.push_back(Get { number, key, digest });
            }
            Body::Got { number, digest, item } => self.handle_got(index, number, digest, item)?,
            Body::Put { number, item } => {
                self.clear_suspects(index, &item);
                let merged = self.merge(item);
                self.peers[index].send_after(&self.local, merged.write, Body::Stored { number });
            }
            Body::Stored { number } => self.handle_stored(index, number)?,

            Body::Compare { range, sum } => peer.handle_compare(&self.local, range, sum),
            Body::Sums { range, sums } => self.handle_sums(index, range, &sums)?,
            Body::Want { range, digests } => peer.handle_want(range, digests),
            Body::Item(item) => self.handle_item(index, item),
            Body::Done { range, .. } if self.local.is_quarantined() => {
                self.handle_supplied(index, range)?;
            }
            Body::Done { range, lacking } => self.handle_done(index, range, &lacking)?,

            Body::Check { number, tombstones } => self.handle_check(index, number, tombstones)?,
            Body::Checked { number, lacking } => self.handle_checked(index, number, &lacking),
            Body::Flush { number } => peer.send(Body::Flushed { number }),
            Body::Flushed { number } => self.handle_flushed(index, number),
            Body::Forget { tombstones } => self.handle_forget(index, tombstones)?,
        }
        Ok(())
    }
}
