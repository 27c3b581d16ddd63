//! Measures ranges, in small steps between other work.
//!
//! A write does not read the value that it replaces, so only a scan finds the size of a range. A
//! scan is due once a fixed share of the range has changed, which bounds its cost for each write.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use quorate::Machine;

use super::garbage::next_step;
use super::{Report, State, keys};

#[derive(Default)]
pub(super) struct Sizes {
    churn: BTreeMap<u32, Churn>,
    due: BTreeSet<u32>,
    /// The due replicas take turns, in the order of their numbers.
    last_measured: u32,
    running: Option<Measurement>,
}

/// The last measurement of a replica, and its changes since.
#[derive(Default)]
struct Churn {
    measured: Amount,
    changed: Amount,
    has_changed_in_round: bool,
}

#[derive(Clone, Copy, Default)]
struct Amount {
    pairs: u64,
    bytes: u64,
}

struct Measurement {
    number: u32,
    /// A split, a merge or a copy changes the span, and so voids the measurement.
    span: Range<Bytes>,
    next_key: Bytes,
    found: Amount,
    /// The estimate in the metadata when the measurement began.
    estimate: u64,
    /// Keys at about equal distances in bytes.
    samples: Vec<Bytes>,
    next_sample_at: u64,
}

impl Sizes {
    pub(super) fn note_write(&mut self, number: u32, bytes: u64, pairs: u64) {
        let churn = self.churn.entry(number).or_default();
        churn.changed.bytes += bytes;
        churn.changed.pairs += pairs;
        churn.has_changed_in_round = true;
    }

    pub(super) fn schedule(&mut self, number: u32) {
        self.due.insert(number);
    }

    pub(super) fn schedule_changed(&mut self) {
        for (number, churn) in &mut self.churn {
            // A range that has become idle is worth a more exact figure.
            let divisor = if churn.has_changed_in_round { 2 } else { 32 };
            churn.has_changed_in_round = false;

            let Churn { measured, changed, .. } = churn;
            if changed.pairs > measured.pairs / divisor || changed.bytes > measured.bytes / divisor
            {
                self.due.insert(*number);
            }
        }
    }

    pub(super) fn forget(&mut self, number: u32) {
        self.churn.remove(&number);
        self.due.remove(&number);
    }

    pub(super) fn has_work(&self) -> bool {
        !self.due.is_empty()
    }
}

impl<S: Machine> State<S> {
    /// Schedules a replica that may have to split.
    pub(super) fn check_size(&mut self, number: u32) {
        // The margin keeps a range just below the limit from being measured after each write.
        let limit = self.split_bytes().saturating_add(self.split_bytes() / 8);
        if self.metas[&number].bytes > limit {
            self.sizes.schedule(number);
        }
    }

    pub(super) fn continue_measurement(&mut self) {
        let running = self.sizes.running.take();
        let Some(mut measurement) = running.or_else(|| self.begin_measurement()) else { return };
        let Some(meta) = self.metas.get(&measurement.number) else { return };
        if measurement.span != keys::span(meta.space, &meta.descriptor.keys) {
            return;
        }

        let pairs = next_step(self.store.data.range(&measurement.next_key, &measurement.span.end));
        for (key, value) in &pairs {
            measurement.add(key, value);
        }
        match pairs.last() {
            Some((last, _)) => {
                measurement.next_key = keys::successor(last);
                self.sizes.running = Some(measurement);
            }
            None => self.end_measurement(&measurement),
        }
    }

    fn begin_measurement(&mut self) -> Option<Measurement> {
        let Sizes { due, last_measured, churn, .. } = &mut self.sizes;
        let number =
            *due.range(last_measured.saturating_add(1)..).next().or_else(|| due.first())?;
        *last_measured = number;
        churn.entry(number).or_default().changed = Amount::default();

        let meta = &self.metas[&number];
        let span = keys::span(meta.space, &meta.descriptor.keys);
        Some(Measurement {
            number,
            next_key: span.start.clone(),
            span,
            found: Amount::default(),
            estimate: meta.bytes,
            samples: Vec::new(),
            next_sample_at: 0,
        })
    }

    fn end_measurement(&mut self, measurement: &Measurement) {
        let Measurement { number, found, estimate, .. } = *measurement;
        self.sizes.due.remove(&number);
        self.sizes.churn.entry(number).or_default().measured = found;
        self.reports.push(Report::Measured { number, bytes: found.bytes });

        let is_large = found.bytes > self.split_bytes();
        let Some(meta) = self.metas.get_mut(&number) else { return };
        let written_meanwhile = meta.bytes.saturating_sub(estimate);
        meta.bytes = found.bytes + written_meanwhile;

        if !is_large {
            if found.bytes != estimate {
                // The next start begins with the stored figure.
                self.changed.insert(number);
            }
        } else if let Some(middle) = measurement.middle() {
            self.reports.push(Report::Large { number, epoch: meta.descriptor.epoch, middle });
        } else {
            // One key cannot be split, and must not be measured after each commit.
            meta.bytes = written_meanwhile;
        }
    }

    /// Returns the size above which a range splits.
    fn split_bytes(&self) -> u64 {
        if self.setup.layout.is_ordered() {
            self.setup.config.max_range_bytes as u64
        } else {
            u64::MAX
        }
    }
}

impl Measurement {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        if self.found.bytes >= self.next_sample_at {
            self.samples.push(keys::owner(key));
            // The estimate is too low for a range with one large key.
            self.next_sample_at = self.found.bytes + self.estimate.max(self.found.bytes) / SAMPLES;
        }
        self.found.pairs += 1;
        self.found.bytes += (key.len() + value.len()) as u64;
    }

    /// Returns a key near the middle that leaves data in both halves.
    fn middle(&self) -> Option<Bytes> {
        let first = self.samples.first()?;
        self.samples[self.samples.len() / 2..].iter().find(|key| *key != first).cloned()
    }
}

const SAMPLES: u64 = 64;
