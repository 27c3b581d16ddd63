//! The search for an order of the operations of one key. It can pause after any step.

use std::fmt;

use super::super::Model;
use super::links::{Interval, Links, READS, UNKNOWN, WRITES, index};
use super::memo::{Budget, Entry, Memo, Taken, spread};
use super::report::{Counterexample, DeadEnds, Scene};
use super::states::{IMPOSSIBLE, States};
use crate::history::{History, Outcome};

/// The state of a search.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Progress {
    /// An order was found.
    Found,
    /// There is no order.
    NoOrder,
    /// There is more to try.
    Paused,
    /// There is more to try, but no memory left.
    Full,
}

/// # Invariants
///
/// - `frames` has the taken operations in their order. The sets, `hash`, `state`, `last` and
///   `remaining` follow from it.
#[derive(Clone, Debug)]
pub(super) struct Search<S> {
    /// The position of each operation in the history: first those with a known outcome, then the
    /// others, both in the order of their calls.
    spans: Vec<u32>,
    links: Links,
    states: States<S>,
    memo: Memo,
    /// The taken operations with a known outcome, as bits.
    known: Vec<u64>,
    /// The taken operations with an unknown outcome, as bits.
    unknown: Vec<u64>,
    /// The hash of `known`.
    hash: u64,
    state: u32,
    /// The operation in `known` with the latest call.
    last: u32,
    /// The number of operations with a known outcome that are not taken.
    remaining: u32,
    frames: Vec<Frame>,
    /// The list whose operations are being tried.
    list: u32,
    /// The next operation to try.
    cursor: u32,
    dead_ends: DeadEnds,
    /// The memory taken from the budget, without that of `memo` and `states`.
    bytes: usize,
}

/// A taken operation, and the state of the search before it.
#[derive(Clone, Copy, Debug)]
struct Frame {
    op: u32,
    /// The list from which the operation was taken.
    list: u32,
    state: u32,
    last: u32,
}

impl<S: Clone + Eq + std::hash::Hash> Search<S> {
    /// Prepares the search for an order of `spans`. Returns `None` if there is too little memory.
    pub(super) fn new<M: Model<State = S>>(
        model: &M,
        history: &History<M::Operation, M::Return>,
        mut spans: Vec<u32>,
        budget: &mut Budget,
    ) -> Option<Self> {
        let bytes = spans.len() * BYTES_PER_OPERATION;
        if !budget.take(bytes) {
            return None;
        }
        let mut all = Vec::with_capacity(spans.len());
        for span_index in spans.drain(..) {
            let span = &history.spans()[span_index as usize];
            let is_read = model.is_read(&span.operation, span.outcome.returned());
            let returned = match &span.outcome {
                Outcome::Ok { at, .. } => Some(at.as_nanos()),
                Outcome::Fail { .. } => continue,
                Outcome::Info { .. } if is_read => continue,
                Outcome::Info { .. } => None,
            };
            let called = span.called.as_nanos();
            all.push(Interval { called, returned, is_read, span: span_index });
        }
        all.sort_by_key(|it| (it.returned.is_none(), it.called, it.span));
        spans.extend(all.iter().map(|it| it.span));
        let links = Links::new(&all);
        let known = links.known();
        let total = links.total();
        let words = |count: u32| vec![0; count.div_ceil(64) as usize];
        let mut states = States::new(all.len());
        let initial = model.initial();
        let state_bytes = model.state_bytes(&initial);
        let Some(state) = states.number(initial, state_bytes, budget) else {
            budget.give(bytes + states.bytes());
            return None;
        };
        Some(Self {
            spans,
            states,
            memo: Memo::new(known, total - known),
            known: words(known),
            unknown: words(total - known),
            hash: 0,
            state,
            last: 0,
            remaining: known,
            frames: Vec::with_capacity(all.len()),
            list: READS,
            cursor: links.first(READS),
            links,
            dead_ends: DeadEnds::default(),
            bytes,
        })
    }

    /// Takes up to `max_steps` steps. Returns the state of the search and the number of steps.
    pub(super) fn advance<M: Model<State = S>>(
        &mut self,
        model: &M,
        history: &History<M::Operation, M::Return>,
        max_steps: u64,
        budget: &mut Budget,
    ) -> (Progress, u64) {
        let mut steps = 0;
        if self.remaining == 0 {
            return (Progress::Found, steps);
        }
        loop {
            let op = self.cursor;
            if self.links.position(op) < self.links.bound() {
                if max_steps <= steps {
                    return (Progress::Paused, steps);
                }
                steps += 1;
                self.cursor = self.links.next(op);
                let Some(next) = self.step(model, history, op, budget) else {
                    return (Progress::Full, steps);
                };
                // An operation with an unknown outcome is only needed if it changes the state.
                let is_wanted = next != IMPOSSIBLE && (self.list != UNKNOWN || next != self.state);
                if !is_wanted {
                    continue;
                }
                match self.enter(op, next, budget) {
                    Entry::New if self.remaining == 0 => return (Progress::Found, steps),
                    Entry::New | Entry::Seen => {}
                    Entry::Full => return (Progress::Full, steps),
                }
            } else if self.list < UNKNOWN {
                self.list += 1;
                self.cursor = self.links.first(self.list);
            } else {
                self.dead_ends.note(self.links.bound(), self.state, &self.frames, |it| it.op);
                if !self.go_back() {
                    return (Progress::NoOrder, steps);
                }
            }
        }
    }

    /// Returns the state after `op`, or [`IMPOSSIBLE`] if the model excludes it here. Returns
    /// `None` if there is too little memory.
    fn step<M: Model<State = S>>(
        &mut self,
        model: &M,
        history: &History<M::Operation, M::Return>,
        op: u32,
        budget: &mut Budget,
    ) -> Option<u32> {
        if let Some(next) = self.states.known_step(self.state, op) {
            return Some(next);
        }
        let span = &history.spans()[self.spans[op as usize] as usize];
        let state = self.states.state(self.state);
        let next = match model.step(state, &span.operation, span.outcome.returned()) {
            None => IMPOSSIBLE,
            Some(_) if self.list == READS => self.state,
            Some(next) => {
                let bytes = model.state_bytes(&next);
                self.states.number(next, bytes, budget)?
            }
        };
        self.states.remember_step(self.state, op, next);
        Some(next)
    }

    /// Takes `op`, which leads to the state `next`, unless this pair was entered before.
    fn enter(&mut self, op: u32, next: u32, budget: &mut Budget) -> Entry {
        let known = self.links.known();
        let first = self.links.first(READS).min(self.links.first(WRITES));
        let mut hash = self.hash;
        let mut last = self.last;
        if op < known {
            self.known[(op / 64) as usize] |= 1 << (op % 64);
            hash ^= spread(op.into());
            last = last.max(op);
        } else {
            let op = op - known;
            self.unknown[(op / 64) as usize] |= 1 << (op % 64);
        }
        // A read changes no state, so no order is possible after it that was not possible before.
        let entry = if self.list == READS {
            Entry::New
        } else {
            let end = (last / 64 + 1) as usize;
            let mut start = (first.min(last) / 64) as usize;
            while start < end && self.known[start] == u64::MAX {
                start += 1;
            }
            let words = &self.known[start..end];
            let taken = Taken { first_word: index(start), known: words, unknown: &self.unknown };
            self.memo.enter(hash, next, taken, budget)
        };
        if entry != Entry::New {
            self.forget(op);
            return entry;
        }
        self.frames.push(Frame { op, list: self.list, state: self.state, last: self.last });
        self.links.take(op);
        self.remaining -= u32::from(op < known);
        self.hash = hash;
        self.state = next;
        self.last = last;
        self.list = READS;
        self.cursor = self.links.first(READS);
        entry
    }

    /// Removes `op` from the sets of taken operations.
    fn forget(&mut self, op: u32) {
        let known = self.links.known();
        if op < known {
            self.known[(op / 64) as usize] &= !(1 << (op % 64));
        } else {
            let op = op - known;
            self.unknown[(op / 64) as usize] &= !(1 << (op % 64));
        }
    }

    /// Takes operations back until there is another one to try in place of the last. Returns
    /// `false` if there is none.
    fn go_back(&mut self) -> bool {
        while let Some(Frame { op, list, state, last }) = self.frames.pop() {
            self.links.take_back(op);
            self.forget(op);
            if op < self.links.known() {
                self.hash ^= spread(op.into());
                self.remaining += 1;
            }
            self.last = last;
            self.state = state;
            if list != READS {
                self.list = list;
                self.cursor = self.links.next(op);
                return true;
            }
        }
        false
    }

    /// Returns its memory to the budget.
    pub(super) fn free(self, budget: &mut Budget) {
        budget.give(self.bytes + self.memo.bytes() + self.states.bytes());
    }

    /// Explains why there is no order, after [`Progress::NoOrder`].
    pub(super) fn report<M: Model<State = S>>(
        &self,
        model: &M,
        history: &History<M::Operation, M::Return>,
        label: fn(&M, &M::Operation) -> String,
    ) -> Counterexample
    where
        M::Operation: fmt::Display,
        M::Return: fmt::Display,
    {
        debug_assert!(self.frames.is_empty(), "a search ends after all operations were taken back");
        let scene = Scene {
            spans: history.spans(),
            ops: &self.spans,
            links: &self.links,
            describe: |state| model.describe(self.states.state(state)),
        };
        let key = self.spans.first().map(|it| &history.spans()[*it as usize].operation);
        scene.report(&self.dead_ends, key.map_or_else(String::new, |it| label(model, it)))
    }
}

/// The memory for each operation: two nodes of the lists, a frame, the position in the history, and
/// lists that are only needed while the search is prepared.
const BYTES_PER_OPERATION: usize = 120;
