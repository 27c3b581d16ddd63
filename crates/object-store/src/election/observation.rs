//! Decides when the lease of another process has expired.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_clocks::Generation;
use quorate_core::Instant;

use super::lease::Lease;

/// The knowledge of one process about a lease.
///
/// A lease has expired once it has stayed the same for its ttl. The observer counts from the
/// response that first showed it, and the holder from before its write. So their clocks need only
/// run at about the same rate.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Observation {
    pub(super) lease: Option<Lease>,
    /// From this time on, no process trusts `lease`.
    pub(super) free_at: Instant,
    /// Until this time, a process may trust a write that the store has lost.
    lost_write_ends_at: Instant,
    /// Exceeds the token of `lease` only if the store was rolled back.
    pub(super) max_token: Generation,
}

/// The last observation of each election of a store. Without them, a caller that repeats short
/// campaigns would never see the lease of a dead holder expire.
#[derive(Clone, Debug, Default)]
pub struct Observations(Arc<Mutex<BTreeMap<String, Observation>>>);

impl Observation {
    /// Notes that a response at `now` shows the lease `found`.
    pub(super) fn update(&mut self, now: Instant, found: Option<Lease>) {
        if found == self.lease {
            return;
        }

        if let Some(former) = &self.lease
            && found.as_ref().is_none_or(|found| is_older(found, former))
        {
            // A restore, a failover or a deletion has lost a write that its holder may still trust.
            self.lost_write_ends_at = self.lost_write_ends_at.max(now + former.ttl);
        }

        let ttl = found.as_ref().filter(|it| it.is_held).map_or(Duration::ZERO, |it| it.ttl);
        self.free_at = self.lost_write_ends_at.max(now + ttl);
        if let Some(found) = &found {
            self.max_token = self.max_token.max(found.token);
        }
        self.lease = found;
    }
}

impl Observations {
    pub(super) fn get(&self, key: &str) -> Observation {
        self.0.lock().get(key).cloned().unwrap_or_default()
    }

    pub(super) fn insert(&self, key: &str, observation: Observation) {
        let mut observations = self.0.lock();
        observations.insert(key.to_owned(), observation);

        if observations.len() > OBSERVATIONS_MAX {
            // Dropping the older half at once keeps the cost of an insert low.
            let mut entries = Vec::from_iter(std::mem::take(&mut *observations));
            entries.sort_by_key(|(_, observation)| observation.free_at);
            observations.extend(entries.split_off(OBSERVATIONS_MAX / 2));
        }
    }
}

fn is_older(lease: &Lease, other: &Lease) -> bool {
    (lease.token, lease.revision) < (other.token, other.revision)
}

/// A campaign without an earlier observation waits for a whole ttl.
const OBSERVATIONS_MAX: usize = 4096;
