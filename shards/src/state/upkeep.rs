//! Deletes garbage and measures ranges, in small steps between other work.

use std::ops::Range;

use bytes::Bytes;
use quorate::Machine;
use quorate_partitioning::KeyRange;

use super::{Report, State, keys};

/// The measurement of a range that may be too large.
pub(super) struct Survey {
    number: u32,
    epoch: u64,
    rest: Range<Bytes>,
    bytes: u64,
    /// The estimate in the metadata when the survey began.
    estimate: u64,
    /// Keys at about equal distances in bytes.
    samples: Vec<Bytes>,
    next_sample_at: u64,
}

impl<S: Machine> State<S> {
    pub(super) fn discard(&mut self, space: u32, keys: &KeyRange) {
        let span = keys::span(space, keys);
        self.store.data.put(keys::garbage(&span.start), span.end);
        self.may_have_garbage = true;
    }

    pub(super) fn sweep(&mut self) {
        if !self.may_have_garbage {
            return;
        }
        let data = &mut self.store.data;
        let is_in_use =
            |first: &[u8]| self.imports.values().any(|it| first == keys::in_space(it.space, &[]));
        let Some((note, end)) =
            data.with_prefix(keys::GARBAGE).find(|(note, _)| !is_in_use(&note[1..]))
        else {
            self.may_have_garbage = false;
            return;
        };
        let doomed = next_keys(data.range(&note[1..], &end));
        data.delete(note);
        if let Some((last, _)) = doomed.last() {
            data.put(keys::garbage(last), end);
        }
        for (key, _) in doomed {
            data.delete(key);
        }
    }

    pub(super) fn check_size(&mut self, number: u32) {
        // The margin keeps a range just below the limit from being measured after each write.
        let limit = self.max_range_bytes().saturating_add(self.max_range_bytes() / 8);
        if self.setup.layout.is_ordered() && self.metas[&number].bytes > limit {
            self.unsurveyed.insert(number);
        }
    }

    pub(super) fn continue_survey(&mut self) {
        let Some(mut survey) = self.survey.take().or_else(|| self.begin_survey()) else { return };
        let max_bytes = self.max_range_bytes();
        let Survey { number, epoch, .. } = survey;
        let Some(meta) = self.metas.get_mut(&number).filter(|it| it.descriptor.epoch == epoch)
        else {
            return;
        };
        let found = next_keys(self.store.data.range(&survey.rest.start, &survey.rest.end));
        for (key, bytes) in &found {
            if survey.bytes >= survey.next_sample_at {
                survey.samples.push(keys::owner(key));
                survey.next_sample_at = survey.bytes + survey.estimate / 64;
            }
            survey.bytes += *bytes as u64;
        }
        if let Some((last, _)) = found.last() {
            survey.rest.start = [&last[..], &[0]].concat().into();
            self.survey = Some(survey);
            return;
        }
        self.unsurveyed.remove(&number);
        let first = survey.samples.first();
        let middle =
            survey.samples[survey.samples.len() / 2..].iter().find(|key| Some(*key) != first);
        meta.bytes = meta.bytes.saturating_sub(survey.estimate);
        match middle.cloned() {
            Some(middle) if survey.bytes > max_bytes => {
                self.reports.push(Report::Large { number, epoch, middle });
            }
            // One key cannot be split, and must not be measured again and again.
            None if survey.bytes > max_bytes => return,
            _ => {}
        }
        meta.bytes += survey.bytes;
        if survey.bytes <= max_bytes {
            // Otherwise each start would measure the range again.
            self.changed.insert(number);
        }
    }

    fn begin_survey(&mut self) -> Option<Survey> {
        self.unsurveyed.retain(|number| self.metas.contains_key(number));
        let meta = &self.metas[self.unsurveyed.first()?];
        Some(Survey {
            number: meta.number,
            epoch: meta.descriptor.epoch,
            rest: keys::span(meta.space, &meta.descriptor.keys),
            bytes: 0,
            estimate: meta.bytes,
            samples: Vec::new(),
            next_sample_at: 0,
        })
    }

    const fn max_range_bytes(&self) -> u64 {
        self.setup.config.max_range_bytes as u64
    }
}

/// Returns the keys of one step, with the sizes of their pairs.
fn next_keys(pairs: quorate::Pairs<'_>) -> Vec<(Bytes, usize)> {
    let mut keys = Vec::new();
    let mut total = 0;
    for (key, value) in pairs.take(STEP_KEYS) {
        let bytes = key.len() + value.len();
        keys.push((key, bytes));
        total += bytes;
        if total >= STEP_BYTES {
            break;
        }
    }
    keys
}

/// A step takes about a millisecond.
const STEP_KEYS: usize = 512;
const STEP_BYTES: usize = 1 << 20;
