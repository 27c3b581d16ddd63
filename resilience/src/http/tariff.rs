//! The quota and the cost of a request, for both layers that limit rates.

use std::sync::Arc;

use http::request::Parts;

use super::quota_headers::QuotaHeaders;
use crate::rate::Remaining;
use crate::{Quota, Reason, Rejected};

#[derive(Clone)]
pub(super) struct Tariff {
    pub(super) quota: Arc<OfRequest<Quota>>,
    pub(super) cost: Arc<OfRequest<u32>>,
    pub(super) has_headers: bool,
}

type OfRequest<T> = dyn Fn(&Parts) -> T + Send + Sync;

impl Tariff {
    pub(super) fn new(quota: Quota) -> Self {
        Self { quota: Arc::new(move |_| quota), cost: Arc::new(|_| 1), has_headers: false }
    }

    /// Returns the headers for the response to a request that was `checked` against `quota`.
    pub(super) fn headers(
        &self,
        quota: Quota,
        checked: &Result<Remaining, Rejected>,
    ) -> Option<QuotaHeaders> {
        let remaining = match checked {
            Ok(remaining) => Some(*remaining),
            Err(Rejected { reason: Reason::RateLimited, retry_after: Some(_) }) => None,
            // The request is too large, or the store is down. Neither says what is left.
            Err(_) => return None,
        };
        self.has_headers.then_some(QuotaHeaders { quota, remaining })
    }
}
