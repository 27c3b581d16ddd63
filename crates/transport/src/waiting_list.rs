//! Requests that wait for their responses, each until its deadline.
//!
//! ```text
//! id           u32 generation | u32 slot        a slot gets another generation for each value
//! in_order     deadlines that were inserted in ascending order, as with a fixed timeout
//! others       all other deadlines, in a heap
//! ```
//!
//! The deadline of a completed value stays in its queue. It is skipped when it comes first, or
//! removed when such deadlines outnumber the others.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use quorate_core::Instant;

/// Values that wait for a response, each under an id and until a deadline.
///
/// Send the id with the request. A late or repeated response finds nothing, even if another value
/// has the same slot by then: an id returns only after 2^32 further uses of its slot. The list
/// keeps its memory, and reads no clock.
///
/// Operations take O(1) time on average if deadlines ascend, and otherwise O(log n).
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), "Request Waiting List".
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_transport::{Instant, WaitingList};
///
/// let now = Instant::default();
/// let mut list = WaitingList::new(1000);
/// let tea = list.insert(now, Duration::from_secs(1), "tea")?;
/// let milk = list.insert(now, Duration::from_secs(5), "milk")?;
///
/// let later = list.poll_timeout().ok_or("no value waits")?;
/// assert!(list.expire(later).eq([(tea, "tea")]));
/// assert_eq!(list.complete(tea), None); // the response is late
/// assert_eq!(list.complete(milk), Some("milk"));
/// # Ok::<(), &str>(())
/// ```
#[doc(alias = "request waiting list")]
#[derive(Clone, Debug)]
pub struct WaitingList<T> {
    /// Each value with its id.
    slots: Vec<Option<(u64, T)>>,
    /// The ids for the next values of the empty slots.
    free: Vec<u64>,
    max: usize,
    /// The first deadline of each queue belongs to a waiting value.
    in_order: VecDeque<Deadline>,
    others: BinaryHeap<Reverse<Deadline>>,
    inserted: u64,
}

/// The order of the fields is the order of expiry.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Deadline {
    at: Instant,
    number: u64,
    id: u64,
}

impl<T> WaitingList<T> {
    /// Makes a list in which at most `max` values wait.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
            max: max.min(u32::MAX as usize),
            in_order: VecDeque::new(),
            others: BinaryHeap::new(),
            inserted: 0,
        }
    }

    /// Adds `value`, which expires `within` after `now`. Returns its id, which is never 0.
    ///
    /// # Errors
    ///
    /// Returns the value if the list is full.
    pub fn insert(&mut self, now: Instant, within: Duration, value: T) -> Result<u64, T> {
        if self.max <= self.len() {
            return Err(value);
        }
        let id = self.free.pop().unwrap_or_else(|| {
            let id = GENERATION | self.slots.len() as u64;
            self.slots.push(None);
            id
        });
        self.slots[slot_of(id)] = Some((id, value));
        self.inserted += 1;
        let deadline = Deadline { at: now + within, number: self.inserted, id };
        if self.in_order.back().is_none_or(|last| last.at <= deadline.at) {
            self.in_order.push_back(deadline);
        } else {
            self.others.push(Reverse(deadline));
        }
        Ok(id)
    }

    /// Removes and returns the value of `id`. Returns `None` if the value has expired or was
    /// completed before, or if the id is unknown.
    pub fn complete(&mut self, id: u64) -> Option<T> {
        let (_, value) = self.slots.get_mut(slot_of(id))?.take_if(|(held, _)| *held == id)?;
        // Generation 0 is left out, so that no id is 0.
        self.free.push(id.checked_add(GENERATION).unwrap_or(id % GENERATION + GENERATION));
        self.drop_completed_deadlines();
        Some(value)
    }

    /// Removes the values whose deadline is `now` or earlier, and returns them with their ids, in
    /// the order of their deadlines. Values that the iterator has not reached stay in the list.
    pub fn expire(&mut self, now: Instant) -> impl Iterator<Item = (u64, T)> {
        std::iter::from_fn(move || {
            let Deadline { id, .. } = self.first().filter(|first| first.at <= now)?;
            self.complete(id).map(|value| (id, value))
        })
    }

    /// Returns the earliest deadline, or `None` if the list is empty.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.first().map(|first| first.at)
    }

    pub(crate) fn get_mut(&mut self, id: u64) -> Option<&mut T> {
        let (held, value) = self.slots.get_mut(slot_of(id))?.as_mut()?;
        (*held == id).then_some(value)
    }

    pub(crate) const fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    fn first(&self) -> Option<Deadline> {
        let other = self.others.peek().map(|it| it.0);
        self.in_order.front().copied().into_iter().chain(other).min()
    }

    fn drop_completed_deadlines(&mut self) {
        let waiting = self.len();
        let Self { slots, in_order, others, .. } = self;
        let waits = |it: &Deadline| matches!(slots[slot_of(it.id)], Some((id, _)) if id == it.id);
        if 2 * waiting + COMPLETED_MIN < in_order.len() + others.len() {
            in_order.retain(waits);
            others.retain(|it| waits(&it.0));
        }
        while in_order.front().is_some_and(|it| !waits(it)) {
            in_order.pop_front();
        }
        while others.peek().is_some_and(|it| !waits(&it.0)) {
            others.pop();
        }
    }
}

const fn slot_of(id: u64) -> usize {
    (id & 0xffff_ffff) as usize
}

/// The difference between two successive ids of a slot.
const GENERATION: u64 = 1 << 32;

/// Fewer deadlines of completed values are not worth a pass over the queues.
const COMPLETED_MIN: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completed_values_leave_no_deadlines_behind_a_waiting_one() {
        let mut list = WaitingList::new(2);
        let now = Instant::default();
        assert!(list.insert(now, Duration::ZERO, ()).is_ok());
        for seconds in (1..10_000).map(|it| 1 + it % 7) {
            let id = list.insert(now, Duration::from_secs(seconds), ()).expect("there is room");
            assert_eq!(list.complete(id), Some(()));
        }
        assert!(list.in_order.len() + list.others.len() <= 2 + COMPLETED_MIN);
    }
}
