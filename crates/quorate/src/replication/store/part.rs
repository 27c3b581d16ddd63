//! Runs a leaderless store as a *part* of a `Host`, where it shares a port, a directory and a
//! status with other services.

use quorate_replication::leaderless::{self, Condition, Refused};
use quorate_transport::directory::StartError;

use super::start::{launch, settings};
use super::{Callers, Store, visible_status};
use crate::running::{Config, Family};
use crate::server::{Host, Kind, Members, PartStatus, Value, gauge};

impl Store {
    /// Starts a replica as the part `name` of `host`. The members are fixed at the bootstrap, so a
    /// new machine takes the id of the one that it replaces. The part is ready while it is
    /// complete, and reaches a majority.
    ///
    /// The part's table in the host settings accepts `request_timeout`, `exchange_interval`,
    /// `tombstone_age`, `max_key_bytes`, `max_value_bytes`, `max_siblings`, `max_store_bytes` and
    /// `max_requests`.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(host: &Host, name: &str) -> Result<Self, StartError> {
        Self::on_with(host, name, |_| {}).await
    }

    /// Like [`on`](Self::on), but `tune` can change the defaults. The host settings override it.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on_with(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut leaderless::Config),
    ) -> Result<Self, StartError> {
        let opening = host.open_part(name, Kind { name: "store", members: Members::Fixed }).await?;
        let mut table = opening.part().settings();
        let config = Config::of_part(opening.part(), &mut table)?;

        let mut settings = settings(&config, tune)?;
        table.set("request_timeout", &mut settings.request_timeout, Value::duration)?;
        table.set("exchange_interval", &mut settings.exchange_interval, Value::duration)?;
        table.set("tombstone_age", &mut settings.tombstone_age, Value::duration)?;
        table.set("max_key_bytes", &mut settings.max_key_bytes, Value::bytes)?;
        table.set("max_value_bytes", &mut settings.max_value_bytes, Value::bytes)?;
        table.set("max_siblings", &mut settings.max_siblings, Value::count)?;
        table.set("max_store_bytes", &mut settings.max_store_bytes, |size| {
            Ok(size.bytes()? as u64)
        })?;
        table.check_rest()?;

        let store = launch(config, settings).await?;
        Ok(Self { running: store.running.attach(opening, StorePart).await?, ..store })
    }
}

/// Supplies the store's readiness and metrics to the host.
struct StorePart;

impl Family<leaderless::Store, Callers> for StorePart {
    fn describe(core: &mut leaderless::Store, _: &mut Callers, status: &mut PartStatus) {
        let store = visible_status(core);
        status.summary = format!("{} keys in {} bytes", store.keys, store.bytes);
        match store.condition {
            Condition::Outdated => status.set_unready(Refused::Outdated.to_string()),
            Condition::NoMember => status.set_unready(Refused::NoMember.to_string()),
            Condition::Complete => status.require_majority(),
            _ => status.set_unready(Refused::Refilling.to_string()),
        }
    }

    fn metrics(core: &mut leaderless::Store, _: &mut Callers) -> String {
        let store = visible_status(core);
        [
            gauge("store_keys", "Keys at this replica", store.keys as u64),
            gauge("store_bytes", "The size that `max_store_bytes` limits", store.bytes),
            gauge("store_tombstones", "Deleted keys that are still kept", store.tombstones as u64),
            gauge("store_hints", "Writes that wait for another replica", store.hints as u64),
        ]
        .concat()
    }
}
