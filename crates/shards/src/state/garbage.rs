//! Deletes the data that no replica needs, in small steps between other work.

use std::ops::Range;

use bytes::Bytes;
use quorate::{Machine, Pairs};
use quorate_partitioning::range_map::KeyRange;

use super::{ReplicaMeta, State, keys};

impl<S: Machine> State<S> {
    /// Lists `keys` of `space` as garbage, except those that a replica still stores there. The
    /// source and the target of a merge may share their data, and the last one of them frees it.
    pub(super) fn discard(&mut self, space: u32, keys: &KeyRange) {
        let users = self.users_of(space, keys);
        let mut used = Vec::from_iter(users.map(|meta| keys::span(space, &meta.stored_keys())));
        used.sort_by(|one, other| one.start.cmp(&other.start));

        let mut rest = keys::span(space, keys);
        for span in used {
            self.list_garbage(rest.start.clone()..span.start);
            rest.start = rest.start.max(span.end);
        }
        self.list_garbage(rest);
    }

    pub(super) fn sweep(&mut self) {
        if !self.may_have_garbage {
            return;
        }
        let is_import =
            |first: &[u8]| self.imports.values().any(|it| first == keys::in_space(it.space, &[]));
        let Some(span) = self.garbage().find(|span| !is_import(&span.start)) else {
            self.may_have_garbage = false;
            return;
        };

        let doomed = next_step(self.store.data.range(&span.start, &span.end));
        self.store.data.delete(keys::garbage(&span.start));
        if let Some((last, _)) = doomed.last() {
            self.list_garbage(last.clone()..span.end);
        }
        for (key, _) in doomed {
            self.store.data.delete(key);
        }
    }

    /// Returns the replicas that store some of `keys` in `space`.
    pub(super) fn users_of(
        &self,
        space: u32,
        keys: &KeyRange,
    ) -> impl Iterator<Item = &ReplicaMeta> {
        self.metas
            .values()
            .filter(move |meta| meta.space == space && meta.stored_keys().overlaps(keys))
    }

    /// Returns the spans of the store that the sweep has yet to delete.
    pub(super) fn garbage(&self) -> impl Iterator<Item = Range<Bytes>> {
        let listed = self.store.data.with_prefix(keys::GARBAGE);
        listed.map(|(key, end)| key.slice(keys::GARBAGE.len()..)..end)
    }

    fn list_garbage(&mut self, span: Range<Bytes>) {
        if !span.is_empty() {
            self.store.data.put(keys::garbage(&span.start), span.end);
            self.may_have_garbage = true;
        }
    }
}

/// Returns as many of `pairs` as one step of work in the background may take.
pub(super) fn next_step(pairs: Pairs<'_>) -> Vec<(Bytes, Bytes)> {
    let mut step = Vec::new();
    let mut bytes = 0;
    for (key, value) in pairs.take(STEP_PAIRS) {
        bytes += key.len() + value.len();
        step.push((key, value));
        if bytes >= STEP_BYTES {
            break;
        }
    }
    step
}

/// A step takes about a millisecond.
const STEP_PAIRS: usize = 512;
const STEP_BYTES: usize = 1 << 20;
