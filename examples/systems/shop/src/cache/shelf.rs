//! The entries of a shard, and the rules that keep changed prices out of them.

use std::collections::BTreeMap;

use quorate_replication::primary::Index;

use super::{Found, Lookup};
use crate::clock::WallTime;
use crate::database::AsOf;
use crate::ledger::Product;

/// The catalog bounds the number of entries, so none is evicted.
///
/// # Invariants
///
/// Each entry has the price of the log at `as_of`, or a later one.
#[derive(Debug, Default)]
pub(super) struct Shelf {
    entries: BTreeMap<u32, Filled>,
    /// The shelf has seen all changes up to here.
    as_of: AsOf,
    last_price_change: Index,
}

#[derive(Debug)]
struct Filled {
    product: Product,
    as_of: AsOf,
}

impl Shelf {
    /// Applies all changes between the last call and `as_of`.
    pub(super) fn invalidate(&mut self, as_of: AsOf, changed: &[Product]) {
        for product in changed {
            self.entries.remove(&product.id);
            self.last_price_change = self.last_price_change.max(product.version);
        }
        self.as_of = as_of;
    }

    pub(super) fn fill(&mut self, product: Product, as_of: AsOf) {
        // A change has overtaken this read. No later invalidation would remove the old price.
        if as_of.index < self.last_price_change {
            return;
        }
        // Otherwise a slow read could replace a price that a client has already seen.
        if self.entries.get(&product.id).is_none_or(|old| old.as_of.index <= as_of.index) {
            self.entries.insert(product.id, Filled { product, as_of });
        }
    }

    pub(super) fn get(&self, lookup: Lookup, now: WallTime) -> Option<Found> {
        // A shard that was suspended or cut off may have missed any change.
        self.get_of_any_age(lookup).filter(|found| !found.as_of.is_stale(now))
    }

    pub(super) fn get_of_any_age(&self, lookup: Lookup) -> Option<Found> {
        let entry = self.entries.get(&lookup.product)?;
        let as_of = if entry.as_of.index > self.as_of.index { entry.as_of } else { self.as_of };
        if as_of.index < lookup.after {
            return None;
        }
        Some(Found { product: entry.product, as_of, is_hit: true })
    }

    pub(super) const fn as_of(&self) -> AsOf {
        self.as_of
    }

    pub(super) const fn last_price_change(&self) -> Index {
        self.last_price_change
    }

    pub(super) fn entries(&self) -> u64 {
        self.entries.len() as u64
    }
}
