//! The outgoing work for one peer, and the flow control that schedules it.
//!
//! Two kinds of traffic share a link. *Requests* serve callers and have priority. *Repairs* run in
//! the background: the items that anti-entropy asked for, and *hints*, which are keys whose writes
//! the peer may have missed. Hints outlive a session, and all other work is dropped with it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_core::{Bytes, NodeId, RequestId, WriteId};

use super::exchange::{Supply, Walk};
use super::local::Local;
use super::pruning::Replaced;
use super::sweep::Check;
use crate::leaderless::body::{Body, ScanQuestion};
use crate::leaderless::item::{self, Item};
use crate::leaderless::link::Link;
use crate::leaderless::range::Range;
use crate::leaderless::table::{Slot, digest};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    /// The position in the store's list of peers.
    pub(super) index: usize,
    pub(super) link: Link,
    pub(super) session: Session,
    /// The positions (hashes) of keys that the peer may lack.
    pub(super) hints: BTreeSet<u64>,
    /// Hints are sent round-robin from this position, so that busy keys do not starve the others.
    next_hint: u64,
    /// Whether a full anti-entropy exchange with the peer has finished. A rebuild waits for that.
    pub(super) is_copied: bool,
    /// Whether both nodes were complete in such an exchange. A move waits for that, because a
    /// rebuilding peer may later regain a write from a node that is about to drop it.
    pub(super) is_copied_for_move: bool,
}

/// The state of the current session. Its queues hold ids and keys, and an item is looked up only
/// when the link has room. A slow link therefore carries no superseded items or expired requests.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Session {
    pub(super) stage: Stage,
    pub(super) is_epoch_due: bool,
    /// Whether the peer has sent `Copied`.
    pub(super) has_copied: bool,
    /// The peer's `Check` that has yet to be answered.
    pub(super) check: Option<Check>,
    /// The local requests that have yet to be sent to the peer.
    pub(super) requests: BTreeSet<RequestId>,
    /// The peer's reads that have yet to be answered.
    pub(super) gets: VecDeque<Get>,
    pub(super) scans: VecDeque<ScanQuestion>,
    /// The ranges that the peer has requested for anti-entropy.
    pub(super) supplies: VecDeque<Supply>,
    /// The anti-entropy exchange that this replica initiated.
    pub(super) walk: Option<Walk>,
    /// The ranges that this replica has requested while recovering from a rollback.
    pub(super) wanted: BTreeSet<Range>,
    /// The last items with too many writers that the peer has sent. A `Forget` may name them.
    pub(super) prunable: VecDeque<Replaced>,
    /// The `Get`s and `Put`s that the peer has not answered, by their numbers.
    questions: BTreeMap<u64, Question>,
    /// How many of the `questions` are writes.
    open_writes: usize,
    /// How many of those writes are hints.
    open_hints: usize,
    last_question: u64,
    /// Bodies that wait for a write to become durable, keyed by that write and a sequence number.
    held: BTreeMap<(WriteId, u64), Body>,
    held_bytes: usize,
    last_held: u64,
    /// The bytes that requests may send on a busy link before the next repair.
    request_credit: usize,
    /// The digests of the last large items that were sent.
    recent: VecDeque<u64>,
}

/// The progress of the handshake. The variants are ordered, and compared with `<`.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Stage {
    #[default]
    New,
    /// The peer's `Known` has arrived, and revealed no rollback of this replica.
    Verified,
    /// The peer is rebuilding. It exchanges items, but does not count toward quorums.
    Rebuilding,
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

/// A `Get`, `Scan` or `Put` that awaits the peer's answer.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Question {
    Read {
        request: RequestId,
        key: Bytes,
        digest: u64,
    },
    Scan {
        request: RequestId,
    },
    /// `request` is `None` for a hint.
    Write {
        request: Option<RequestId>,
        position: u64,
    },
}

impl Peer {
    pub(super) fn new(id: NodeId, index: usize, link: Link) -> Self {
        Self {
            id,
            index,
            link,
            session: Session::default(),
            hints: BTreeSet::new(),
            next_hint: 0,
            is_copied: false,
            is_copied_for_move: false,
        }
    }

    pub(super) fn send(&mut self, body: Body) {
        self.link.sender.push(body);
    }

    /// Sends `body` once `write` is durable. Other bodies may overtake it in the meantime.
    pub(super) fn send_after(&mut self, local: &Local, write: WriteId, body: Body) {
        if local.outputs.is_durable(write) {
            return self.send(body);
        }

        self.session.last_held += 1;
        self.session.held_bytes += body.size();
        self.session.held.insert((write, self.session.last_held), body);
    }

    /// Sends the held bodies whose writes have become durable.
    pub(super) fn release(&mut self, durable: WriteId) {
        while let Some(entry) = self.session.held.first_entry() {
            let (write, _) = *entry.key();
            if write > durable {
                break;
            }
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
        // Items are sent only after the handshake, and never from a rolled-back disk.
        if self.session.stage < Stage::Rebuilding || local.is_quarantined() {
            return false;
        }

        // Requested ranges go first, because they may include the hinted items.
        self.supply(local) || self.send_hint(local)
    }

    /// Keeps requests from starving repairs on a saturated link. Requests spend credit, and when it
    /// runs out, repairs are sent to earn more.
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
            // The key may have moved since the hint was made.
            if !slot.peers.contains(self.index) {
                continue;
            }
            self.put(local, None, slot);
            self.session.open_hints += 1;
            local.stats.hints_sent += 1;
        }
        true
    }

    /// Replicates an item to the peer, for a request or as a hint.
    pub(super) fn put(&mut self, local: &Local, request: Option<RequestId>, slot: &Slot) {
        let item = &slot.item;
        self.session.open_writes += 1;
        let number = self.ask(Question::Write { request, position: item.position });
        let body = match self.unless_recent(item) {
            Some(item) => Body::Put { number, item },
            // The peer has just been sent this item. A `Get` is enough to confirm that it is
            // durable.
            None => Body::Get { number, key: item.shared_key(), digest: item.digest },
        };
        self.send_after(local, slot.write, body);
    }

    /// Registers a question, and returns the number that its answer will carry.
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

    /// Answers the peer's oldest `Get`. Returns `false` if none can be answered.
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
        // Tombstones are always sent, because the peer may have dropped the earlier copy.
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

    /// Returns whether more work is queued than a correct peer could have caused.
    pub(super) fn is_flooding(&self) -> bool {
        let Session { gets, scans, supplies, held, .. } = &self.session;
        let unanswered = gets.len() + scans.len() + supplies.len();
        unanswered + held.len() + self.link.sender.queued() > 16 * QUESTIONS_MAX
    }

    pub(super) fn unconfirmed_writes(&self) -> usize {
        self.hints.len() + self.session.open_writes
    }
}

/// The maximum number of unanswered questions per peer. Hints may use half of them.
const QUESTIONS_MAX: usize = 4096;

/// On a saturated link, requests may send this many bytes for each byte of repairs.
const REQUEST_SHARES: usize = 3;

/// The size from which a second copy of an item is worth avoiding.
const LARGE_BYTES: usize = 1 << 10;

/// The number of recent digests to remember, which is small enough for a linear search.
const RECENT_MAX: usize = 64;
