//! An ordered map of byte strings that needs little memory, and whose clones share their parts.
//!
//! Neighboring entries are packed into one allocation, so a snapshot copies a few large pieces. A
//! key omits the bytes that it shares with the bound of its page, such as the path of its parent.
//!
//! ```text
//! page   entries in the order of their keys
//! entry  u8 shared bytes, u32 length of the rest, u16 length of the value, rest of the key, value
//! ```

use std::cmp::Reverse;
use std::ops::{Bound, Range};

use bytes::{BufMut as _, Bytes};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

/// # Invariants
///
/// - A page has the keys from its own bound up to that of the next page. No page is empty.
/// - A page with several entries has at most [`PAGE_BYTES_MAX`].
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct Pages {
    /// The pages by their lower bounds.
    pages: OrdMap<Bytes, Bytes>,
    len: usize,
}

/// A key in a page. The order of the fields is that of the whole keys: the more a key shares with
/// the bound, the closer it is to it.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Key<'a> {
    shared: Reverse<u8>,
    rest: &'a [u8],
}

struct Entry<'a> {
    key: Key<'a>,
    value: &'a [u8],
    /// Its place in the page.
    place: Range<usize>,
}

impl Pages {
    /// Adds or replaces an entry. `value` has less than 64 KiB.
    pub(super) fn insert(&mut self, key: &[u8], value: &[u8]) {
        if self.pages.get_prev(key).is_none() {
            // The empty bound also covers all smaller keys that may follow.
            self.pages.insert(Bytes::new(), Bytes::new());
        }
        let (bound, page) = self.pages.get_prev_mut(key).expect("a page covers the key");
        let key = Key::new(key, bound);
        let place = place_of(page, key);
        self.len += usize::from(place.is_empty());

        let entry_bytes = HEADER_BYTES + key.rest.len() + value.len();
        let mut copy = Vec::with_capacity(page.len() - place.len() + entry_bytes);
        copy.put_slice(&page[..place.start]);
        put_entry(key, value, &mut copy);
        copy.put_slice(&page[place.end..]);
        *page = copy.into();

        let mut later_pages = Vec::new();
        split(bound, page, place.start, &mut later_pages);
        self.pages.extend(later_pages);
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        let Some((bound, page)) = self.pages.get_prev_mut(key) else { return };
        let place = place_of(page, Key::new(key, bound));
        if place.is_empty() {
            return;
        }
        self.len -= 1;
        if place.len() < page.len() {
            *page = [&page[..place.start], &page[place.end..]].concat().into();
        } else {
            let bound = bound.clone();
            self.pages.remove(&bound);
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Bytes> {
        let (bound, page) = self.pages.get_prev(key)?;
        let key = Key::new(key, bound);
        let entry = entries(page).find(|entry| entry.key == key)?;
        Some(page.slice_ref(entry.value))
    }

    /// Calls `visit` with each key that begins with `prefix`, in order and without the prefix.
    pub(super) fn visit(&self, prefix: &[u8], mut visit: impl FnMut(&[u8])) {
        let first = self.pages.get_prev(prefix).map(|(bound, _)| &bound[..]);
        let bounds = (first.map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded);
        let mut key = Vec::new();
        for (bound, page) in self.pages.range::<_, [u8]>(bounds) {
            for entry in entries(page) {
                entry.key.restore(bound, &mut key);
                match key.strip_prefix(prefix) {
                    Some(suffix) => visit(suffix),
                    None if *key < *prefix => {}
                    None => return,
                }
            }
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }
}

impl<'a> Key<'a> {
    /// `key` is not less than `bound`.
    fn new(key: &'a [u8], bound: &[u8]) -> Self {
        let shared = key.iter().zip(bound).take_while(|(a, b)| a == b).count();
        let shared = u8::try_from(shared).unwrap_or(u8::MAX);
        Self { shared: Reverse(shared), rest: &key[shared.into()..] }
    }

    /// Replaces `out` by the whole key.
    fn restore(self, bound: &[u8], out: &mut Vec<u8>) {
        out.clear();
        out.put_slice(&bound[..self.shared.0.into()]);
        out.put_slice(self.rest);
    }
}

fn entries(page: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let mut start = 0;
    std::iter::from_fn(move || {
        let (shared, input) = page[start..].split_first()?;
        let (rest_bytes, input) = input.split_first_chunk()?;
        let (value_bytes, input) = input.split_first_chunk()?;
        let (rest, input) = input.split_at_checked(u32::from_be_bytes(*rest_bytes) as usize)?;
        let value = input.get(..u16::from_be_bytes(*value_bytes).into())?;
        let place = start..start + HEADER_BYTES + rest.len() + value.len();
        start = place.end;
        Some(Entry { key: Key { shared: Reverse(*shared), rest }, value, place })
    })
}

fn put_entry(key: Key<'_>, value: &[u8], page: &mut Vec<u8>) {
    page.put_u8(key.shared.0);
    page.put_u32(u32::try_from(key.rest.len()).expect("a key fits into a frame"));
    page.put_u16(u16::try_from(value.len()).expect("long values are stored elsewhere"));
    page.put_slice(key.rest);
    page.put_slice(value);
}

/// Returns the place of the entry with `key`, or the empty place where it belongs.
fn place_of(page: &[u8], key: Key<'_>) -> Range<usize> {
    match entries(page).find(|entry| entry.key >= key) {
        Some(entry) if entry.key == key => entry.place,
        Some(next) => next.place.start..next.place.start,
        None => page.len()..page.len(),
    }
}

/// Cuts `page` until it is short enough, and collects the other parts with their bounds.
///
/// The cut is in the middle, or at the later place of the last change. So sequential names leave
/// full pages behind.
fn split(bound: &[u8], page: &mut Bytes, changed_at: usize, later_pages: &mut Vec<(Bytes, Bytes)>) {
    while page.len() > PAGE_BYTES_MAX {
        let wanted = changed_at.max(page.len() / 2);
        let distance = |entry: &Entry<'_>| entry.place.start.abs_diff(wanted);
        let Some(first) = entries(page).skip(1).min_by_key(distance) else { return };
        let cut = first.place.start;
        let mut key = Vec::new();
        first.key.restore(bound, &mut key);
        let later_bound = Bytes::copy_from_slice(&key);

        let mut later = Vec::new();
        for entry in entries(&page[cut..]) {
            entry.key.restore(bound, &mut key);
            put_entry(Key::new(&key, &later_bound), entry.value, &mut later);
        }
        // Copies have no spare room, and a slice would keep the whole allocation.
        let mut later = Bytes::copy_from_slice(&later);
        *page = Bytes::copy_from_slice(&page[..cut]);
        split(&later_bound, &mut later, 0, later_pages);
        later_pages.push((later_bound, later));
    }
}

const HEADER_BYTES: usize = 7;

/// Each change copies a page, and each page costs about 200 further bytes.
const PAGE_BYTES_MAX: usize = 4 << 10;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_core::SplitMix64;

    use super::*;

    fn random_key(random: &mut SplitMix64) -> Vec<u8> {
        let length = if random.below(50) == 0 { 5000 } else { random.below(6) };
        // Some keys share more with a bound than an entry can omit.
        let mut key = vec![b'a'; [0, 0, 253, 300][usize::try_from(random.below(4)).unwrap()]];
        key.extend((0..length).map(|_| b"ab\0/"[usize::try_from(random.below(4)).unwrap()]));
        key
    }

    #[test]
    fn pages_behave_as_a_map_and_leave_their_clones_unchanged() {
        let random = &mut SplitMix64::new(1);
        let mut pages = Pages::default();
        let mut model = BTreeMap::new();
        for round in 0..20 {
            let (clone, model_of_clone) = (pages.clone(), model.clone());
            for _ in 0..1000 {
                let key = random_key(random);
                // The map grows and shrinks in turns.
                if random.below(10) < [9, 1, 0][round % 3] {
                    let value = vec![7; usize::try_from(random.below(600)).unwrap()];
                    pages.insert(&key, &value);
                    model.insert(key, Bytes::from(value));
                } else {
                    pages.remove(&key);
                    model.remove(&key);
                }
            }
            for (pages, model) in [(&pages, &model), (&clone, &model_of_clone)] {
                assert_eq!(pages.len(), model.len());
                for _ in 0..50 {
                    let key = random_key(random);
                    assert_eq!(pages.get(&key).as_ref(), model.get(&key));
                    let expected = model.keys().filter_map(|it| it.strip_prefix(&key[..]));
                    let mut visited = Vec::new();
                    pages.visit(&key, |suffix| visited.push(suffix.to_vec()));
                    assert!(visited.iter().eq(expected));
                }
                for page in pages.pages.values() {
                    let count = entries(page).count();
                    assert!(count == 1 || (count > 1 && page.len() <= PAGE_BYTES_MAX));
                }
            }
        }
    }

    #[test]
    fn sequential_keys_fill_their_pages_and_omit_their_parent() {
        let mut pages = Pages::default();
        for number in 0..10_000 {
            pages.insert(format!("/a/long/path/of/a/parent\0{number:010}").as_bytes(), &[0; 100]);
        }
        assert!(pages.pages.len() * PAGE_BYTES_MAX < 10_000 * 115, "{}", pages.pages.len());
    }
}
