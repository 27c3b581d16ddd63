//! Keeps the place of one transaction in the lock queue.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate::ClientError;
use quorate_core::{Instant, Runtime as _, Timer as _};

use super::Transactions;
use super::driver::Driver;
use super::key_set::Footprint;
use super::protocol::{CLAIM_LIFE_MAX, LeaderRequest, LeaderResponse};

/// A task renews the claim while this value lives, and then releases it.
#[derive(Debug)]
pub(super) struct Claim {
    claimant: Claimant,
    stop: oneshot::Sender<()>,
    released: oneshot::Receiver<()>,
}

#[derive(Clone, Debug)]
struct Claimant {
    driver: Driver,
    id: u64,
    life: Duration,
    footprint: Arc<Mutex<Footprint>>,
}

impl Claim {
    pub(super) fn spawn(transactions: &Transactions, footprint: Arc<Mutex<Footprint>>) -> Self {
        let config = transactions.config();
        let runtime = transactions.driver().runtime();
        let claimant = Claimant {
            driver: transactions.driver().clone(),
            id: runtime.random(),
            life: config.lock_life.clamp(LIFE_MIN, CLAIM_LIFE_MAX),
            footprint,
        };

        // No transaction outlasts the retention, so one that hangs loses its locks then.
        let deadline = runtime.now() + config.retention;
        let (stop, stopped) = oneshot::channel();
        let (done, released) = oneshot::channel();
        let renewer = claimant.clone();
        runtime.spawn(async move {
            renewer.keep_alive(stopped, deadline).await;
            drop(done);
        });
        Self { claimant, stop, released }
    }

    /// Waits until no earlier claim conflicts. Returns `false` if the queue is unavailable.
    pub(super) async fn acquire(&self) -> bool {
        let runtime = self.claimant.driver.runtime();
        let mut last_ahead = 0;
        let mut moved_at = runtime.now();
        while let Ok(LeaderResponse::Queued { ahead }) = self.claimant.renew().await {
            if ahead == 0 {
                return true;
            }
            if ahead != last_ahead {
                last_ahead = ahead;
                moved_at = runtime.now();
            }

            // Only the front of a moving queue polls often.
            let for_place = POLL_PER_CLAIM * u32::try_from(ahead).unwrap_or(u32::MAX);
            let for_standstill = runtime.now().saturating_duration_since(moved_at) / 8;
            runtime.sleep((for_place + for_standstill).min(POLL_MAX)).await;
        }
        false
    }

    pub(super) const fn id(&self) -> u64 {
        self.claimant.id
    }

    pub(super) async fn release(self) {
        drop(self.stop);
        // After its life, the claim has expired anyway.
        _ = self.claimant.driver.runtime().within(self.claimant.life, self.released).await;
    }
}

impl Claimant {
    async fn keep_alive(&self, mut stopped: oneshot::Receiver<()>, deadline: Instant) {
        let runtime = self.driver.runtime();
        while runtime.within(self.life / 3, &mut stopped).await.is_none() {
            if runtime.now() < deadline {
                // The next renewal repeats a failed one, and enters the queue of a new leader.
                _ = self.renew().await;
            }
        }
        _ = self.driver.leaders.ask(&Bytes::new(), &LeaderRequest::Release { id: self.id }).await;
    }

    async fn renew(&self) -> Result<LeaderResponse, ClientError> {
        let keys = self.footprint.lock().clone();
        let life_millis = u64::try_from(self.life.as_millis()).unwrap_or(u64::MAX);
        let request = LeaderRequest::Claim { id: self.id, life_millis, keys };
        self.driver.leaders.ask(&Bytes::new(), &request).await
    }
}

/// Keeps the task from spinning if `lock_life` is zero.
const LIFE_MIN: Duration = Duration::from_millis(30);
const POLL_PER_CLAIM: Duration = Duration::from_micros(500);
const POLL_MAX: Duration = Duration::from_millis(100);
