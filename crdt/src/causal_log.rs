//! A log whose operations come after their causes.

use std::collections::BTreeSet;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

use crate::ReplicaId;
use crate::crdt::{Crdt, Value};
use crate::store::{Dotted, Store};

/// A log of operations. All copies have the same order, in which no operation comes before one that
/// its author had seen.
///
/// Use it for replicated types of your own, or for messages of a chat.
///
/// # Examples
///
/// ```
/// use quorate_crdt::{CausalLog, Crdt as _, ReplicaId};
///
/// let mut ada = CausalLog::new(ReplicaId(1));
/// ada.append("lunch?");
/// let mut bob = CausalLog::new(ReplicaId(2));
/// bob.merge(&ada);
/// bob.append("yes");
/// ada.merge(&bob);
/// assert!(ada.iter().eq(&["lunch?", "yes"]));
/// ```
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "causal broadcast")]
pub struct CausalLog<O> {
    store: Store<Position, O>,
}

/// The position of an operation. It grows from cause to effect, because the author of the effect
/// has seen more changes.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Position {
    /// The number of changes that the author had seen.
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
    seen: u64,
    by: ReplicaId,
}

impl<O: Clone + Ord> CausalLog<O> {
    /// Adds an operation at the end.
    pub fn append(&mut self, operation: O) {
        self.store.ensure_id();
        let seen = u64::try_from(self.store.seen_count()).unwrap_or(u64::MAX);
        self.store.put(Position { seen, by: self.store.id() }, operation);
    }

    /// Removes all but the last `keep` operations.
    pub fn trim(&mut self, keep: usize) {
        let count = self.store.entries().len().saturating_sub(keep);
        let old: Vec<Position> = self.store.entries().keys().take(count).copied().collect();
        self.store.remove(&old);
    }

    /// Returns the operations, each after its causes.
    pub fn iter(&self) -> impl Iterator<Item = &O> {
        self.store.entries().values().flat_map(|entries| operations(entries))
    }
}

impl<O: Clone + Ord> Crdt for CausalLog<O> {
    /// An operation that was appended.
    type Change = O;

    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change> {
        let mut changes = Vec::new();
        for position in keys {
            changes.extend(operations(self.store.get(&position)).cloned());
        }
        changes
    }
}

impl<O: Clone + Ord> Value for CausalLog<O> {
    type Key = Position;
    type Payload = O;

    const KIND: u8 = 10;

    fn of(store: Store<Self::Key, Self::Payload>) -> Self {
        Self { store }
    }

    fn store(&self) -> &Store<Self::Key, Self::Payload> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload> {
        &mut self.store
    }
}

/// Returns the operations at one position, each once. There are several only after a repair.
fn operations<O: Eq>(entries: &[Dotted<O>]) -> impl Iterator<Item = &O> {
    entries.iter().enumerate().filter_map(move |(at, entry)| {
        let is_repeated = entries[..at].iter().any(|earlier| earlier.payload == entry.payload);
        if is_repeated { None } else { Some(&entry.payload) }
    })
}

/// `varint seen | u64 replica`
impl Wire for Position {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.seen, out);
        out.put_u64_le(self.by.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { seen: varint::take("seen", input)?, by: ReplicaId(input.try_get_u64_le()?) })
    }
}
