//! The transactional outbox: events that are sent if, and only if, their transaction commits.
//!
//! Source: Richardson, "Microservices Patterns" (2018), 3.3.7.
//!
//! ```text
//!  your transaction         one transaction of the relay          after its commit
//!  publish --> outbox ----> numbers the visible rows --> events ----> send(batch) --> sent = 9
//!              id 4, 7      in the order of their ids    position 8, 9
//! ```
//!
//! An event gets its row id just before its commit. Concurrent commits can still become visible in
//! another order, so a relay that followed the ids would skip events. Instead, the relay gives each
//! committed event a *position*. A long transaction delays only its own events.
//!
//! # Consumers
//!
//! Delivery is at least once. A consumer should store the greatest [`Event::position`] together
//! with its effects, and ignore events up to that position. If a broker splits the events into
//! partitions, store one position per partition.
//!
//! # Events that cannot be sent
//!
//! The relay halves a failing batch until it has isolated one event, which the view `relay_status`
//! shows as `failed_position`. That event blocks all later ones until it is [set
//! aside](Event::set_aside), by your code or by an operator. If an operator sends it again, it gets
//! a new position. It goes only to the same relay.
//!
//! # Failovers and restores
//!
//! The database may lose commits, so positions jump to the time in microseconds whenever a relay
//! takes over or the server restarts. Consumers therefore never mistake new events for duplicates,
//! unless the clock of the server goes back too. An event whose position was lost may arrive again,
//! with the same [`Event::id`].

mod event;
mod lineage;
mod relay;
mod sender;
mod table;

use std::time::Duration;

use sqlx::PgTransaction;

pub use self::event::Event;
pub use self::relay::Relay;
use crate::config::KEY_BYTES_MAX;
use crate::error::check_length;
use crate::{Database, Error};

/// Settings of a [`Relay`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The name of the destination. Only one relay with this name sends at a time. Every name
    /// receives all events, and a new name starts at the oldest retained event.
    pub name: String,
    /// The longest pause between two polls of the active relay. On average, this delays an event by
    /// half the interval. Default: 20 ms.
    pub poll_interval: Duration,
    /// The most events in a batch. Small batches limit the throughput. Batches are halved after a
    /// failure, and double again after successes. Default: 1,000.
    pub max_batch: usize,
    /// The most bytes of payloads in a batch. A longer event is sent alone. Default: 1 MiB.
    pub max_batch_bytes: usize,
    /// How long your send function may take before it is cancelled and retried. Default: 60 s.
    pub send_timeout: Duration,
    /// The limit of the exponential backoff after failures, which starts at 20 ms. Default: 5 s.
    pub max_pause: Duration,
}

impl Config {
    /// Returns the default settings for a destination, such as `kafka`.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            poll_interval: Duration::from_millis(20),
            max_batch: 1000,
            max_batch_bytes: 1 << 20,
            send_timeout: Duration::from_secs(60),
            max_pause: Duration::from_secs(5),
        }
    }

    fn check(&self) -> Result<(), Error> {
        check_name("name", &self.name)?;
        let shortest = self.poll_interval.min(self.send_timeout).min(self.max_pause);
        if shortest.is_zero() || self.max_batch == 0 {
            return Err(Error::Invalid("`max_batch` and the times of a relay must be above 0"));
        }
        Ok(())
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new(name),
    check: Self::check,
    required { name: String }
    readable { poll_interval: Duration, send_timeout: Duration, max_pause: Duration }
    plain { max_batch: usize, max_batch_bytes: usize }
}

impl Database {
    /// Adds an event to `tx`. A [`Relay`] sends it after the commit.
    ///
    /// Events of one transaction keep their order. If two transactions change the same row, their
    /// events have the order of those changes, whether they publish before or after them. A
    /// deferred trigger provides that, so `set constraints all immediate` turns it off.
    ///
    /// # Errors
    ///
    /// [`Error::TooLarge`] if the topic or the key exceeds 1,024 bytes, or the payload
    /// [its limit](crate::Config::max_payload_bytes). [`Error::Invalid`] for a NUL in the topic.
    #[doc(alias = "outbox")]
    pub async fn publish(
        &self,
        tx: &mut PgTransaction<'_>,
        topic: &str,
        key: impl AsRef<[u8]>,
        payload: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        check_name("topic", topic)?;
        check_length("key", key.as_ref(), KEY_BYTES_MAX)?;
        check_length("payload", payload.as_ref(), self.config().max_payload_bytes)?;

        let insert =
            sqlx::query(self.sql(PUBLISH)).bind(topic).bind(key.as_ref()).bind(payload.as_ref());
        insert.execute(&mut **tx).await.map_err(|error| self.explain(error))?;
        Ok(())
    }
}

fn check_name(what: &'static str, name: &str) -> Result<(), Error> {
    check_length(what, name.as_bytes(), KEY_BYTES_MAX)?;
    if name.contains('\0') {
        return Err(Error::Invalid("a topic or the name of a relay must have no NUL"));
    }
    Ok(())
}

const PUBLISH: &str = "insert into {schema}.outbox (topic, key, payload) values ($1, $2, $3)";
