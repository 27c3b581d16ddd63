//! Sends requests to the leaders of ranges, and remembers which ones are futile.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::ClientError;
use quorate_core::{Certainty as _, Instant, Timer as _};

use super::access::Access;
use super::protocol::{LeaderRequest, LeaderResponse};
use crate::Layout;
use crate::page::read_answer;

#[derive(Debug)]
pub(super) struct Leaders {
    access: Access,
    hints: Mutex<Hints>,
}

/// A wrong hint costs a request, or a commit in two phases.
#[derive(Debug, Default)]
struct Hints {
    /// Placed keys at which ranges begin.
    boundaries: BTreeSet<Bytes>,
    boundaries_expire_at: Instant,
    is_hashed: bool,
}

impl Leaders {
    pub(super) fn new(access: Access) -> Self {
        Self { access, hints: Mutex::default() }
    }

    /// Returns [`LeaderResponse::Declined`] also if the cluster cannot serve the request.
    pub(super) async fn ask(
        &self,
        key: &Bytes,
        request: &LeaderRequest,
    ) -> Result<LeaderResponse, ClientError> {
        let response = match self.access.ask_leader(key, request).await {
            Ok(answer) => read_answer(answer)?,
            Err(ClientError::TooLarge { .. }) => LeaderResponse::Declined,
            // The requests to rows report the cause.
            Err(error) if error.is_permanent() => LeaderResponse::Declined,
            Err(error) => return Err(error),
        };

        if let LeaderResponse::ManyRanges { boundary, is_hashed } = &response {
            let mut hints = self.hints.lock();
            hints.boundaries.insert(Bytes::copy_from_slice(boundary));
            hints.is_hashed = *is_hashed;
        }
        Ok(response)
    }

    /// Returns whether no known boundary lies between `keys`.
    pub(super) fn may_share_range(&self, keys: impl Iterator<Item = impl AsRef<[u8]>>) -> bool {
        let now = self.access.runtime().now();
        let mut hints = self.hints.lock();
        // Merges remove boundaries.
        if now >= hints.boundaries_expire_at || hints.boundaries.len() > BOUNDARIES_MAX {
            hints.boundaries.clear();
            hints.boundaries_expire_at = now + BOUNDARY_LIFE;
        }

        // The place of a key does not depend on the number of ranges.
        let layout = if hints.is_hashed { Layout::hashed(1) } else { Layout::ordered() };
        let placed = Vec::from_iter(keys.filter_map(|key| layout.place(key.as_ref()).ok()));
        let Some((least, greatest)) = placed.iter().min().zip(placed.iter().max()) else {
            return false;
        };
        let between = (Bound::Excluded(least), Bound::Included(greatest));
        hints.boundaries.range::<Bytes, _>(between).next().is_none()
    }
}

const BOUNDARY_LIFE: Duration = Duration::from_secs(10);
const BOUNDARIES_MAX: usize = 4096;
