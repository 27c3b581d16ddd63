//! Remembers confirmed commits, so that a log can recover commit markers that it has lost.

use std::collections::BTreeMap;

use super::Serial;

/// Ranges of consecutive commits, by their first serial. Most transactions commit, so the size
/// grows with the number of aborts.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub(super) struct Confirmed(BTreeMap<Serial, Range>);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
struct Range {
    last: Serial,
    /// The time of its latest confirmation.
    confirmed_ms: u64,
}

impl Confirmed {
    /// Adds a commit, and forgets the ranges that are too old or too many.
    pub(super) fn insert(&mut self, now_ms: u64, serial: Serial) {
        let mut first = serial;
        let mut last = serial;
        if let Some((start, before)) = self.0.range(..=serial).next_back()
            && before.last.0 + 1 >= serial.0
        {
            first = *start;
            last = last.max(before.last);
        }
        if let Some(after) = self.0.remove(&Serial(last.0 + 1)) {
            last = after.last;
        }
        self.0.insert(first, Range { last, confirmed_ms: now_ms });

        while let Some((_, lowest)) = self.0.first_key_value()
            && (self.0.len() > RANGES_MAX || now_ms.saturating_sub(lowest.confirmed_ms) > KEPT_MS)
        {
            self.0.pop_first();
        }
    }

    pub(super) fn contains(&self, serial: Serial) -> bool {
        self.0.range(..=serial).next_back().is_some_and(|(_, range)| serial <= range.last)
    }

    #[cfg(feature = "serde")]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A week, as long as Kafka keeps messages by default.
const KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// About 2 MiB in a snapshot.
const RANGES_MAX: usize = 65_536;
