//! The hints for one peer, and the work of the present session with it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_core::{Bytes, NodeId, RequestId, WriteId};

use super::exchange::{Supply, Walk};
use super::local::Local;
use super::pruning::Replaced;
use crate::leaderless::body::Body;
use crate::leaderless::item::{self, Item};
use crate::leaderless::link::Link;
use crate::leaderless::range::Range;
use crate::leaderless::table::{Slot, digest};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    pub(super) link: Link,
    pub(super) session: Session,
    /// The positions of keys that the peer may lack.
    pub(super) hints: BTreeSet<u64>,
    /// Hints are sent in a circle, so that busy keys do not starve the others.
    next_hint: u64,
    /// Whether an exchange with the peer has ended in this run.
    pub(super) is_copied: bool,
}

/// The queues hold ids and keys. An item is looked up only when the link has room, so a slow link
/// carries neither replaced items nor expired requests.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Session {
    pub(super) stage: Stage,
    pub(super) is_epoch_due: bool,
    pub(super) requests: BTreeSet<RequestId>,
    pub(super) gets: VecDeque<Get>,
    pub(super) supplies: VecDeque<Supply>,
    pub(super) walk: Option<Walk>,
    /// The ranges that a quarantine has asked for.
    pub(super) wanted: BTreeSet<Range>,
    /// The last items with too many writers that the peer has sent. A `Forget` may name them.
    pub(super) prunable: VecDeque<Replaced>,
    /// The `Get`s and `Put`s that the peer has not answered, by their numbers.
    questions: BTreeMap<u64, Question>,
    /// The numbers of those that are writes, and of the hints among the writes.
    open_writes: usize,
    open_hints: usize,
    last_question: u64,
    /// Bodies that wait for a write, in the order of writes and then of their making.
    held: BTreeMap<(WriteId, u64), Body>,
    held_bytes: usize,
    last_held: u64,
    /// The bytes that requests may send on a busy link before the next repair.
    request_credit: usize,
    /// The digests of the last large items that were sent.
    recent: VecDeque<u64>,
}

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Stage {
    #[default]
    New,
    /// The peer's `Known` has shown that this replica is not outdated.
    Verified,
    /// The peer is refilling: items may pass, but it counts for no quorum.
    Refilling,
    /// The peer counts for quorums.
    Complete,
}

/// A `Get` of the peer.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Get {
    pub(super) number: u64,
    pub(super) key: Bytes,
    pub(super) digest: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Question {
    Read {
        request: RequestId,
        key: Bytes,
        digest: u64,
    },
    /// Without a request, a hint.
    Write {
        request: Option<RequestId>,
        position: u64,
    },
}

/// Some peers, by their indexes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct PeerSet(u64);

impl Peer {
    pub(super) fn new(id: NodeId, link: Link) -> Self {
        Self {
            id,
            link,
            session: Session::default(),
            hints: BTreeSet::new(),
            next_hint: 0,
            is_copied: false,
        }
    }

    pub(super) fn send(&mut self, body: Body) {
        self.link.sender.push(body);
    }

    /// Sends `body` once `write` is durable. Reads of other keys need not wait for the disk.
    pub(super) fn send_after(&mut self, local: &Local, write: WriteId, body: Body) {
        if local.outputs.is_durable(write) {
            return self.send(body);
        }
        self.session.last_held += 1;
        self.session.held_bytes += body.size();
        self.session.held.insert((write, self.session.last_held), body);
    }

    pub(super) fn release(&mut self, durable: WriteId) {
        while let Some(entry) = self.session.held.first_entry().filter(|it| it.key().0 <= durable) {
            let body = entry.remove();
            self.session.held_bytes -= body.size();
            self.send(body);
        }
    }

    /// Turns the unconfirmed writes into hints, and drops all other work.
    pub(super) fn end_session(&mut self, local: &mut Local) {
        for question in std::mem::take(&mut self.session).questions.into_values() {
            if let Question::Write { position, .. } = question {
                self.hint(local, position);
            }
        }
    }

    pub(super) fn hint(&mut self, local: &mut Local, position: u64) {
        if self.hints.len() < local.config.max_hints {
            self.hints.insert(position);
        } else if !self.hints.contains(&position) {
            local.stats.hints_dropped += 1;
        }
    }

    /// Sends the next wanted item, or the next hint. Returns `false` if neither can be sent.
    pub(super) fn repair(&mut self, local: &mut Local) -> bool {
        if self.session.stage < Stage::Refilling || local.is_quarantined() {
            return false;
        }
        // Hints wait, because a wanted range would carry their items a second time.
        let has_supplied = self.supply(local);
        if has_supplied { true } else { self.send_hint(local) }
    }

    /// Gives repairs their share of a link that requests keep full.
    pub(super) fn share_link(&mut self, local: &mut Local, request_bytes: usize) {
        let mut credit = self.session.request_credit;
        while credit < request_bytes && !self.has_room_for_repairs() {
            let before = self.backlog_bytes();
            if !self.repair(local) {
                break;
            }
            credit += REQUEST_SHARES * (self.backlog_bytes() - before);
        }
        self.session.request_credit = credit.saturating_sub(request_bytes);
    }

    fn send_hint(&mut self, local: &mut Local) -> bool {
        if self.session.open_hints >= QUESTIONS_MAX / 2 {
            return false;
        }
        let mut circle = self.hints.range(self.next_hint..).chain(&self.hints);
        let Some(position) = circle.next().copied() else { return false };
        self.hints.remove(&position);
        self.next_hint = position.wrapping_add(1);
        for slot in local.table.at(position) {
            self.put(local, None, slot);
            self.session.open_hints += 1;
            local.stats.hints_sent += 1;
        }
        true
    }

    pub(super) fn put(&mut self, local: &Local, request: Option<RequestId>, slot: &Slot) {
        let item = &slot.item;
        self.session.open_writes += 1;
        let number = self.ask(Question::Write { request, position: item.position });
        let body = match self.unless_recent(item) {
            Some(item) => Body::Put { number, item },
            // The answer shows that the peer has made the former copy durable.
            None => Body::Get { number, key: item.shared_key(), digest: item.digest },
        };
        self.send_after(local, slot.write, body);
    }

    pub(super) fn ask(&mut self, question: Question) -> u64 {
        self.session.last_question += 1;
        self.session.questions.insert(self.session.last_question, question);
        self.session.last_question
    }

    pub(super) fn take_question(&mut self, number: u64) -> Option<Question> {
        let question = self.session.questions.remove(&number)?;
        if let Question::Write { request, .. } = question {
            self.session.open_writes -= 1;
            if request.is_none() {
                self.session.open_hints -= 1;
            }
        }
        Some(question)
    }

    /// Returns `false` if no `Get` can be answered.
    pub(super) fn answer_get(&mut self, local: &Local) -> bool {
        if local.is_quarantined() {
            return false;
        }
        let Some(get) = self.session.gets.pop_front() else { return false };
        let slot = local.table.get(item::position(&get.key), &get.key);
        let differing = slot.filter(|slot| slot.item.digest != get.digest);
        let item = differing.and_then(|slot| self.unless_recent(&slot.item));
        let write = slot.map(|slot| slot.write).unwrap_or_default();
        self.send_after(local, write, Body::Got { number: get.number, digest: digest(slot), item });
        true
    }

    /// Returns `item` for sending, unless it is large and this session has just carried it. Many
    /// requests for one key would otherwise fill the link with copies.
    pub(super) fn unless_recent(&mut self, item: &Item) -> Option<Item> {
        // The peer may have dropped a tombstone since.
        if item.bytes().len() >= LARGE_BYTES && !item.is_tombstone {
            if self.session.recent.contains(&item.digest) {
                return None;
            }
            self.session.recent.truncate(RECENT_MAX - 1);
            self.session.recent.push_front(item.digest);
        }
        Some(item.clone())
    }

    pub(super) const fn has_room_for_requests(&self, local: &Local) -> bool {
        // Bodies that wait for a full disk must not block the reads of other keys.
        let held_bytes = if local.is_disk_full { 0 } else { self.session.held_bytes };
        self.link.sender.room_for_requests() > held_bytes
    }

    pub(super) const fn has_room_for_repairs(&self) -> bool {
        self.backlog_bytes() < self.link.sender.window_bytes()
    }

    pub(super) const fn backlog_bytes(&self) -> usize {
        self.link.sender.backlog_bytes() + self.session.held_bytes
    }

    pub(super) fn is_absent(&self) -> bool {
        self.session.stage != Stage::Complete || self.link.is_stalled()
    }

    pub(super) fn may_ask(&self) -> bool {
        self.session.questions.len() < QUESTIONS_MAX
    }

    /// Returns whether more answers wait than a correct peer asks for.
    pub(super) fn is_flooding(&self) -> bool {
        let Session { gets, supplies, held, .. } = &self.session;
        gets.len() + supplies.len() + held.len() + self.link.sender.queued() > 16 * QUESTIONS_MAX
    }

    pub(super) fn unconfirmed_writes(&self) -> usize {
        self.hints.len() + self.session.open_writes
    }
}

impl PeerSet {
    pub(super) const fn insert(&mut self, index: usize) {
        self.0 |= 1 << index;
    }

    pub(super) const fn contains(self, index: usize) -> bool {
        self.0 >> index & 1 == 1
    }

    pub(super) const fn len(self) -> usize {
        self.0.count_ones() as usize
    }
}

/// The most questions for one peer in a round trip. Hints may take half of them.
const QUESTIONS_MAX: usize = 4096;

/// The bytes of requests for each byte of repairs, while both wait for a link.
const REQUEST_SHARES: usize = 3;

/// The size from which a second copy of an item is worth avoiding.
const LARGE_BYTES: usize = 1 << 10;

/// Few enough for a linear search.
const RECENT_MAX: usize = 64;
