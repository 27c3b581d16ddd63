//! Reads entries from the cache, or else from the storage.
//!
//! The core cannot block, so a cache miss emits a fetch and returns nothing. The caller reads again
//! after the answer has arrived. Each reader has at most one fetch in flight.

use std::ops::Range;

use quorate_core::{FetchId, OutputOf, Outputs};

use super::Replica;
use crate::primary::log::Log;
use crate::primary::{Answer, Entries, Index, Query};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Reader {
    Idle,
    Fetching {
        fetch: FetchId,
        first: Index,
    },
    Fetched {
        first: Index,
        entries: Entries,
    },
    /// The storage could not return the entries. An immediate retry could loop forever, so the
    /// reader waits for `allow_retry`.
    Failed,
}

impl Reader {
    /// Returns the first entries of the non-empty `range`, or `None` if they are not available yet.
    pub(super) fn read(
        &mut self,
        log: &Log,
        outputs: &mut Outputs<OutputOf<Replica>>,
        range: Range<Index>,
        max_bytes: usize,
    ) -> Option<Entries> {
        let first = range.start;
        if first >= log.first_cached() {
            *self = Self::Idle;
            return Some(log.stamped(log.cached(range, max_bytes)));
        }

        match self {
            Self::Fetching { .. } | Self::Failed => None,
            Self::Fetched { first: fetched, entries }
                if (*fetched..=entries.last_index()).contains(&first) =>
            {
                Some(log.stamped(entries.covering(range).up_to(max_bytes)))
            }
            Self::Idle | Self::Fetched { .. } => {
                let range = first..range.end.min(log.first_cached());
                let fetch = outputs.fetch(Query::Entries { range, max_bytes });
                *self = Self::Fetching { fetch, first };
                None
            }
        }
    }

    /// Stores the answer to a fetch, unless the fetch belongs to another reader.
    pub(super) fn handle_fetched(&mut self, log: &Log, answered: FetchId, answer: &Answer) {
        let Self::Fetching { fetch, first } = *self else { return };
        if fetch != answered {
            return;
        }
        *self = match answer {
            // The entries were compacted during the fetch.
            _ if first < log.outline.first() => Self::Idle,
            Answer::Entries(entries) if !entries.is_empty() => {
                let mut previous = first.previous();
                for entry in entries {
                    let found = entry.position();
                    let is_right = entries.may_follow(previous, entry) && log.outline.holds(found);
                    let index = previous.next();
                    assert!(is_right, "fetch {fetch} has returned {found} as entry {index}");
                    previous = entry.index;
                }
                Self::Fetched { first, entries: entries.clone() }
            }
            _ => Self::Failed,
        };
    }

    pub(super) fn allow_retry(&mut self) {
        if matches!(self, Self::Failed) {
            *self = Self::Idle;
        }
    }
}
