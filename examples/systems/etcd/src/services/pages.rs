//! Each page of a list tells how many keys remain. Counting them for every page would take
//! quadratic time, so a page leaves the count for the next one.

use std::collections::VecDeque;

use parking_lot::Mutex;
use quorate::coordination::{Keys, Revision};

use crate::proto::{self, RangeRequest, RangeResponse, signed};

/// The counts of the newest ranges. A revision never changes, so none becomes wrong.
#[derive(Default)]
pub(crate) struct PageCounts(Mutex<VecDeque<Counted>>);

struct Counted {
    keys: Keys,
    at: Revision,
    count: i64,
}

impl PageCounts {
    pub(super) fn get(&self, keys: &Keys, at: Revision) -> Option<i64> {
        let counts = self.0.lock();
        counts.iter().rfind(|it| it.at == at && it.keys == *keys).map(|it| it.count)
    }

    /// Remembers the number of keys after `page`.
    pub(super) fn note(&self, request: &RangeRequest, page: &RangeResponse, at: Revision) {
        let Some(last) = page.kvs.last() else { return };
        if !page.more || last.key.len() + request.range_end.len() > KEY_BYTES_MAX {
            return;
        }
        let keys = proto::keys(&[&last.key[..], &[0]].concat(), &request.range_end);
        let mut counts = self.0.lock();
        if counts.len() == RANGES_MAX {
            counts.pop_front();
        }
        counts.push_back(Counted { keys, at, count: page.count - signed(page.kvs.len()) });
    }
}

const RANGES_MAX: usize = 256;

const KEY_BYTES_MAX: usize = 4096;
