//! Joins the tables of two ranges of `quorate-shards`, whose senders are all remote.

use bytes::BytesMut;
use quorate_core::Wire as _;

use super::{Applied, Group, Requests, Sender};

impl Requests {
    /// Afterwards, this table applies no write that either table would have refused.
    pub(crate) fn absorb(&mut self, other: Self) {
        // The absorbed requests count as the newer ones.
        let offset = self.next_sequence;
        self.next_sequence = offset.saturating_add(other.next_sequence);
        self.floor = self.floor.max(other.floor);

        for (id, absorbed) in other.senders {
            let sender = self.senders.entry(id).or_insert_with(|| Sender::new(0));
            sender.oldest = sender.oldest.max(absorbed.oldest);
            sender.last = offset.saturating_add(absorbed.last);
            sender.last_index = sender.last_index.max(absorbed.last_index);

            let mut applied = Vec::from(std::mem::take(&mut sender.applied));
            for request in absorbed.applied {
                applied
                    .push(Applied { sequence: offset.saturating_add(request.sequence), ..request });
            }
            applied.retain(|request| request.number >= sender.oldest);
            applied.sort_by_key(|request| request.number);
            // Both halves of a split have the requests from before it.
            applied.dedup_by_key(|request| request.number);
            sender.applied = applied.into();
        }
        self.recount();
    }

    /// Drops the answers, and then the requests, until the encoding has at most `max_bytes`.
    pub(crate) fn shrink_to(&mut self, max_bytes: usize) {
        if self.encoded_bytes() > max_bytes {
            for request in self.senders.values_mut().flat_map(|sender| &mut sender.applied) {
                request.answer = None;
            }
        }

        if self.encoded_bytes() > max_bytes {
            for sender in self.senders.values_mut() {
                self.floor = self.floor.max(sender.last_index);
                sender.applied.clear();
            }
            // The format has a floor only if it has a sender.
            self.senders = self.senders.pop_last().into_iter().collect();
        }
        self.recount();
    }

    fn encoded_bytes(&self) -> usize {
        let mut encoded = BytesMut::new();
        self.encode(&mut encoded);
        encoded.len()
    }

    fn recount(&mut self) {
        self.counts = [0; 3];
        self.remote_requests = 0;
        self.answer_bytes = 0;
        for ((group, _), sender) in &self.senders {
            self.counts[*group as usize] += 1;
            self.answer_bytes += sender.applied.iter().map(Applied::bytes).sum::<usize>();
            if *group == Group::Remote {
                self.remote_requests += sender.applied.len();
            }
        }
    }
}
