//! Refuses some requests at once, so that the others are answered in time.

use std::time::Duration;

use hyper::Method;
use quorate_core::Timer as _;
use quorate_resilience::adaptive::Aimd;
use quorate_resilience::{AdaptiveLimiter, Bulkhead, ConfigError};
use quorate_transport::Tokio;

use crate::http::{Problem, Response};
use crate::monitor::Figure;

/// Reads and writes have separate limits. During a failover of the database, writes wait although
/// no server is overloaded, and must not take the place of the pages.
pub(super) struct Admission {
    reads: AdaptiveLimiter<Aimd>,
    writes: Bulkhead,
}

impl Admission {
    /// Each read that takes longer than `slow_after` lowers the limit.
    pub(super) fn new(slow_after: Duration) -> Result<Self, ConfigError> {
        Ok(Self {
            reads: AdaptiveLimiter::new(Aimd::new(256, 32..=4096, slow_after)?),
            writes: Bulkhead::new(256, 0)?,
        })
    }

    pub(super) async fn run(
        &self,
        method: &Method,
        work: impl AsyncFnOnce() -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        let mut read = None;
        let mut _write = None;
        if method.is_safe() {
            read = Some(self.reads.acquire(Tokio.now()).map_err(|_| overloaded())?);
        } else {
            _write = Some(self.writes.acquire().map_err(|_| overloaded())?);
        }
        let result = work().await;
        if let Some(read) = read {
            // Only the time counts. A quick error is no sign of overload.
            read.succeed(Tokio.now());
        }
        result
    }

    pub(super) fn figures(&self) -> [Figure; 2] {
        let reads = self.reads.snapshot();
        let shed = reads.rejected + self.writes.snapshot().rejected;
        [
            Figure::gauge("read_limit", "Reads that may run at one time", reads.limit.into()),
            Figure::counter("shed_requests", "Requests above the limits", shed),
        ]
    }
}

fn overloaded() -> Problem {
    Problem::unavailable("the service is overloaded: try again later")
}
