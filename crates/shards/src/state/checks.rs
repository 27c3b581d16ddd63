//! Hashes the data that a replica had at one entry, in small steps between other work.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use quorate::{Data, Index, Machine};
use quorate_codec::node::hash_bytes;
use quorate_core::SplitMix64;

use super::garbage::next_step;
use super::{Report, State, keys};

pub(super) struct Check {
    number: u32,
    index: Index,
    snapshot: Data,
    rest: Range<Bytes>,
    hash: u64,
}

impl<S: Machine> State<S> {
    pub(super) fn begin_check(&mut self, number: u32, skip_count: u64) {
        let Some(meta) = self.metas.get_mut(&number) else { return };
        let index = meta.applied.index;
        if skip_count > meta.skip_count {
            // This replica was away while a majority agreed on a skip.
            return self.handle_divergence(number, index);
        }
        if skip_count > meta.checked_skip_count {
            meta.checked_skip_count = skip_count;
            self.save_extension(number);
        }

        let meta = &self.metas[&number];
        self.checks.retain(|check| check.number != number);
        // The target of a merge may already write to the data of its source.
        if self.checks.len() >= CHECKS_MAX || meta.is_frozen() {
            return self.reports.push(Report::Checked { number, index, hash: None });
        }
        let rest = keys::span(meta.space, &meta.descriptor.keys);
        self.checks.push_back(Check {
            number,
            index,
            snapshot: self.store.snapshot(),
            rest,
            hash: 0,
        });

        // A restart forgets the changes since the last measurement.
        self.sizes.schedule(number);
    }

    pub(super) fn continue_check(&mut self) {
        let Some(mut check) = self.checks.pop_front() else { return };
        let Check { number, index, .. } = check;
        let pairs = next_step(check.snapshot.range(&check.rest.start, &check.rest.end));

        for (key, value) in &pairs {
            let Some(of_value) = self.fingerprint_of(value) else {
                return self.reports.push(Report::Checked { number, index, hash: None });
            };
            // 0 stands for the default state, which another binary may have deleted.
            if of_value != 0 {
                for part in [hash_bytes(&key[keys::SPACE_BYTES..]), of_value] {
                    check.hash = SplitMix64::new(check.hash ^ part).next_u64();
                }
            }
        }

        match pairs.last() {
            Some((last, _)) => {
                check.rest.start = keys::successor(last);
                self.checks.push_front(check);
            }
            None => self.reports.push(Report::Checked { number, index, hash: Some(check.hash) }),
        }
    }

    /// Returns `None` for a state without a stable encoding.
    fn fingerprint_of(&mut self, value: &Bytes) -> Option<u64> {
        if let Ok(Some(hash)) = catch_unwind(|| S::fingerprint_of_value(value)) {
            return Some(hash);
        }

        let mut state = Data::default();
        state.put([], value);
        if let Ok(Ok(())) = catch_unwind(AssertUnwindSafe(|| S::read_key(&state, |_| ()))) {
            return None;
        }
        self.reports.push(Report::UnreadableState);
        Some(UNREADABLE)
    }
}

/// All states that do not decode count as equal. A replica that alone has one is rebuilt.
const UNREADABLE: u64 = 1;
/// Each check keeps a view of the store, which then cannot reuse its pages.
const CHECKS_MAX: usize = 16;
