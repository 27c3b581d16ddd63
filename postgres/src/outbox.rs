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
//! Transactions commit in another order than they take their ids. A row therefore gets its position
//! only after its commit. A transaction that stays open delays only its own events.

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
    /// Of the relays with one name, one sends at a time. Each name gets all events, and a new name
    /// begins with the oldest one that is kept.
    pub name: String,
    /// The longest pause between two queries of the sending relay. An event waits for half of it on
    /// average. Default: 20 ms.
    pub poll_interval: Duration,
    /// The most events in a batch. Small batches limit the throughput. Batches are halved after a
    /// failure, and double again after successes. Default: 1,000.
    pub max_batch: usize,
    /// The most bytes of payloads in a batch. A longer event is sent alone. Default: 1 MiB.
    pub max_batch_bytes: usize,
    /// The time after which a call of your function is dropped, and repeated. Default: 60 s.
    pub send_timeout: Duration,
    /// The longest pause after failures. Pauses double from 20 ms. Default: 5 s.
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
    /// Events of one transaction keep their order. **For the order of a key across transactions,
    /// lock or update the row of that key before you publish.** Otherwise two transactions can
    /// publish in one order, and change the row in the other.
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
