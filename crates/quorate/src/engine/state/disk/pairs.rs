//! Merges the buffers and the store into one sequence of pairs.

use std::collections::VecDeque;
use std::fmt;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::buffered::Buffered;
use super::data::{Buffer, Data, or_unwind};
use super::layout::PREFIX_BYTES;
use super::owned::{Base, Failure};
use crate::store::{Change, Order};

/// Keys of a [`Data`] with their values, in ascending order. It reads only a little ahead, also
/// from its end.
#[must_use]
pub struct Pairs<'a> {
    data: &'a Data,
    cursor: Cursor,
}

/// A position in a map that does not change meanwhile.
pub(super) struct Cursor {
    /// The keys of the store that neither end has passed.
    rest: Range<Bytes>,
    front: ReadAhead,
    back: ReadAhead,
}

/// The next pairs of the store in one direction.
#[derive(Default)]
struct ReadAhead {
    pairs: VecDeque<Change>,
    /// The number of pairs in the last read. It doubles.
    last_count: usize,
    is_exhausted: bool,
}

impl<'a> Pairs<'a> {
    pub(super) fn new(data: &'a Data, keys: Range<Bytes>) -> Self {
        Self { data, cursor: Cursor::new(keys) }
    }
}

impl Iterator for Pairs<'_> {
    type Item = (Bytes, Bytes);

    fn next(&mut self) -> Option<Self::Item> {
        or_unwind(self.cursor.next(self.data, Order::Ascending))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Pairs<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        or_unwind(self.cursor.next(self.data, Order::Descending))
    }
}

impl fmt::Debug for Pairs<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pairs").finish_non_exhaustive()
    }
}

impl Buffered {
    /// Shows the pairs of `keys` to `visit` in ascending order, until it breaks with a result.
    /// Unlike [`Pairs`], this needs one search and copies nothing. `visit` must not use the store.
    pub fn visit<T>(
        &self,
        keys: &Range<Bytes>,
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<T>,
    ) -> Option<T> {
        if keys.is_empty() {
            return None;
        }
        let data = &self.data;
        let keys = data.stored_key(&keys.start)..data.stored_key(&keys.end);
        let mut changes = newest_changes(data, &keys).peekable();

        let mut result = None;
        let mut show = |key: &[u8], value: Option<&[u8]>| {
            let Some(value) = value else { return ControlFlow::Continue(()) };
            visit(&key[PREFIX_BYTES + data.scope.len()..], value).map_break(|it| result = Some(it))
        };
        let mut show_stored = |key: &[u8], value: &[u8]| {
            while let Some((changed, change)) = changes.next_if(|(it, _)| it[..] <= *key) {
                show(changed, change.as_deref())?;
                if changed[..] == *key {
                    return ControlFlow::Continue(());
                }
            }
            show(key, Some(value))
        };

        let mut flow = ControlFlow::Continue(());
        if let Some(base) = &data.base {
            or_unwind(base.scan(&keys, Order::Ascending, &mut |key, value| {
                flow = show_stored(key, value);
                flow
            }));
        }

        // These changes come after the last stored key.
        while flow.is_continue()
            && let Some((key, change)) = changes.next()
        {
            flow = show(key, change.as_deref());
        }
        result
    }
}

/// Merges the two buffers in ascending order.
fn newest_changes<'a>(
    data: &'a Data,
    keys: &Range<Bytes>,
) -> impl Iterator<Item = (&'a Bytes, &'a Option<Bytes>)> {
    let mut newer = data.buffer.range(keys.clone()).peekable();
    let mut older = data.committing.range(keys.clone()).peekable();
    std::iter::from_fn(move || {
        let Some(&(key, _)) = newer.peek() else { return older.next() };
        match older.next_if(|(other, _)| *other <= key) {
            Some(change) if change.0 < key => Some(change),
            // An older change of the same key is dropped.
            _ => newer.next(),
        }
    })
}

impl Cursor {
    pub(super) fn new(keys: Range<Bytes>) -> Self {
        Self { rest: keys, front: ReadAhead::default(), back: ReadAhead::default() }
    }

    /// Returns the next key of the user, with its value.
    pub(super) fn next(
        &mut self,
        data: &Data,
        order: Order,
    ) -> Result<Option<(Bytes, Bytes)>, Failure> {
        while let Some(Change { key, value }) = self.nearest(data, order)? {
            match order {
                Order::Ascending => self.rest.start = [&key[..], &[0]].concat().into(),
                Order::Descending => self.rest.end = key.clone(),
            }
            if let Some(value) = value {
                return Ok(Some((key.slice(PREFIX_BYTES + data.scope.len()..), value)));
            }
        }
        Ok(None)
    }

    /// Returns the newest change of the next key.
    fn nearest(&mut self, data: &Data, order: Order) -> Result<Option<Change>, Failure> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let ahead = if order == Order::Ascending { &mut self.front } else { &mut self.back };
        let stored = match &data.base {
            Some(base) => ahead.peek(base, &self.rest, order)?,
            None => None,
        };
        let nearest_in = |buffer: &Buffer| {
            let mut changes = buffer.range::<Bytes, _>(&self.rest.start..&self.rest.end);
            let (key, value) =
                if order == Order::Ascending { changes.next() } else { changes.next_back() }?;
            Some(Change { key: key.clone(), value: value.clone() })
        };
        // Of equal keys, `min_by` returns the first, which is the newest.
        let candidates = [nearest_in(&data.buffer), nearest_in(&data.committing), stored];
        Ok(candidates.into_iter().flatten().min_by(|one, other| match order {
            Order::Ascending => one.key.cmp(&other.key),
            Order::Descending => other.key.cmp(&one.key),
        }))
    }
}

impl ReadAhead {
    fn peek(
        &mut self,
        base: &Base,
        rest: &Range<Bytes>,
        order: Order,
    ) -> Result<Option<Change>, Failure> {
        while self.pairs.front().is_some_and(|pair| !rest.contains(&pair.key)) {
            self.pairs.pop_front();
        }
        if self.pairs.is_empty() && !self.is_exhausted {
            self.is_exhausted = true;
            let mut bytes = 0;
            base.scan(rest, order, &mut |key, value| {
                bytes += key.len() + value.len();
                let value = Some(Bytes::copy_from_slice(value));
                self.pairs.push_back(Change { key: Bytes::copy_from_slice(key), value });
                if self.pairs.len() <= 2 * self.last_count && bytes < AHEAD_BYTES {
                    return ControlFlow::Continue(());
                }
                self.is_exhausted = false;
                ControlFlow::Break(())
            })?;
            self.last_count = self.pairs.len();
        }
        Ok(self.pairs.front().cloned())
    }
}

/// No further pair is read ahead above this length.
const AHEAD_BYTES: usize = 128 << 10;
