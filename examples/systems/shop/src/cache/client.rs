//! Calls the shard that owns a product.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use quorate_pool::quorate_membership::Cluster;
use quorate_pool::{Call, Config, Pool, Stats};
use quorate_replication::primary::Index;
use quorate_systems::Failure;
use quorate_transport::Tokio;
use quorate_transport::rpc::Context;

use super::{Found, Lookup, members};
use crate::database::{decode, encode};
use crate::plan::Tier;
use crate::process::Settings;
use crate::telemetry;

#[derive(Debug)]
pub(crate) struct Cache {
    pool: Pool<Tokio>,
    _cluster: Cluster,
}

impl Cache {
    pub(crate) fn connect(settings: &Settings) -> Result<Self, Failure> {
        let cluster = members::join(settings)?;
        // Each caller reaches a shard through a relay of its own. Without relays, a shard would
        // announce its address in its metadata.
        let shards = settings.callees_in(Tier::Cache);
        let addresses: BTreeMap<_, _> =
            shards.map(|it| (it.name.gossip_id(), it.address)).collect();
        let mut config = Config::default()
            .with_address(move |member| addresses.get(&member.node).map(ToString::to_string));
        config.timeout = 2 * ATTEMPT_MAX;
        // The database is the better third attempt.
        config.retry.attempts = const { NonZeroU32::new(2).expect("2 is not 0") };
        config.retry.per_try = Some(ATTEMPT_MAX);
        config.retry.delays.base = Duration::from_millis(5);
        config.breaker.open_for_max = Duration::from_secs(2);
        Ok(Self { pool: Pool::with_config(Tokio, cluster.changes(), config)?, _cluster: cluster })
    }

    /// Returns `None` if no shard has an answer in time. The caller then asks the database.
    pub(crate) async fn get(&self, product: u32, after: Index) -> Option<Found> {
        let context = telemetry::current().map(Context::from).unwrap_or_default();
        let call = Call::new(encode(&Lookup { product, after })).key(product.to_be_bytes());
        let response = self.pool.call(call.idempotent().context(context)).await.ok()?;
        decode(&response.body)?
    }

    pub(crate) fn stats(&self) -> Stats {
        self.pool.stats()
    }
}

/// A slower shard is of no use, and its breaker moves its keys to the next one.
const ATTEMPT_MAX: Duration = Duration::from_millis(150);
