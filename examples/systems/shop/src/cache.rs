//! One shard of the cache. It fetches missing products itself, and follows the changes of prices.
//!
//! Each shard follows all changes, not only those of its own keys. A shard that gets a key back
//! after a failover therefore has no old price for it.

mod client;
mod members;
mod shelf;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_pool::quorate_membership::Cluster;
use quorate_replication::primary::Index;
use quorate_resilience::Flight;
use quorate_systems::Failure;
use quorate_transport::Tokio;
use quorate_transport::rpc::{self, Server};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument as _;

pub(crate) use self::client::Cache;
use self::shelf::Shelf;
use crate::clock::{WallTime, millis};
use crate::database::{Answer, AsOf, Database, Query, Read, decode, encode};
use crate::ledger::Product;
use crate::monitor::{Ending, Figure, Meter, Observed, Report, Status};
use crate::plan::Port;
use crate::process::Settings;
use crate::telemetry::{self, Kind};

/// Asks for a product as of the log entry `after`, or of a later one.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct Lookup {
    product: u32,
    after: Index,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Found {
    pub(crate) product: Product,
    pub(crate) as_of: AsOf,
    /// Whether the cache had the product.
    pub(crate) is_hit: bool,
}

struct Shard {
    shelf: Mutex<Shelf>,
    database: Database,
    fills: Flight<Lookup, Option<Found>>,
    cluster: Cluster,
    hits: AtomicU64,
    misses: AtomicU64,
    meter: Meter,
}

pub(crate) async fn run(settings: &Settings, meter: Meter) -> Result<(), Failure> {
    let shard = Arc::new(Shard {
        shelf: Mutex::default(),
        database: Database::connect(settings)?,
        fills: Flight::default(),
        cluster: members::join(settings)?,
        hits: AtomicU64::new(0),
        misses: AtomicU64::new(0),
        meter,
    });
    settings.monitor(Arc::clone(&shard))?;
    let served = Arc::clone(&shard);
    let service = move |request| Arc::clone(&served).serve(request);
    let _server = Server::start(Tokio, settings.ports[&Port::Service], service)?;
    shard.follow_prices().await;
    Ok(())
}

impl Shard {
    async fn follow_prices(&self) {
        loop {
            let after = self.shelf.lock().as_of().index;
            match self.database.read(after, Query::PriceChanges).await {
                Ok(Read { as_of, answer: Answer::Products(changed) }) => {
                    self.shelf.lock().invalidate(as_of, &changed);
                }
                _ => sleep(FOLLOW_PAUSE).await,
            }
        }
    }

    async fn serve(self: Arc<Self>, call: rpc::Request) -> Bytes {
        let began = Instant::now();
        let Some(lookup) = decode::<Lookup>(&call.body) else {
            self.meter.record(Ending::Refused, began.elapsed());
            return encode(&None::<Found>);
        };
        let span = telemetry::span(call.context.trace.as_ref(), "look up", Kind::Server);
        let mut found = self.shelf.lock().get(lookup, WallTime::now());
        if found.is_some() {
            self.hits.fetch_add(1, Ordering::Relaxed);
        } else {
            self.misses.fetch_add(1, Ordering::Relaxed);
            // A slow database must not make the cache look dead. The fill goes on for later calls.
            let fill = tokio::spawn(Arc::clone(&self).fill(lookup).instrument(span.clone()));
            found = timeout(FILL_WAIT_MAX, fill).await.ok().and_then(Result::ok).flatten();
            // The caller sees the age, and takes an old price only if it finds no better one.
            found = found.or_else(|| self.shelf.lock().get_of_any_age(lookup));
        }
        let ending = if found.is_some() { Ending::Ok } else { Ending::Failed };
        self.meter.record(ending, began.elapsed());
        encode(&found)
    }

    /// Concurrent misses of one product share one read.
    async fn fill(self: Arc<Self>, lookup: Lookup) -> Option<Found> {
        let after = lookup.after.max(self.shelf.lock().last_price_change());
        let read = async || {
            let read = self.database.read(after, Query::Product(lookup.product)).await.ok()?;
            let Answer::Product(Some(product)) = read.answer else { return None };
            self.shelf.lock().fill(product, read.as_of);
            Some(Found { product, as_of: read.as_of, is_hit: false })
        };
        self.fills.run(Lookup { after, ..lookup }, read).await.ok()?
    }
}

impl Observed for Shard {
    async fn report(&self) -> Report {
        let now = WallTime::now();
        let members = self.cluster.members().len() as u64;
        let shelf = self.shelf.lock();
        let status = Status {
            is_ready: !shelf.as_of().is_stale(now),
            lag_ms: shelf.as_of().lag(now).map(millis),
            upstreams: self.database.upstreams(),
            ..Status::default()
        };
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let figures = vec![
            Figure::counter("cache_hits", "Lookups that the cache answered", count(&self.hits)),
            Figure::counter("cache_misses", "Lookups in the database", count(&self.misses)),
            Figure::gauge("cache_entries", "Products in the cache", shelf.entries()),
            Figure::gauge("members", "Caches and applications that are up", members),
        ];
        Report { status, figures, meter: Some(self.meter.clone()) }
    }
}

/// Shorter than the time for which a caller waits.
const FILL_WAIT_MAX: Duration = Duration::from_millis(100);
const FOLLOW_PAUSE: Duration = Duration::from_millis(100);
