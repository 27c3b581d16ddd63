//! Reads the chunks of a merge at its source, and applies them at its target.

use bytes::Bytes;
use quorate::{Machine, StopError};
use quorate_core::Wire;

use super::{ReplicaMeta, Report, State, keys};
use crate::merge::{Cursor, MergePiece, MergeState, MergeTarget, Rest};
use crate::request::Outcome;

impl<S: Machine> State<S> {
    pub(super) fn freeze(&mut self, number: u32, target: MergeTarget) {
        let Some(meta) = self.metas.get_mut(&number) else { return };
        meta.merge = Some(MergeState::Frozen { target });
        meta.descriptor.epoch += 1;
        self.save_extension(number);
    }

    pub(super) fn read_merge_piece(&mut self, number: u32, first: Cursor) -> Result<(), StopError> {
        let Some(meta) = self.metas.get(&number).cloned() else { return Ok(()) };
        let Some(MergeState::Frozen { target }) = &meta.merge else { return Ok(()) };

        let mut pairs = Vec::new();
        let rest = if let Some(next) = self.read_pairs(&meta, &first, &mut pairs) {
            Rest::More { next }
        } else {
            let mut table = self.load_table(number)?.clone();
            table.shrink_to(TABLE_BYTES_MAX);
            Rest::End { time: meta.time, horizon: meta.horizon, table }
        };

        let piece =
            MergePiece { target: target.clone(), source: meta.descriptor, first, pairs, rest };
        self.reports.push(Report::MergePiece { number, piece: Box::new(piece) });
        Ok(())
    }

    /// Returns whether the target may apply `piece` now. Before the first chunk, its space must
    /// have nothing at the new keys but the final data of the source.
    pub(super) fn prepare_space(&mut self, number: u32, piece: &MergePiece) -> bool {
        let meta = &self.metas[&number];
        if meta.merge.is_some() || awaited_cursor(meta, piece).as_ref() != Some(&piece.first) {
            // This is not the first chunk, or `absorb` ignores it.
            return true;
        }
        let space = meta.space;
        let span = keys::span(space, &piece.source.keys);

        if self.garbage().any(|garbage| garbage.start < span.end && span.start < garbage.end) {
            // The sweep would delete the absorbed data.
            return false;
        }

        let users = Vec::from_iter(self.users_of(space, &piece.source.keys));
        if !users.is_empty() {
            // A lagging replica would write old values over them. It catches up, or is retired.
            return users.iter().all(|user| user.descriptor == piece.source && user.halt.is_none());
        }

        if self.store.data.range(&span.start, &span.end).next().is_some() {
            // Leftovers would bring deleted keys back.
            self.discard(space, &piece.source.keys);
            return false;
        }
        true
    }

    /// Answers with the cursor that the target awaits next, or with `None` if it awaits none.
    pub(super) fn absorb(&mut self, number: u32, piece: MergePiece) -> Result<Outcome, StopError> {
        let mut meta = self.metas[&number].clone();
        if !meta.serves(&piece.target.start) {
            // The route was old. The answer `None` would end the transfer.
            return Ok(Outcome::Again);
        }
        let awaited = awaited_cursor(&meta, &piece);
        if awaited.as_ref() != Some(&piece.first) {
            // The chunk is a repeat, or a new leader of the source has begun again.
            return Ok(Outcome::Done { result: awaited.to_bytes() });
        }

        let mut offset = piece.first.offset;
        for (key, part) in &piece.pairs {
            self.put_part(&keys::in_space(meta.space, key), offset, part);
            meta.bytes = meta.bytes.saturating_add((key.len() + part.len()) as u64);
            offset = 0;
        }

        let end = piece.source.keys.end;
        let awaited = match piece.rest {
            Rest::More { next } => {
                meta.merge = Some(MergeState::Absorbing { end, next: next.clone() });
                Some(next)
            }
            Rest::End { time, horizon, table } => {
                self.load_table(number)?.absorb(table);
                meta.merge = None;
                meta.time = meta.time.max(time);
                meta.horizon = meta.horizon.max(horizon);
                meta.descriptor.keys.end = end;
                // Routes and orders take the greater epoch for the later owner of a key.
                meta.descriptor.epoch =
                    meta.descriptor.epoch.max(piece.source.epoch).saturating_add(1);
                self.sizes.schedule(number);
                None
            }
        };

        self.metas.insert(number, meta);
        self.save_extension(number);
        Ok(Outcome::Done { result: awaited.to_bytes() })
    }

    /// Fills `pairs` with one chunk, and returns the beginning of the next one.
    fn read_pairs(
        &self,
        meta: &ReplicaMeta,
        first: &Cursor,
        pairs: &mut Vec<(Bytes, Bytes)>,
    ) -> Option<Cursor> {
        let span = keys::span(meta.space, &meta.descriptor.keys);
        let start = span.start.max(keys::in_space(meta.space, &first.key).into());
        let mut room = self.setup.limits.piece_bytes.min(PIECE_BYTES_MAX);
        let mut offset = usize::try_from(first.offset).unwrap_or(usize::MAX);

        for (stored, value) in self.store.data.range(start, span.end) {
            let key = stored.slice(keys::SPACE_BYTES..);
            if room == 0 {
                return Some(Cursor { key, offset: 0 });
            }

            let end = offset.saturating_add(room).min(value.len());
            let part = value.slice(offset.min(end)..end);
            room = room.saturating_sub(stored.len() + part.len());
            pairs.push((key.clone(), part));
            if end < value.len() {
                return Some(Cursor { key, offset: end as u64 });
            }
            offset = 0;
        }
        None
    }

    /// Writes `part` at `offset` of the value of `key`.
    fn put_part(&mut self, key: &[u8], offset: u64, part: &[u8]) {
        let Some(value) = self.store.data.get(key) else { return self.store.data.put(key, part) };
        let offset = usize::try_from(offset).unwrap_or(usize::MAX).min(value.len());
        let (head, tail) = value.split_at(offset);

        // A source in the same space has the whole value, and still needs it for its next chunk.
        if !tail.starts_with(part) {
            self.store.data.put(key, [head, part].concat());
        }
    }
}

/// Returns `None` if `target` is not, or no longer, in the merge to which `piece` belongs.
fn awaited_cursor(target: &ReplicaMeta, piece: &MergePiece) -> Option<Cursor> {
    if target.descriptor.keys.start != piece.target.start
        || target.descriptor.epoch != piece.target.epoch
    {
        return None;
    }
    match &target.merge {
        Some(MergeState::Absorbing { next, .. }) => Some(next.clone()),
        Some(MergeState::Frozen { .. }) => None,
        None => Some(Cursor::default()),
    }
}

/// A chunk is one entry, and delays the writes of the target.
const PIECE_BYTES_MAX: usize = 64 << 10;
/// The table travels in one chunk, which must fit a frame.
const TABLE_BYTES_MAX: usize = 1 << 20;
