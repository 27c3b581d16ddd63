//! The spare cells and the waiting callers of one key in one instance. This is a core without I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use quorate_core::Instant;

use super::{CheckError, Config, Grant, Request, StoreError};
use crate::Quota;
use crate::rate::Remaining;

/// # Invariants
///
/// - `spare` is below the batch, and 0 while callers wait.
/// - A caller that arrives after a request was sent gets only a spare cell of it.
/// - A ticket is in `waiting` or in `verdicts` until its caller leaves.
#[derive(Default)]
pub(super) struct Stock {
    spare: u32,
    expires_at: Instant,
    /// The calls that were admitted since a batch has last expired.
    streak: u32,
    /// Before this time, the store is not asked.
    empty_until: Instant,
    /// The time that refusals name. It is a round trip after `empty_until`, because the store has
    /// read its clock at an unknown point of that trip.
    retry_at: Instant,
    /// The cells that the bucket had left after the last request, and when it is full again.
    left: u32,
    full_at: Instant,
    next_ticket: u64,
    waiting: BTreeSet<u64>,
    verdicts: BTreeMap<u64, Verdict>,
}

pub(super) type Verdict = Result<Remaining, CheckError>;

/// The quota of a call, and its cost. The calls of a key share a stock only if these are equal.
#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) struct Terms {
    pub(super) quota: Quota,
    pub(super) cost: u32,
}

/// A request in flight. A stock has at most one.
pub(super) struct Order {
    pub(super) request: Request,
    sent_at: Instant,
    /// The request has a cell for each waiting ticket below this one.
    end_ticket: u64,
    spare: u32,
    batch: u32,
    cost: u32,
}

impl Stock {
    /// Decides a call, or returns `None` if that needs the store.
    pub(super) fn decide(&mut self, now: Instant) -> Option<Verdict> {
        if now >= self.expires_at {
            self.spare = 0;
            self.streak = 0;
        }

        if self.spare > 0 {
            self.spare -= 1;
            return Some(self.admit(now));
        }
        (now < self.empty_until).then(|| self.refuse(now))
    }

    /// Adds a waiting caller, and returns its ticket.
    pub(super) fn enqueue(&mut self) -> u64 {
        debug_assert_eq!(self.spare, 0, "no caller waits while a cell is spare");
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.waiting.insert(ticket);
        ticket
    }

    pub(super) fn leave(&mut self, ticket: u64) {
        self.waiting.remove(&ticket);
        self.verdicts.remove(&ticket);

        // An emptied tree keeps its root, which is larger than the rest of an idle key.
        if self.waiting.is_empty() && self.verdicts.is_empty() {
            self.waiting.clear();
            self.verdicts.clear();
        }
    }

    /// Gives the granted cells to the waiting callers, in the order of their arrival.
    pub(super) fn receive(&mut self, now: Instant, order: &Order, grant: Grant, config: &Config) {
        let mut pause = order.request.wait_for(1, grant);
        if !pause.is_zero() {
            // Otherwise an overloaded key would cost a request for each cell. Half of the burst
            // leaves time to return before the bucket overflows.
            let cells = (order.batch - 1).min(config.quota.burst() / 2);
            pause = pause.max(order.request.wait_for(cells, grant).min(config.batch_lifetime));
        }
        // Another thread may have read its clock before `sent_at`, and must not be refused for
        // that.
        self.empty_until = if pause.is_zero() { Instant::default() } else { order.sent_at + pause };
        self.retry_at = now + pause;

        let remaining = order.request.remaining(grant, order.cost);
        self.left = remaining.cells;
        self.full_at = now + remaining.full_in;

        let latecomers = self.waiting.split_off(&order.end_ticket);
        let mut cells = grant.cells;
        for ticket in mem::replace(&mut self.waiting, latecomers) {
            let verdict = if cells > 0 { self.admit(now) } else { self.refuse(now) };
            cells = cells.saturating_sub(1);
            self.verdicts.insert(ticket, verdict);
        }

        // The cells of callers that have left would raise the stock above the bound.
        self.spare = cells.min(order.spare);
        self.expires_at = now + config.batch_lifetime;

        while let Some(&ticket) = self.waiting.first() {
            let Some(verdict) = self.decide(now) else { break };
            self.waiting.remove(&ticket);
            self.verdicts.insert(ticket, verdict);
        }
    }

    /// Gives `error` to all waiting callers.
    pub(super) fn fail(&mut self, error: &StoreError) {
        for ticket in mem::take(&mut self.waiting) {
            self.verdicts.insert(ticket, Err(error.clone().into()));
        }
    }

    /// Returns the request for all waiting callers.
    pub(super) fn order(&self, now: Instant, key: &[u8], terms: Terms, config: &Config) -> Order {
        let is_usual = terms == Terms { quota: config.quota, cost: 1 };
        let batch = if is_usual { config.batch } else { 1 };

        // A batch doubles while it is used up, so that rare calls do not waste their quota.
        let spare = self.streak.min(batch - 1);
        let waiting = u32::try_from(self.waiting.len()).unwrap_or(u32::MAX);

        // The length keeps names and keys apart, whatever bytes they have.
        let prefix = format!("{}:{}:", config.name.len(), config.name);
        let key = [prefix.as_bytes(), key].concat();
        let mut request =
            Request::in_limit(&key, config.quota, terms.quota, waiting.saturating_add(spare));
        request.interval *= u64::from(terms.cost);
        Order {
            request,
            sent_at: now,
            end_ticket: self.next_ticket,
            spare,
            batch,
            cost: terms.cost,
        }
    }

    pub(super) fn verdict(&self, ticket: u64) -> Option<Verdict> {
        self.verdicts.get(&ticket).cloned()
    }

    const fn admit(&mut self, now: Instant) -> Verdict {
        self.streak = self.streak.saturating_add(1);
        let cells = self.left.saturating_add(self.spare);
        Ok(Remaining { cells, full_in: self.full_at.saturating_duration_since(now) })
    }

    const fn refuse(&self, now: Instant) -> Verdict {
        Err(CheckError::Limited { retry_after: self.retry_at.saturating_duration_since(now) })
    }
}
