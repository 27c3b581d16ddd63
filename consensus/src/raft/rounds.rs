//! Rounds: the mechanism for linearizable reads, for leases, for stepping down without a quorum,
//! and for the age of stale reads.
//!
//! See "Heartbeat rounds" in `manual.md`.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_core::Instant;

use crate::{Index, Term};

/// The rounds of one leader in one term.
///
/// # Invariants
///
/// - `started` is sorted, and has the newest rounds after `confirmed`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Rounds {
    /// The newest round. 0 before the first.
    newest: u64,
    /// The newest round that a quorum has answered.
    confirmed: u64,
    /// The time and the commit index at the start of the newest confirmed round. Before the first,
    /// the time at which the term began, and 0.
    bound: CommitBound,
    /// The rounds that are not confirmed yet.
    started: VecDeque<(u64, CommitBound)>,
}

/// No entry after `commit_index` was committed at the time `at`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct CommitBound {
    pub(super) at: Instant,
    pub(super) commit_index: Index,
}

impl Rounds {
    /// Begins the term of a leader that was elected `now`. A quorum followed it at that time.
    pub(super) const fn new(now: Instant) -> Self {
        let bound = CommitBound { at: now, commit_index: Index::ZERO };
        Self { newest: 0, confirmed: 0, bound, started: VecDeque::new() }
    }

    /// Starts the next round, and returns its number.
    pub(super) fn start(&mut self, bound: CommitBound) -> u64 {
        self.newest += 1;
        if self.started.len() == STARTED_MAX {
            self.started.pop_front();
        }
        self.started.push_back((self.newest, bound));
        self.newest
    }

    /// Records that a quorum has answered `round`. Returns `false` if that was known.
    pub(super) fn confirm(&mut self, round: u64) -> bool {
        let is_news = self.confirmed < round;
        while let Some(&(started, bound)) = self.started.front()
            && started <= round
        {
            (self.confirmed, self.bound) = (started, bound);
            self.started.pop_front();
        }
        is_news
    }

    pub(super) const fn newest(&self) -> u64 {
        self.newest
    }

    pub(super) const fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Returns the time and the commit index at the start of the newest confirmed round.
    pub(super) const fn bound(&self) -> CommitBound {
        self.bound
    }
}

/// The data for the greatest possible age of the application's state.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Freshness {
    /// The term of the rounds.
    term: Term,
    /// The first round that this node cannot have answered before its start, once that is known.
    first_round: Option<u64>,
    /// The rounds of the leader, and when this node first answered each.
    replies: VecDeque<(u64, Instant)>,
    /// Bounds that are valid once their round is confirmed.
    unconfirmed: VecDeque<(u64, CommitBound)>,
    /// The valid bounds, sorted by both time and index.
    bounds: VecDeque<CommitBound>,
}

impl Freshness {
    /// Makes the state of a node that starts in `term`.
    pub(super) fn new(term: Term) -> Self {
        Self { term, ..Self::default() }
    }

    /// Handles a beat that is answered `now`.
    pub(super) fn handle_heartbeat(
        &mut self,
        now: Instant,
        round: u64,
        commit_index: Index,
        (echo, confirmed): (u64, u64),
    ) {
        if let Some(&(_, at)) = self.replies.iter().find(|(replied, _)| *replied == echo) {
            push(&mut self.unconfirmed, (round, CommitBound { at, commit_index }));
        }
        while let Some(&(round, bound)) = self.unconfirmed.front()
            && round <= confirmed
        {
            self.unconfirmed.pop_front();
            self.add_bound(bound);
        }
        self.answer(now, round);
    }

    /// Records that a beat or an append of `round` is answered `now`. The leader may receive the
    /// reply to either one first.
    pub(super) fn answer(&mut self, now: Instant, round: u64) {
        let first_round = *self.first_round.get_or_insert_with(|| round.saturating_add(1));
        let is_new = self.replies.back().is_none_or(|(newest, _)| *newest < round);
        if is_new && round >= first_round {
            push(&mut self.replies, (round, now));
        }
    }

    pub(super) fn add_bound(&mut self, bound: CommitBound) {
        let newest = self.bounds.back();
        if newest.is_some_and(|it| bound.at <= it.at || bound.commit_index < it.commit_index) {
            return;
        }
        if newest.is_some_and(|it| it.commit_index == bound.commit_index) {
            self.bounds.pop_back();
        }
        // Keep the oldest bounds: a lagging application reaches them first.
        if self.bounds.len() == KEPT_MAX {
            self.bounds.pop_back();
        }
        self.bounds.push_back(bound);
    }

    /// Drops the rounds of an earlier term, because each leader has its own. Those of the same term
    /// stay: a second reply to one of them would otherwise date the leader's echo of the first.
    pub(super) fn enter_term(&mut self, term: Term) {
        if self.term != term {
            self.term = term;
            self.first_round = Some(0);
            self.replies.clear();
            self.unconfirmed.clear();
        }
    }

    /// Returns the age of a state that has all entries up to `delivered`: the time since which
    /// other entries may have been committed, on this node's clock. Returns `None` if that is
    /// unknown.
    pub(super) fn age(&mut self, now: Instant, delivered: Index) -> Option<Duration> {
        while self.bounds.get(1).is_some_and(|next| next.commit_index <= delivered) {
            self.bounds.pop_front();
        }
        let bound = self.bounds.front().filter(|bound| bound.commit_index <= delivered)?;
        Some(now.saturating_duration_since(bound.at))
    }
}

/// Adds `item`, and drops the oldest one if the limit is reached.
fn push<T>(kept: &mut VecDeque<T>, item: T) {
    if kept.len() == KEPT_MAX {
        kept.pop_front();
    }
    kept.push_back(item);
}

/// The number of unconfirmed rounds that are kept. Older ones are not needed, because newer rounds
/// confirm more.
const STARTED_MAX: usize = 64;

/// The number of replies, beats and bounds that are kept.
const KEPT_MAX: usize = 8;
