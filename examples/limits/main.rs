//! Five instances offer ten times their shared quota, for one second.
//!
//! ```text
//! cargo run -p quorate-limits                                 # in memory
//! cargo run -p quorate-limits -- node                         # on a Raft node
//! cargo run -p quorate-limits -- redis://localhost
//! cargo run -p quorate-limits -- postgres://localhost/shop
//! ```
//!
//! A second argument sets the number of instances. Processes with the same URL share the quota.
#![expect(clippy::print_stdout, reason = "the example shows its results")]

mod node;

use std::error::Error;
use std::time::Duration;

use futures::future::try_join_all;
use quorate::{Node, NodeId};
use quorate_postgres::Database;
use quorate_postgres::sqlx::PgPool;
use quorate_resilience::rate::shared::{CheckError, Config, MemoryStore, RedisStore, Store};
use quorate_resilience::{Quota, SharedLimiter};

use crate::node::NodeStore;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let url = arguments.next().unwrap_or_else(|| "memory".into());
    let instances = arguments.next().map_or(Ok(5), |count| count.parse())?;

    match url.split(':').next() {
        Some("memory") => run(MemoryStore::new(), instances).await,
        Some("redis" | "valkey") => run(RedisStore::from_url(&url)?, instances).await,
        Some("postgres" | "postgresql") => {
            let config = quorate_postgres::Config::new("limits");
            let database = Database::open(PgPool::connect(&url).await?, config).await?;
            run(database.limits()?, instances).await
        }
        Some("node") => {
            let directory = tempfile::tempdir()?;
            let members = [(NodeId(1), "127.0.0.1:0")];
            let node =
                Node::start(quorate::Config::new(NodeId(1), directory.path(), members)).await?;
            let result = run(NodeStore::new(node.clone()), instances).await;
            node.stop().await;
            result
        }
        _ => Err("pass `memory`, `node`, or a URL of Redis or PostgreSQL".into()),
    }
}

async fn run(store: impl Store + Clone, instances: u32) -> Result<(), Box<dyn Error>> {
    try_join_all((0..instances).map(|_| instance(store.clone()))).await?;
    Ok(())
}

async fn instance(store: impl Store) -> Result<(), Box<dyn Error>> {
    // book: shared-rate-limit
    // 100 calls per second for each key, for all instances together.
    let mut config = Config::new("api", Quota::per_second(100));
    config.batch = 10;
    // book: end
    // Generous, because a new Raft node holds an election first.
    config.timeout = Duration::from_secs(30);
    // book: shared-rate-limit
    let limiter = SharedLimiter::with_config(store, config)?;
    limiter.ping().await?;

    let mut admitted = 0;
    let mut ticks = tokio::time::interval(Duration::from_millis(5));
    for _ in 0..200 {
        ticks.tick().await;
        match limiter.check("customer-7").await {
            Ok(()) => admitted += 1,
            Err(CheckError::Limited { .. }) => {} // a server answers 429
            Err(error) => return Err(error.into()),
        }
    }
    // book: end

    let requests = limiter.status().requests;
    println!("{admitted} of 200 calls admitted, with {requests} requests to the store");
    Ok(())
}
