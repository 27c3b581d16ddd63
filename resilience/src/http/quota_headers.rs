//! The headers that tell a client its quota.

use std::time::Duration;

use http::{HeaderMap, HeaderName};

use crate::Quota;
use crate::config::nanos;
use crate::rate::Remaining;

#[derive(Clone, Copy, Debug)]
pub(super) struct QuotaHeaders {
    pub(super) quota: Quota,
    /// `None` for a rejected request.
    pub(super) remaining: Option<Remaining>,
}

impl QuotaHeaders {
    /// Sets the headers, unless an inner layer has reported a quota with less left.
    pub(super) fn write(&self, headers: &mut HeaderMap) {
        let cells = self.remaining.map_or(0, |remaining| remaining.cells);
        let inner = headers.get(REMAINING).and_then(|it| it.to_str().ok()?.parse::<u32>().ok());
        if inner.is_some_and(|inner| inner <= cells) {
            return;
        }

        headers.insert(LIMIT, self.quota.burst().into());
        headers.insert(REMAINING, cells.into());
        // A rejection has its time in `Retry-After`.
        if let Some(Remaining { full_in, .. }) = self.remaining {
            let seconds = nanos(full_in).div_ceil(nanos(Duration::from_secs(1)));
            headers.insert(RESET, seconds.into());
        }
    }
}

const LIMIT: HeaderName = HeaderName::from_static("ratelimit-limit");
const REMAINING: HeaderName = HeaderName::from_static("ratelimit-remaining");
const RESET: HeaderName = HeaderName::from_static("ratelimit-reset");
