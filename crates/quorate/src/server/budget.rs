//! The limits of the open requests of one part, which are the same for each kind.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::RequestError;
use quorate_transport::any_runtime::AnyRuntime;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};

/// The size of all open requests of a part. With the defaults, their number alone allows 4 GiB.
pub(crate) const OPEN_BYTES_MAX: usize = 256 << 20;

/// The room for `max_requests` short requests, or for `OPEN_BYTES_MAX` of long ones.
pub(crate) struct Budget {
    places: Arc<Semaphore>,
    max_requests: usize,
    max_wait: Duration,
}

/// Returns how many of `max_requests` places a request of `bytes` takes: at least one.
#[doc(hidden)]
#[must_use]
pub fn places_for(bytes: usize, max_requests: usize) -> usize {
    let place_bytes = OPEN_BYTES_MAX.div_ceil(max_requests.max(1));
    bytes.div_ceil(place_bytes).min(max_requests).max(1)
}

impl Budget {
    pub(crate) fn new(max_requests: usize, max_wait: Duration) -> Self {
        Self { places: Arc::new(Semaphore::new(max_requests)), max_requests, max_wait }
    }

    /// Takes the room for a request of `bytes`, until the permit is dropped. Callers get their room
    /// in the order of their calls, or `Full` after `max_wait`.
    pub(crate) async fn take(
        &self,
        bytes: usize,
        runtime: &AnyRuntime,
    ) -> Result<OwnedSemaphorePermit, RequestError> {
        let count = u32::try_from(places_for(bytes, self.max_requests)).unwrap_or(u32::MAX);

        // Most requests find room, and need no timer.
        match Arc::clone(&self.places).try_acquire_many_owned(count) {
            Ok(permit) => return Ok(permit),
            Err(TryAcquireError::Closed) => return Err(RequestError::Stopped),
            Err(TryAcquireError::NoPermits) => {}
        }
        let waiting = Arc::clone(&self.places).acquire_many_owned(count);
        let permit = runtime.within(self.max_wait, waiting).await.ok_or(RequestError::Full)?;
        permit.map_err(|_| RequestError::Stopped)
    }

    /// Refuses all waiting and further requests.
    pub(crate) fn close(&self) {
        self.places.close();
    }
}
