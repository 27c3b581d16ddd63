//! The settings that all parts of the crate share.

use std::time::Duration;

use crate::Error;

/// Settings of a [`Database`](crate::Database).
///
/// The expiry of a row is set when it is written, using the database clock. An expired row stays
/// valid until the cleanup deletes it. Retention periods are capped at 100 years.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The name of the service, of 1 to 55 bytes. All its replicas have the same one. Services with
    /// other names share none of its events, keys and sagas.
    pub service: String,
    /// The schema of the tables: any name of 1 to 63 bytes. Default: `quorate_` and the service.
    pub schema: String,
    /// Whether the service takes the schema even if release 0.1 or another service has used it; see
    /// [`adopt`](Self::adopt). Default: `false`.
    pub adopts: bool,
    /// States that no other schema has rows of this service. Its first start needs this after
    /// [`Error::OtherSchema`], as beside a schema of release 0.1. Default: `false`.
    pub starts_empty: bool,
    /// Whether `open` applies missing [`migrations`](crate::migrations). Default: `true`.
    pub migrates: bool,
    /// How long other replicas wait before they take over the sagas and relays of an unresponsive
    /// replica, from 100 ms to 1 day. Leases are renewed, so steps may take longer. This crate's
    /// own transactions time out after half a lease. Default: 15 s.
    pub lease: Duration,
    /// The longest payload, input, output, answer or HTTP body, up to 256 MiB. Default: 1 MiB.
    pub max_payload_bytes: usize,
    /// How long an idempotency key is kept. A retry after that runs again. Default: 24 hours.
    pub key_retention: Duration,
    /// How long a [barrier](crate::Call) is kept after its last call. Default: 30 days.
    ///
    /// This must exceed the lifetime of any saga that calls the service, including time spent
    /// parked. Once the barrier has expired, a compensation finds no record of its step, and does
    /// nothing. Sagas assume that their services use the same value, so a saga that compensates
    /// later than this is parked for an operator to check.
    pub barrier_retention: Duration,
    /// How long a finished saga is kept. Never submit its id after that. Default: 7 days.
    pub saga_retention: Duration,
    /// How long an event is kept. It is always kept until all relays have sent it. Default: 24
    /// hours.
    pub event_retention: Duration,
    /// How often expired rows are deleted. With `None`, you have to call
    /// [`clean`](crate::Database::clean) yourself. Default: 1 minute.
    pub cleanup_interval: Option<Duration>,
}

impl Config {
    /// Returns the default settings of a service, such as `shop`.
    #[must_use]
    pub fn new(service: impl Into<String>) -> Self {
        let service = service.into();
        Self {
            schema: format!("quorate_{service}"),
            service,
            adopts: false,
            starts_empty: false,
            migrates: true,
            lease: Duration::from_secs(15),
            max_payload_bytes: PAYLOAD_BYTES_DEFAULT,
            key_retention: DAY,
            barrier_retention: 30 * DAY,
            saga_retention: 7 * DAY,
            event_retention: DAY,
            cleanup_interval: Some(Duration::from_secs(60)),
        }
    }

    /// Continues with the rows in `schema`, such as `quorate` of release 0.1, or the schema of a
    /// renamed service. Keep this call for as long as the service exists.
    ///
    /// Several services may adopt one schema. They then share its events, keys and sagas.
    #[must_use]
    pub fn adopt(self, schema: impl Into<String>) -> Self {
        Self { schema: schema.into(), adopts: true, ..self }
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        let is_blank = self.service.trim().is_empty();
        if is_blank || self.service.len() > SERVICE_BYTES_MAX || self.service.contains('\0') {
            return Err(Error::Invalid("`service` must be a name of 1 to 55 bytes, without NUL"));
        }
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

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new(service),
    check: |config: &Self| config.check().and_then(|()| crate::migration::quote(&config.schema)),
    required { service: String }
    readable {
        lease: Duration,
        key_retention: Duration,
        barrier_retention: Duration,
        saga_retention: Duration,
        event_retention: Duration,
        cleanup_interval: Option<Duration>,
    }
    plain {
        schema: String,
        adopts: bool,
        starts_empty: bool,
        migrates: bool,
        max_payload_bytes: usize,
    }
}

/// Converts `duration` for `make_interval(secs => ..)`, capped so that timestamps cannot overflow.
pub(crate) fn seconds(duration: Duration) -> f64 {
    duration.min(36_500 * DAY).as_secs_f64()
}

/// The longest key, topic or relay name. It must fit in an index entry of at most 2,704 bytes.
pub(crate) const KEY_BYTES_MAX: usize = 1024;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Leaves room for the prefix in the name of the schema.
const SERVICE_BYTES_MAX: usize = 55;

const LEASE_MIN: Duration = Duration::from_millis(100);

pub(crate) const PAYLOAD_BYTES_DEFAULT: usize = 1 << 20;

/// A quarter of the largest message in PostgreSQL's wire protocol.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 256 << 20;
