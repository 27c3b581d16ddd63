//! Remembers sets of taken operations, each with the state that they led to.
//!
//! ```text
//! slots   | key, state, at | ..                   at: the place of the set in the arena, plus 1
//! arena   | first word and count | words of known | words of unknown | ..
//! ```
//!
//! A set has one bit for each operation. Of the operations with a known outcome, full words at the
//! start and empty words at the end are not stored, so the size of a set depends only on the number
//! of concurrent operations. Sets with equal hashes are compared in full. If every set fits one
//! word, this word is the key, and the arena is not used.

use std::cmp::Ordering;

/// The memory in bytes that is left.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    left: usize,
}

impl Budget {
    pub(super) const fn new(bytes: usize) -> Self {
        Self { left: bytes }
    }

    /// Takes `bytes` from the budget. Returns `false`, and takes nothing, if fewer are left.
    pub(super) fn take(&mut self, bytes: usize) -> bool {
        match self.left.checked_sub(bytes) {
            Some(left) => self.left = left,
            None => return false,
        }
        true
    }

    /// Returns `bytes` to the budget.
    pub(super) const fn give(&mut self, bytes: usize) {
        self.left += bytes;
    }
}

/// A set of taken operations, as words of bits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Taken<'a> {
    /// All operations with a known outcome in the words before this one are in the set.
    pub(super) first_word: u32,
    pub(super) known: &'a [u64],
    /// The words of the operations with an unknown outcome. All sets of a memo have equally many.
    pub(super) unknown: &'a [u64],
}

/// Whether a set and its state were entered before.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Entry {
    New,
    /// The same pair was entered before, or one with fewer operations of unknown outcome.
    Seen,
    /// There is too little memory to store the set.
    Full,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    key: u64,
    state: u32,
    at: u32,
}

/// # Invariants
///
/// - The number of slots is a power of 2, and one of them is free.
#[derive(Clone, Debug)]
pub(super) struct Memo {
    /// Whether every set fits one word. The word is then the key, and the arena stays empty.
    is_single: bool,
    slots: Vec<Slot>,
    count: usize,
    arena: Vec<u64>,
    bytes: usize,
}

impl Memo {
    /// Makes a memo for these numbers of operations with a known and with an unknown outcome.
    pub(super) const fn new(known: u32, unknown: u32) -> Self {
        let is_single = known <= 64 && unknown == 0;
        Self { is_single, slots: Vec::new(), count: 0, arena: Vec::new(), bytes: 0 }
    }

    /// Stores that `taken` led to `state`. `hash` is the hash of the operations with a known
    /// outcome in `taken`.
    pub(super) fn enter(
        &mut self,
        hash: u64,
        state: u32,
        taken: Taken<'_>,
        budget: &mut Budget,
    ) -> Entry {
        let is_full = self.slots.len() * 3 <= self.count * 4;
        if is_full {
            let has_grown = self.grow(budget);
            if !has_grown {
                return Entry::Full;
            }
        }
        let key =
            if self.is_single { taken.known.first().map_or(u64::MAX, |word| *word) } else { hash };
        let mask = self.slots.len() - 1;
        let mut at = self.place(key, state) & mask;
        loop {
            let slot = self.slots[at];
            if slot.at == 0 {
                break;
            }
            if slot.key == key && slot.state == state && self.covers(slot.at - 1, taken) {
                return Entry::Seen;
            }
            at = (at + 1) & mask;
        }
        let place = if self.is_single { Some(1) } else { self.store(taken, budget) };
        let Some(place) = place else { return Entry::Full };
        self.slots[at] = Slot { key, state, at: place };
        self.count += 1;
        Entry::New
    }

    /// Returns the slot of a pair in a table of unlimited size.
    fn place(&self, key: u64, state: u32) -> usize {
        let key = if self.is_single { spread(key) } else { key };
        low_bits(key ^ spread(u64::from(state) + 1))
    }

    /// Returns whether the set at `at` has the same operations with a known outcome as `taken`, and
    /// no operation with an unknown outcome that `taken` lacks.
    fn covers(&self, at: u32, taken: Taken<'_>) -> bool {
        if self.is_single {
            return true;
        }
        let at = at as usize;
        let known = taken.known.len();
        if self.arena[at] != header(taken) {
            return false;
        }
        let (stored, rest) = self.arena[at + 1..].split_at(known);
        stored.cmp(taken.known) == Ordering::Equal
            && rest.iter().zip(taken.unknown).all(|(stored, taken)| stored & !taken == 0)
    }

    /// Stores a set, and returns its place plus 1. Returns `None` if there is too little memory.
    fn store(&mut self, taken: Taken<'_>, budget: &mut Budget) -> Option<u32> {
        let place = u32::try_from(self.arena.len() + 1).ok()?;
        let end = self.arena.len() + 1 + taken.known.len() + taken.unknown.len();
        if self.arena.capacity() < end {
            // Until the new arena is filled, the old one needs its memory too.
            let before = self.arena.capacity() * size_of::<u64>();
            let capacity = (self.arena.capacity() * 2).max(end).max(ARENA_WORDS);
            let after = capacity * size_of::<u64>();
            if !budget.take(after) {
                return None;
            }
            self.arena.reserve_exact(capacity - self.arena.len());
            budget.give(before);
            self.bytes = self.bytes - before + after;
        }
        self.arena.push(header(taken));
        self.arena.extend_from_slice(taken.known);
        self.arena.extend_from_slice(taken.unknown);
        Some(place)
    }

    /// Doubles the number of slots. Returns `false` if there is too little memory.
    fn grow(&mut self, budget: &mut Budget) -> bool {
        let before = size_of_val(&*self.slots);
        let length = (self.slots.len() * 2).max(SLOTS);
        let after = length * size_of::<Slot>();
        if !budget.take(after) {
            return false;
        }
        let old = std::mem::replace(&mut self.slots, vec![Slot::default(); length]);
        for slot in old.into_iter().filter(|it| it.at != 0) {
            let mut at = self.place(slot.key, slot.state) & (length - 1);
            while self.slots[at].at != 0 {
                at = (at + 1) & (length - 1);
            }
            self.slots[at] = slot;
        }
        budget.give(before);
        self.bytes = self.bytes - before + after;
        true
    }

    /// Returns the memory that the memo has taken from the budget.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Returns the word before a set in the arena.
fn header(taken: Taken<'_>) -> u64 {
    (u64::from(taken.first_word) << 32) | taken.known.len() as u64
}

/// Returns the bits that choose a slot.
#[expect(clippy::cast_possible_truncation, reason = "all bits of a hash are equally good")]
pub(super) const fn low_bits(hash: u64) -> usize {
    hash as usize
}

/// Returns a number in which every bit depends on all bits of `number`. The hash of a set is the
/// exclusive or of these numbers for all its operations.
///
/// Source: Zobrist, "A new hashing method" (1970); the finalizer of `SplitMix64`.
pub(super) const fn spread(number: u64) -> u64 {
    let it = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let it = (it ^ (it >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let it = (it ^ (it >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    it ^ (it >> 31)
}

/// The initial number of slots, which is enough for most short histories.
const SLOTS: usize = 16;

/// The initial size of the arena, in words.
const ARENA_WORDS: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    fn set<'a>(first_word: u32, known: &'a [u64], unknown: &'a [u64]) -> Taken<'a> {
        Taken { first_word, known, unknown }
    }

    #[test]
    fn different_sets_with_equal_hashes_are_new() {
        let mut memo = Memo::new(100, 3);
        let mut budget = Budget::new(1 << 20);
        let mut enter = |state, taken| memo.enter(7, state, taken, &mut budget);
        assert_eq!(enter(1, set(0, &[1], &[])), Entry::New);
        assert_eq!(enter(1, set(0, &[1], &[])), Entry::Seen);
        assert_eq!(enter(2, set(0, &[1], &[])), Entry::New);
        assert_eq!(enter(1, set(0, &[2], &[])), Entry::New);
        assert_eq!(enter(1, set(1, &[1], &[])), Entry::New);
        assert_eq!(enter(1, set(0, &[1, 1], &[])), Entry::New);
        assert_eq!(enter(1, set(0, &[1, 1], &[])), Entry::Seen);
    }

    #[test]
    fn a_set_of_one_word_is_its_own_key() {
        let mut memo = Memo::new(64, 0);
        let mut budget = Budget::new(1 << 20);
        let mut enter =
            |state, known: &[u64]| memo.enter(7, state, set(0, known, &[]), &mut budget);
        for word in 1..1_000 {
            assert_eq!([enter(1, &[word]), enter(2, &[word])], [Entry::New; 2]);
        }
        assert_eq!(enter(1, &[7]), Entry::Seen);
        assert_eq!([enter(1, &[]), enter(1, &[])], [Entry::New, Entry::Seen]);
        assert!(memo.arena.is_empty());
    }

    #[test]
    fn a_set_covers_sets_with_more_operations_of_unknown_outcome() {
        let mut memo = Memo::new(100, 3);
        let mut budget = Budget::new(1 << 20);
        let mut enter = |unknown: &[u64]| memo.enter(7, 1, set(0, &[1], unknown), &mut budget);
        assert_eq!(enter(&[0b010]), Entry::New);
        assert_eq!(enter(&[0b011]), Entry::Seen);
        assert_eq!(enter(&[0b001]), Entry::New);
        assert_eq!(enter(&[0b000]), Entry::New);
        assert_eq!(enter(&[0b100]), Entry::Seen);
    }

    #[test]
    fn a_memo_stays_within_its_budget() {
        let bytes = 1 << 16;
        let mut memo = Memo::new(100, 3);
        let mut budget = Budget::new(bytes);
        let mut count = 0_u64;
        while memo.enter(spread(count), 1, set(0, &[count], &[]), &mut budget) == Entry::New {
            count += 1;
        }
        assert!(500 < count && memo.bytes() <= bytes, "{count} sets in {} bytes", memo.bytes());
        assert_eq!(memo.bytes() + budget.left, bytes);
    }
}
