//! A document: sets, counters and registers at paths.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use crate::count::{Count, Counted};
use crate::crdt::{Crdt, Value};
use crate::dots::Dot;
use crate::store::{Dotted, Entries, Store, Update};

/// A document of sets, counters and registers. Each of them has a path, such as `["stock",
/// "pears"]`, and one path may have all three.
///
/// Sets are as in [`OrSet`](crate::OrSet), counters as in [`PnCounter`](crate::PnCounter), and
/// registers as in [`MvRegister`](crate::MvRegister). A deletion removes only what it has seen.
/// Each call allocates its path, so a separate counter is faster for frequent updates.
///
/// # Examples
///
/// ```
/// use quorate_crdt::{Crdt as _, OrMap, ReplicaId};
///
/// let mut shop: OrMap = OrMap::new(ReplicaId(1));
/// shop.count(["stock", "pears"], 5);
/// shop.add(["tags"], "fruit".into());
/// assert_eq!(shop.counter(["stock", "pears"]), Some(5));
/// shop.delete(["stock"]);
/// assert!(shop.keys([""; 0]).eq(["tags"]));
/// ```
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "OR-Map")]
#[doc(alias = "CRDT map")]
pub struct OrMap<K = String, V = String> {
    store: Store<Place<K, V>, Item<V>>,
}

/// The key of an entry. Places sort so that all places below a path are adjacent.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Place<K, V> {
    path: Vec<K>,
    slot: Slot<V>,
}

/// One of the values at a path. The order of the variants is the order in the store.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
enum Slot<V> {
    Counter,
    Register,
    Element(V),
    /// Comes after everything at the path and below it. Only searches use it.
    #[cfg_attr(feature = "serde", serde(skip))]
    End,
}

/// The payload of an entry.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[expect(unnameable_types, reason = "no part of the API")]
pub enum Item<V> {
    Count(Count),
    Value(V),
    Element,
}

impl<K: Clone + Ord, V: Clone + Ord> OrMap<K, V> {
    /// Adds an element to the set at `path`.
    pub fn add(&mut self, path: impl IntoIterator<Item = impl Into<K>>, element: V) {
        self.store.put(Place::new(path, Slot::Element(element)), Item::Element);
    }

    /// Removes an element from the set at `path`, and returns whether the set had it.
    pub fn remove(&mut self, path: impl IntoIterator<Item = impl Into<K>>, element: &V) -> bool {
        self.store.remove([&Place::new(path, Slot::Element(element.clone()))])
    }

    /// Adds `amount`, which may be negative, to the counter at `path`.
    pub fn count(&mut self, path: impl IntoIterator<Item = impl Into<K>>, amount: i64) {
        self.store.update(Place::new(path, Slot::Counter), |own_entries, dot| {
            let Update { replaces, payload } = Count::add(own_entries, amount, dot);
            Update { replaces, payload: Item::Count(payload) }
        });
    }

    /// Replaces all values of the register at `path`.
    pub fn write(&mut self, path: impl IntoIterator<Item = impl Into<K>>, value: V) {
        self.store.put(Place::new(path, Slot::Register), Item::Value(value));
    }

    /// Deletes everything at `path` and below it. Returns whether there was anything.
    pub fn delete(&mut self, path: impl IntoIterator<Item = impl Into<K>>) -> bool {
        let path: Vec<K> = path.into_iter().map(Into::into).collect();
        let mut places = Vec::new();
        let mut resets = Vec::new();
        for (place, entries) in self.below(&path).filter(|(_, entries)| is_visible(entries)) {
            match Count::reset(entries) {
                // A counter is reset, so that concurrent additions survive.
                Some(reset) => resets.push((place.clone(), Item::Count(reset))),
                // An element or a register is removed.
                None => places.push(place.clone()),
            }
        }
        let has_deleted = !places.is_empty() || !resets.is_empty();
        self.store.remove(&places);
        for (place, reset) in resets {
            self.store.put(place, reset);
        }
        has_deleted
    }

    /// Returns the elements of the set at `path`, in ascending order.
    pub fn set(&self, path: impl IntoIterator<Item = impl Into<K>>) -> impl Iterator<Item = &V> {
        let path: Vec<K> = path.into_iter().map(Into::into).collect();
        let following = self.store.entries().range(Place::first_at(path.clone())..);
        let at_path = following.take_while(move |(place, _)| place.path == path);
        at_path.filter_map(|(place, _)| match &place.slot {
            Slot::Element(element) => Some(element),
            Slot::Counter | Slot::Register | Slot::End => None,
        })
    }

    /// Returns the values of the register at `path`, in ascending order, each once. There are
    /// several after concurrent writes.
    pub fn register(
        &self,
        path: impl IntoIterator<Item = impl Into<K>>,
    ) -> impl Iterator<Item = &V> {
        let entries = self.store.get(&Place::new(path, Slot::Register)).iter();
        let mut values: Vec<&V> = entries.filter_map(|entry| entry.payload.value()).collect();
        values.sort_unstable();
        values.dedup();
        values.into_iter()
    }

    /// Returns the value of the counter at `path`, or `None` if there is none.
    #[must_use]
    pub fn counter(&self, path: impl IntoIterator<Item = impl Into<K>>) -> Option<i128> {
        Count::value(self.store.get(&Place::new(path, Slot::Counter)))
    }

    /// Returns the next part of all paths below `path`, in ascending order.
    pub fn keys(&self, path: impl IntoIterator<Item = impl Into<K>>) -> impl Iterator<Item = &K> {
        let path: Vec<K> = path.into_iter().map(Into::into).collect();
        let mut keys = Vec::new();
        let mut places = self.store.entries().range(Place::first_at(path.clone())..);
        while let Some((place, entries)) = places.next()
            && place.path.starts_with(&path)
        {
            if let Some(key) = place.path.get(path.len())
                && is_visible(entries)
            {
                keys.push(key);
                // Skip the other entries below this key: they would only name it again.
                let end = Place { path: place.path[..=path.len()].to_vec(), slot: Slot::End };
                places = self.store.entries().range(end..);
            }
        }
        keys.into_iter()
    }

    /// Returns the entries at `path` and below it.
    fn below<'a>(
        &'a self,
        path: &[K],
    ) -> impl Iterator<Item = (&'a Place<K, V>, &'a Entries<Item<V>>)> {
        let first = Place::first_at(path.to_vec());
        let path = path.to_vec();
        self.store
            .entries()
            .range(first..)
            .take_while(move |(place, _)| place.path.starts_with(&path))
    }
}

impl<K: Clone + Ord, V: Clone + Ord> Crdt for OrMap<K, V> {
    /// A path whose set, counter or register has changed.
    type Change = Vec<K>;

    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change> {
        let mut paths: Vec<Vec<K>> = keys.into_iter().map(|place| place.path).collect();
        paths.dedup();
        paths
    }
}

impl<K: Clone + Ord, V: Clone + Ord> Value for OrMap<K, V> {
    type Key = Place<K, V>;
    type Payload = Item<V>;

    const KIND: u8 = 9;

    fn of(store: Store<Self::Key, Self::Payload>) -> Self {
        Self { store }
    }

    fn store(&self) -> &Store<Self::Key, Self::Payload> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload> {
        &mut self.store
    }

    /// The payload must have the type of its slot.
    fn is_valid(key: &Place<K, V>, counter: u64, payload: &Item<V>) -> bool {
        match (&key.slot, payload) {
            (Slot::Counter, Item::Count(count)) => count.is_valid(counter),
            (Slot::Register, Item::Value(_)) | (Slot::Element(_), Item::Element) => true,
            _ => false,
        }
    }

    fn is_movable(payload: &Item<V>) -> bool {
        payload.count().is_none()
    }

    fn garbage(entries: &[Dotted<Item<V>>], is_settled: impl Fn(&Dot) -> bool) -> Vec<Dot> {
        Count::garbage(entries, is_settled)
    }
}

impl<K, V> Place<K, V> {
    fn new(path: impl IntoIterator<Item = impl Into<K>>, slot: Slot<V>) -> Self {
        Self { path: path.into_iter().map(Into::into).collect(), slot }
    }

    /// Returns the place that comes before all others at `path` and below it.
    fn first_at(path: Vec<K>) -> Self {
        Self { path, slot: Slot::Counter }
    }

    /// Converts the keys of the path, and the element.
    #[cfg(feature = "named")]
    pub(crate) fn convert<L, W, E>(
        &self,
        key: impl Fn(&K) -> Result<L, E>,
        element: impl Fn(&V) -> Result<W, E>,
    ) -> Result<Place<L, W>, E> {
        let slot = match &self.slot {
            Slot::Counter => Slot::Counter,
            Slot::Register => Slot::Register,
            Slot::Element(value) => Slot::Element(element(value)?),
            Slot::End => Slot::End,
        };
        Ok(Place { path: self.path.iter().map(key).collect::<Result<_, _>>()?, slot })
    }
}

/// By path, and then by slot.
impl<K: Ord, V: Ord> Ord for Place<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        let common = self.path.len().min(other.path.len());
        let by_prefix = self.path[..common].cmp(&other.path[..common]);
        if by_prefix != Ordering::Equal {
            return by_prefix;
        }
        match self.path.len().cmp(&other.path.len()) {
            // The paths are equal.
            Ordering::Equal => self.slot.cmp(&other.slot),
            // One path is below the other one, and comes before the `End` of the shorter path.
            Ordering::Less if matches!(self.slot, Slot::End) => Ordering::Greater,
            Ordering::Greater if matches!(other.slot, Slot::End) => Ordering::Less,
            // All other slots of a path come before the paths below it.
            by_length => by_length,
        }
    }
}

impl<K: Ord, V: Ord> PartialOrd for Place<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<V> Item<V> {
    const fn value(&self) -> Option<&V> {
        match self {
            Self::Value(value) => Some(value),
            Self::Count(_) | Self::Element => None,
        }
    }
}

impl<V> Counted for Item<V> {
    fn count(&self) -> Option<&Count> {
        match self {
            Self::Count(count) => Some(count),
            Self::Value(_) | Self::Element => None,
        }
    }
}

/// Returns whether there is more than the resets of a counter.
fn is_visible<V>(entries: &[Dotted<Item<V>>]) -> bool {
    entries.iter().any(|entry| !matches!(entry.payload, Item::Count(Count::Reset { .. })))
}

/// `varint length | key, .. | u8 0 counter, 1 register, 2 element | element`
impl<K: Wire, V: Wire> Wire for Place<K, V> {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.path.len() as u64, out);
        for key in &self.path {
            key.encode(out);
        }
        match &self.slot {
            Slot::Counter => out.put_u8(0),
            Slot::Register => out.put_u8(1),
            Slot::Element(element) => {
                out.put_u8(2);
                element.encode(out);
            }
            Slot::End => unreachable!("no entry has this slot"),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let length = varint::take_count("path", 1, input)?;
        let path = (0..length).map(|_| K::decode(input)).collect::<Result<_, _>>()?;
        let slot = match input.try_get_u8()? {
            0 => Slot::Counter,
            1 => Slot::Register,
            2 => Slot::Element(V::decode(input)?),
            found => return Err(DecodeError::UnknownKind { field: "slot", found }),
        };
        Ok(Self { path, slot })
    }
}

/// `u8 0 | count`, `u8 1 | value`, or `u8 2`
impl<V: Wire> Wire for Item<V> {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Count(count) => {
                out.put_u8(0);
                count.encode(out);
            }
            Self::Value(value) => {
                out.put_u8(1);
                value.encode(out);
            }
            Self::Element => out.put_u8(2),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Count(Count::decode(input)?)),
            1 => Ok(Self::Value(V::decode(input)?)),
            2 => Ok(Self::Element),
            found => Err(DecodeError::UnknownKind { field: "item", found }),
        }
    }
}
