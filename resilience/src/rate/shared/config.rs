//! The settings of a shared limit.

use std::time::Duration;

use crate::config::{lasts, within};
use crate::{ConfigError, Quota};

/// The settings of a [`SharedLimiter`](super::SharedLimiter).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The quota of each key, for all instances together.
    pub quota: Quota,
    /// The name of the limit, such as `shop-logins`. Limiters share their buckets if they have the
    /// same store, name and quota. 1 to 256 bytes.
    pub name: String,
    /// The most cells that one caller takes from the store. Later calls use the spare ones. Large
    /// batches save requests, and loosen the [bound](super#the-bound). Stay below the burst divided
    /// by the number of instances. Calls with another cost or quota take no spare cells. Default:
    /// 1, which is exact.
    pub batch: u32,
    /// How long spare cells stay usable. A short time wastes more of them, and a long one lets old
    /// cells add to a new burst. Default: 1 s.
    pub batch_lifetime: Duration,
    /// Decides the checks while the store is down. Default: [`Outage::Refuse`].
    pub outage: Outage,
    /// How long a request may take, including a new connection. A check can wait for two requests:
    /// the one in flight, and its own. Default: 1 s.
    pub timeout: Duration,
    /// The pause after a failed request. With a short one, outages end sooner, but more checks wait
    /// for the timeout. Default: 500 ms.
    pub probe_interval: Duration,
    /// How many keys this instance remembers, at about 200 bytes plus the key. A further key
    /// replaces the oldest one, which loses its spare cells and costs a request. Default: 100,000.
    pub max_keys: u32,
}

/// How checks are decided while the store is down or silent. Spare cells and known refusals stay
/// valid in each case.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Outage {
    /// Checks fail with [`CheckError::Store`](super::CheckError::Store), so the bound holds.
    #[doc(alias = "fail closed")]
    Refuse,
    /// Calls are admitted without a limit.
    #[doc(alias = "fail open")]
    Allow,
    /// Each instance gives each key this quota, such as its share of the whole one.
    Local(Quota),
}

impl Config {
    /// Returns the defaults for the limit `name`.
    #[must_use]
    pub fn new(name: impl Into<String>, quota: Quota) -> Self {
        Self {
            quota,
            name: name.into(),
            batch: 1,
            batch_lifetime: Duration::from_secs(1),
            outage: Outage::Refuse,
            timeout: Duration::from_secs(1),
            probe_interval: Duration::from_millis(500),
            max_keys: 100_000,
        }
    }

    pub(super) fn check(&self) -> Result<(), ConfigError> {
        within("the length of name", self.name.len() as u64, 1_u32, MAX_KEY_BYTES as u64)?;
        within("batch", self.batch, 1_u32, self.quota.burst())?;
        lasts("batch_lifetime", self.batch_lifetime)?;
        lasts("timeout", self.timeout)?;
        lasts("probe_interval", self.probe_interval)?;
        within("max_keys", self.max_keys, 1_u32, u32::MAX)
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new(name, quota),
    check: Self::check,
    required { name: String, quota: Quota }
    readable { batch_lifetime: Duration, timeout: Duration, probe_interval: Duration }
    plain { batch: u32, outage: Outage, max_keys: u32 }
}

/// Enough for a mail address or a host name. Clients may choose keys, and each is kept in memory.
pub(super) const MAX_KEY_BYTES: usize = 256;
