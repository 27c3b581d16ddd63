//! Describes the keys of a transaction in a bounded size.

use bytes::Bytes;
use quorate_transactions::percolator::Client;

use crate::KeyRange;

/// A set of keys. A large one also has some keys between its members, as after a lock escalation.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct KeySet {
    /// In ascending order, without overlaps.
    pub(super) spans: Vec<KeyRange>,
}

/// The keys that a commit validates, and those that it writes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Footprint {
    pub(crate) reads: KeySet,
    pub(crate) writes: KeySet,
}

impl KeySet {
    pub(crate) fn of_keys<'a, K: IntoIterator<Item = &'a Bytes>>(keys: K) -> Self {
        let mut set = Self::default();
        set.extend(
            keys.into_iter().map(|key| KeyRange { start: key.clone(), end: Some(successor(key)) }),
        );
        set
    }

    /// Returns the least key of both sets.
    pub(crate) fn first_shared(&self, other: &Self) -> Option<Bytes> {
        let mut own = self.spans.iter().peekable();
        let mut others = other.spans.iter().peekable();
        while let (Some(one), Some(other)) = (own.peek(), others.peek()) {
            if one.overlaps(other) {
                return Some((&one.start).max(&other.start).clone());
            }
            if one.start < other.start {
                own.next();
            } else {
                others.next();
            }
        }
        None
    }

    fn extend(&mut self, spans: impl IntoIterator<Item = KeyRange>) {
        for span in spans {
            self.spans.push(span);
            if self.spans.len() >= 16 * SPANS_MAX {
                self.compact();
            }
        }
        self.compact();
    }

    fn compact(&mut self) {
        self.spans.sort_by(|one, other| one.start.cmp(&other.start));
        self.spans.dedup_by(|next, span| {
            let touches = span.end.as_ref().is_none_or(|end| next.start <= end);
            if touches {
                // A span without an end is the longer one.
                span.end = span.end.take().zip(next.end.take()).map(|(own, next)| own.max(next));
            }
            touches
        });

        while self.spans.len() > SPANS_MAX || self.bytes() > BYTES_MAX {
            self.halve();
        }
    }

    /// Joins the neighbors with the longest common prefixes, such as the rows of one table.
    fn halve(&mut self) {
        let common_bytes = |index: &usize| {
            let pairs = self.spans[index - 1].start.iter().zip(&self.spans[*index].start);
            pairs.take_while(|(one, other)| one == other).count()
        };
        let mut separate = Vec::from_iter(1..self.spans.len());
        separate.sort_by_cached_key(common_bytes);
        separate.truncate(separate.len() / 2);
        separate.sort_unstable();

        for (index, span) in std::mem::take(&mut self.spans).into_iter().enumerate() {
            match self.spans.last_mut() {
                Some(last) if separate.binary_search(&index).is_err() => last.end = span.end,
                _ => self.spans.push(span),
            }
        }
    }

    fn bytes(&self) -> usize {
        self.spans.iter().map(|it| it.start.len() + it.end.as_ref().map_or(0, Bytes::len)).sum()
    }

    fn is_within_limits(&self) -> bool {
        self.spans.len() <= SPANS_MAX && self.bytes() <= BYTES_MAX
    }
}

impl Footprint {
    /// Adds the keys of a transaction whose commit has not begun.
    pub(super) fn add(&mut self, client: &Client, writes: &KeySet) {
        let ranges = client.read_ranges().cloned();
        self.reads.extend(ranges.map(|range| KeyRange { start: range.first, end: range.end }));
        self.reads.extend(KeySet::of_keys(client.read_keys()).spans);
        self.writes.extend(writes.spans.iter().cloned());
    }

    /// Returns a key of `writes` whose commit would abort this transaction.
    pub(crate) fn first_shared(&self, writes: &KeySet) -> Option<Bytes> {
        self.writes.first_shared(writes).or_else(|| self.reads.first_shared(writes))
    }

    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        self.first_shared(&other.writes).is_some() || other.first_shared(&self.writes).is_some()
    }

    pub(crate) fn is_within_limits(&self) -> bool {
        self.reads.is_within_limits() && self.writes.is_within_limits()
    }
}

/// Returns the least key after `key`.
pub(crate) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// Each commit sends its set to the oracle.
const SPANS_MAX: usize = 128;
/// One span with the longest keys must fit.
const BYTES_MAX: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_set_keeps_its_keys_and_spares_other_prefixes() {
        for (count, digits) in [(3, 5), (3000, 5), (9, 4000)] {
            let table = |name| (0..count).map(move |row| format!("{name}/{row:0digits$}").into());
            let keys: Vec<Bytes> = table("a").chain(table("c")).collect();
            let set = KeySet::of_keys(&keys);

            assert!(set.is_within_limits());
            for key in &keys {
                assert_eq!(set.first_shared(&KeySet::of_keys([key])).as_ref(), Some(key));
            }
            assert_eq!(set.first_shared(&KeySet::of_keys(&["b/1".into(), "d".into()])), None);
        }
    }
}
