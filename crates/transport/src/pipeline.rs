//! Requests that are sent without waiting for the responses to earlier ones.

use std::collections::BTreeMap;

/// A window of items under way, with limits in items and in bytes.
///
/// Each item that was started is reported once: as `Ok` if it is finished, and as `Err` if its
/// outcome is unknown. It keeps its place in the window until then. Operations take O(log n) time
/// for each item that they report.
///
/// ```text
/// start a b c    finish c    finish a    lose b
/// Order::Any     Ok(c)       Ok(a)       Err(b)
/// Order::Sent    -           Ok(a)       Err(b) Err(c)
/// ```
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), "Request Pipeline".
///
/// # Examples
///
/// ```
/// use quorate_transport::{Order, Pipeline};
///
/// let mut pipeline = Pipeline::new(2, 1 << 20, Order::Sent);
/// let tea = pipeline.start("tea", 3)?;
/// let milk = pipeline.start("milk", 4)?;
/// assert_eq!(pipeline.start("sugar", 5), Err("sugar")); // the window is full
/// assert_eq!(pipeline.finish(milk), []); // "milk" waits for "tea"
/// assert_eq!(pipeline.finish(tea), [Ok("tea"), Ok("milk")]);
/// # Ok::<(), &str>(())
/// ```
#[doc(alias = "request pipeline")]
#[derive(Clone, Debug)]
pub struct Pipeline<T> {
    items: BTreeMap<u64, Item<T>>,
    bytes: usize,
    max_items: usize,
    pub(crate) max_bytes: usize,
    order: Order,
    last_id: u64,
}

/// The order in which a [`Pipeline`] reports its items.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Order {
    /// Each item is reported when it is finished or lost.
    Any,
    /// A finished item is reported after all earlier ones. All items after a lost one are unknown
    /// too, because repeating only the lost one would change their order.
    Sent,
}

#[derive(Clone, Debug)]
struct Item<T> {
    value: T,
    bytes: usize,
    is_finished: bool,
}

impl<T> Pipeline<T> {
    /// Makes an empty window. An item above `max_bytes` can start only while the window is empty.
    #[must_use]
    pub fn new(max_items: usize, max_bytes: usize, order: Order) -> Self {
        Self { items: BTreeMap::new(), bytes: 0, max_items, max_bytes, order, last_id: 0 }
    }

    /// Adds `item`, whose size is `bytes`, and returns its id. Ids ascend from 1.
    ///
    /// # Errors
    ///
    /// Returns the item if the window has no room for it.
    pub fn start(&mut self, item: T, bytes: usize) -> Result<u64, T> {
        let total = self.bytes.checked_add(bytes);
        let total = total.filter(|total| *total <= self.max_bytes || self.is_empty());
        let Some(total) = total.filter(|_| self.items.len() < self.max_items) else {
            return Err(item);
        };
        self.bytes = total;
        self.last_id += 1;
        self.items.insert(self.last_id, Item { value: item, bytes, is_finished: false });
        Ok(self.last_id)
    }

    /// Notes that the item `id` is finished, and returns the items that are settled now. An id that
    /// is not in the window has no effect.
    pub fn finish(&mut self, id: u64) -> Vec<Result<T, T>> {
        if self.order == Order::Any {
            return self.remove(id).map(Ok).into_iter().collect();
        }
        if let Some(item) = self.items.get_mut(&id) {
            item.is_finished = true;
        }
        let next = || {
            let (id, _) = self.items.first_key_value().filter(|(_, item)| item.is_finished)?;
            self.remove(*id).map(Ok)
        };
        std::iter::from_fn(next).collect()
    }

    /// Notes that the item `id` will get no response, and returns the items whose outcome is now
    /// unknown. Earlier items stay under way. An id that is not in the window has no effect.
    pub fn lose(&mut self, id: u64) -> Vec<Result<T, T>> {
        let Some(lost) = self.remove(id) else { return Vec::new() };
        let later = if self.order == Order::Sent { self.remove_from(id) } else { Vec::new() };
        [lost].into_iter().chain(later).map(Err).collect()
    }

    pub(crate) fn remove(&mut self, id: u64) -> Option<T> {
        let item = self.items.remove(&id)?;
        self.bytes -= item.bytes;
        Some(item.value)
    }

    /// Undoes the last [`start`](Self::start), which has returned `id`.
    pub(crate) fn take_back(&mut self, id: u64) -> Option<T> {
        self.last_id = id - 1;
        self.remove(id)
    }

    /// Removes the items from the id `first` on.
    pub(crate) fn remove_from(&mut self, first: u64) -> Vec<T> {
        let removed = self.items.split_off(&first);
        self.bytes -= removed.values().map(|item| item.bytes).sum::<usize>();
        removed.into_values().map(|item| item.value).collect()
    }

    /// Raises the limits by these numbers.
    pub(crate) const fn widen(&mut self, items: usize, bytes: usize) {
        self.max_items = self.max_items.saturating_add(items);
        self.max_bytes = self.max_bytes.saturating_add(bytes);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}
