//! The settings that all parts of the crate share.

use std::time::Duration;

use crate::Error;

/// Settings of a [`Database`](crate::Database).
///
/// A row gets its expiry when it is written, by the clock of the database. It stays valid until
/// the cleanup deletes it. A retention above 100 years counts as 100 years.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The schema of the tables: any name of 1 to 63 bytes. Services that share a database need one
    /// each. Default: `quorate`.
    pub schema: String,
    /// Whether `open` applies missing [`migrations`](crate::migrations). Default: `true`.
    pub migrates: bool,
    /// The time after which other replicas take over the sagas and the relay of a silent one, from
    /// 100 ms to 1 day. Leases are renewed, so steps may take longer. A transaction of this crate
    /// fails after half of this time. Default: 15 s.
    pub lease: Duration,
    /// The longest payload, input, output, answer or HTTP body, up to 256 MiB. Default: 1 MiB.
    pub max_payload_bytes: usize,
    /// How long an idempotency key is kept. A later repeat runs again. Default: 24 hours.
    pub key_retention: Duration,
    /// How long a barrier is kept after its last call. This must exceed the life of any saga that
    /// calls the service, also of a parked one: a later undo finds nothing to undo. Sagas expect
    /// the same value at their services, so an older saga is parked after such an undo. Default: 30
    /// days.
    pub barrier_retention: Duration,
    /// How long a finished saga is kept. Never submit its id after that. Default: 7 days.
    pub saga_retention: Duration,
    /// How long an event is kept, and longer until all relays have sent it. Default: 24 hours.
    pub event_retention: Duration,
    /// The pause before each deletion of expired rows. With `None`, only
    /// [`clean`](crate::Database::clean) deletes them. Default: 1 minute.
    pub cleanup_interval: Option<Duration>,
}

impl Config {
    pub(crate) fn check(&self) -> Result<(), Error> {
        if !(LEASE_MIN..=DAY).contains(&self.lease) {
            return Err(Error::Invalid("`lease` must be from 100 ms to 1 day"));
        }
        if self.max_payload_bytes > PAYLOAD_BYTES_MAX {
            return Err(Error::Invalid("`max_payload_bytes` must be at most 256 MiB"));
        }
        if self.cleanup_interval.is_some_and(|interval| interval.is_zero()) {
            return Err(Error::Invalid("`cleanup_interval` must be greater than 0, or `None`"));
        }
        Ok(())
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            schema: "quorate".to_owned(),
            migrates: true,
            lease: Duration::from_secs(15),
            max_payload_bytes: 1 << 20,
            key_retention: DAY,
            barrier_retention: 30 * DAY,
            saga_retention: 7 * DAY,
            event_retention: DAY,
            cleanup_interval: Some(Duration::from_secs(60)),
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::default(),
    check: |config: &Self| config.check().and_then(|()| crate::migration::quote(&config.schema)),
    readable {
        lease: Duration,
        key_retention: Duration,
        barrier_retention: Duration,
        saga_retention: Duration,
        event_retention: Duration,
        cleanup_interval: Option<Duration>,
    }
    plain { schema: String, migrates: bool, max_payload_bytes: usize }
}

/// Returns `duration` as a parameter for `make_interval(secs => ..)`, which cannot overflow.
pub(crate) fn seconds(duration: Duration) -> f64 {
    duration.min(36_500 * DAY).as_secs_f64()
}

/// The longest key, topic or name of a relay. An entry of an index has at most 2,704 bytes.
pub(crate) const KEY_BYTES_MAX: usize = 1024;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 60 * 60);

const LEASE_MIN: Duration = Duration::from_millis(100);

/// A quarter of the longest message of the protocol of PostgreSQL.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 256 << 20;
