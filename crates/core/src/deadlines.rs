//! The timers of a core.

use std::collections::{BTreeMap, BTreeSet};

use crate::Instant;

/// At most one deadline for each key, in the order of time.
///
/// A core with a timer for each request or peer keeps them here, and returns
/// [`earliest`](Self::earliest) from [`Protocol::poll_timeout`](crate::Protocol::poll_timeout).
/// Equal deadlines are in the order of their keys. A change takes logarithmic time.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_core::{Deadlines, Instant, NodeId};
///
/// let now = Instant::default();
/// let second = Duration::from_secs(1);
/// let mut deadlines = Deadlines::new();
/// deadlines.set(NodeId(1), now + second);
/// deadlines.set(NodeId(2), now + second);
///
/// // A heartbeat of node 1 postpones its deadline.
/// deadlines.set(NodeId(1), now + 2 * second);
///
/// assert_eq!(deadlines.pop_due(now + second), Some(NodeId(2)));
/// assert_eq!(deadlines.pop_due(now + second), None);
/// assert_eq!(deadlines.earliest(), Some(now + 2 * second));
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Deadlines<K> {
    by_time: BTreeSet<(Instant, K)>,
    by_key: BTreeMap<K, Instant>,
}

impl<K> Deadlines<K> {
    /// Returns an empty set of deadlines.
    #[must_use]
    pub const fn new() -> Self {
        Self { by_time: BTreeSet::new(), by_key: BTreeMap::new() }
    }
}

impl<K: Clone + Ord> Deadlines<K> {
    /// Sets the deadline of `key`, and replaces the one that it had.
    pub fn set(&mut self, key: K, at: Instant) {
        if let Some(old) = self.by_key.insert(key.clone(), at) {
            self.by_time.remove(&(old, key.clone()));
        }
        self.by_time.insert((at, key));
        debug_assert_eq!(self.by_time.len(), self.by_key.len(), "each key has one deadline");
    }

    /// Removes the deadline of `key`, and returns it.
    pub fn remove(&mut self, key: &K) -> Option<Instant> {
        let (key, at) = self.by_key.remove_entry(key)?;
        self.by_time.remove(&(at, key));
        Some(at)
    }

    /// Removes the earliest deadline if it is at or before `now`, and returns its key.
    pub fn pop_due(&mut self, now: Instant) -> Option<K> {
        if self.earliest()? > now {
            return None;
        }
        let (_, key) = self.by_time.pop_first()?;
        self.by_key.remove(&key);
        Some(key)
    }

    /// Returns the deadline of `key`.
    #[must_use]
    pub fn get(&self, key: &K) -> Option<Instant> {
        self.by_key.get(key).copied()
    }

    /// Returns the keys whose deadline is at or before `now`, earliest first. The deadlines stay.
    pub fn due(&self, now: Instant) -> impl Iterator<Item = &K> {
        self.by_time.iter().take_while(move |(at, _)| *at <= now).map(|(_, key)| key)
    }

    /// Returns the earliest deadline.
    #[must_use]
    pub fn earliest(&self) -> Option<Instant> {
        self.by_time.first().map(|(at, _)| *at)
    }
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn keys_are_due_in_the_order_of_time_and_then_of_keys() {
        let mut deadlines = Deadlines::new();
        for (key, seconds) in [('c', 1), ('b', 2), ('a', 2), ('d', 3)] {
            deadlines.set(key, at(seconds));
        }
        assert_eq!(deadlines.due(at(2)).collect::<String>(), "cab");
        assert_eq!(std::iter::from_fn(|| deadlines.pop_due(at(2))).collect::<String>(), "cab");
        assert_eq!(deadlines.get(&'c'), None);
        assert_eq!(deadlines.earliest(), Some(at(3)));
    }

    #[test]
    fn a_replaced_or_removed_deadline_leaves_nothing_behind() {
        let mut deadlines = Deadlines::new();
        deadlines.set('a', at(1));
        deadlines.set('a', at(5));
        assert_eq!(deadlines.pop_due(at(4)), None);
        assert_eq!(deadlines.remove(&'a'), Some(at(5)));
        assert_eq!(deadlines.remove(&'a'), None);
        assert_eq!(deadlines, Deadlines::new());
    }
}
