//! Finds the entries of last-writer-wins values whose times are in the future.
//!
//! Each later write of such a key inherits the time, and only counts it up. Of two concurrent
//! writes, that with more writes before it then wins, and not the later one.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::MEMBERS;
use super::stored::{Content, Key};
use super::view::Whole;
use crate::Timestamp;
use crate::dots::Dot;
use crate::store::Entry;

/// An index, so that a check need not read all entries.
///
/// # Invariants
///
/// - `names` has exactly the entries whose times are after `limit_millis`.
pub(super) struct FutureTimes {
    /// The name of the value, by the milliseconds and the dot of its entry.
    names: BTreeMap<(u64, Dot), Arc<str>>,
    limit_millis: u64,
}

impl FutureTimes {
    /// Makes an index that the first check fills.
    pub(super) const fn new() -> Self {
        Self { names: BTreeMap::new(), limit_millis: u64::MAX }
    }

    pub(super) fn observe(
        &mut self,
        added: &[Entry<Key, Content>],
        removed: &[Entry<Key, Content>],
    ) {
        for entry in removed {
            if let Content::Stamped(stamped) = &entry.payload {
                self.names.remove(&(stamped.time.millis(), entry.dot));
            }
        }
        for entry in added {
            self.add(&entry.key, entry.dot, &entry.payload);
        }
    }

    /// Returns a warning about the entry that is furthest ahead of the wall time `now`.
    pub(super) fn check(&mut self, whole: &Whole, now: Timestamp) -> Option<String> {
        self.set_limit(whole, now.millis() + SKEW_MILLIS_MAX);
        let ((millis, _), name) = self.names.last_key_value()?;

        // The lead is rough, because each change of a warning is logged.
        let (_, lead) = LEADS.iter().find(|(least, _)| millis - now.millis() > *least)?;
        let problem = format!(
            "has a time that is more than {lead} ahead of the clock of this node, so the earlier \
             of two concurrent writes may win: correct the clocks of all nodes"
        );

        Some(if **name == *MEMBERS {
            format!("the list of members {problem}, and until that time change it at only one node")
        } else {
            format!(
                "the value {name:?} {problem}, and then wait for that time, or delete the value \
                 with `Replicated::remove` and write it again"
            )
        })
    }

    fn set_limit(&mut self, whole: &Whole, limit_millis: u64) {
        let former_millis = std::mem::replace(&mut self.limit_millis, limit_millis);

        // This is the first check, or the clock was set back.
        if limit_millis < former_millis {
            for (key, entries) in whole.entries() {
                for entry in entries {
                    self.add(key, entry.dot, &entry.payload);
                }
            }
        }

        while self.names.first_key_value().is_some_and(|((millis, _), _)| *millis <= limit_millis) {
            self.names.pop_first();
        }
    }

    fn add(&mut self, key: &Key, dot: Dot, content: &Content) {
        if let Content::Stamped(stamped) = content
            && stamped.time.millis() > self.limit_millis
        {
            self.names.insert((stamped.time.millis(), dot), Arc::clone(&key.name));
        }
    }
}

/// Synchronized clocks differ by far less.
const SKEW_MILLIS_MAX: u64 = 5000;

/// Leads in milliseconds and in words, the greatest first.
const LEADS: [(u64, &str); 4] =
    [(86_400_000, "a day"), (3_600_000, "an hour"), (60_000, "a minute"), (SKEW_MILLIS_MAX, "5 s")];
