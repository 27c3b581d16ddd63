//! A register whose latest write wins.

use std::collections::BTreeSet;

use quorate_clocks::Timestamp;

use crate::crdt::{Crdt, Value};
use crate::stamped::{Behind, Stamped, wall_time};
use crate::store::Store;

/// One value. Of concurrent writes, that with the latest time wins, then that of the greatest
/// replica id.
///
/// [`set_now`](Self::set_now) takes the time from the wall clock. [`set`](Self::set) reads no clock
/// and counts writes, so the write that was earlier by the wall clock may win. For
/// [`write`](Self::write), take the times from a [`HybridClock`](quorate_clocks::HybridClock), so
/// that each write is later than those that its writer has seen.
///
/// # Examples
///
/// ```
/// use quorate_crdt::quorate_core::Wall;
/// use quorate_crdt::{Crdt as _, LwwRegister, ReplicaId, Timestamp};
///
/// let time = |seconds: u64| Timestamp::floor(Wall(seconds * 1_000_000_000));
/// let mut color = LwwRegister::new(ReplicaId(1));
/// color.write("red", time(5))?;
/// assert!(color.write("blue", time(4)).is_err());
/// assert_eq!(color.value(), Some(&"red"));
/// # Ok::<(), quorate_crdt::Behind>(())
/// ```
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "LWW-Register")]
#[doc(alias = "last writer wins")]
pub struct LwwRegister<T> {
    store: Store<(), Stamped<T>>,
}

impl<T: Clone + Ord> LwwRegister<T> {
    /// Replaces the value, with a time that is later than that of the current one.
    ///
    /// In the module `named`, that is the wall time unless the clock is behind. Elsewhere it is a
    /// Lamport time: of two concurrent writes, that with more writes before it wins. That rule
    /// also holds after a write with a time in the future, of which the status of a node warns.
    pub fn set(&mut self, value: T) {
        let payload = Stamped::after(self.store.get(&()), self.store.time, Some(value));
        self.store.put((), payload);
    }

    /// Replaces the value, with the time of the wall clock. Of two concurrent writes, the later one
    /// wins, as far as the clocks agree. If the clock is behind the current value, the write gets a
    /// time just after that value.
    ///
    /// # Panics
    ///
    /// In the cases of [`ReplicaId::random`](crate::ReplicaId::random).
    pub fn set_now(&mut self, value: T) {
        let payload = Stamped::after(self.store.get(&()), wall_time(), Some(value));
        self.store.put((), payload);
    }

    /// Replaces the value, with a time of the caller.
    ///
    /// # Errors
    ///
    /// [`Behind`] if `time` is not later than that of the current value.
    pub fn write(&mut self, value: T, time: Timestamp) -> Result<(), Behind> {
        Stamped::check(self.store.get(&()), time)?;
        self.store.put((), Stamped { time, value: Some(value) });
        Ok(())
    }

    /// Returns the value, or `None` if nothing was written.
    #[must_use]
    pub fn value(&self) -> Option<&T> {
        Stamped::latest_value(self.store.get(&()))
    }
}

impl<T: Clone + Ord> Crdt for LwwRegister<T> {
    /// The new value.
    type Change = Option<T>;

    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change> {
        if keys.is_empty() {
            return Vec::new();
        }
        vec![self.value().cloned()]
    }
}

impl<T: Clone + Ord> Value for LwwRegister<T> {
    type Key = ();
    type Payload = Stamped<T>;

    const KIND: u8 = 7;

    fn of(store: Store<Self::Key, Self::Payload>) -> Self {
        Self { store }
    }

    fn store(&self) -> &Store<Self::Key, Self::Payload> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload> {
        &mut self.store
    }

    /// A register has no deletions.
    fn is_valid(_key: &(), _counter: u64, payload: &Stamped<T>) -> bool {
        payload.value.is_some()
    }
}
