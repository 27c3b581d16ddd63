//! Opens the stores of the tests.

use std::time::Duration;

use quorate_harness::valkey::Server;
use quorate_postgres::Database;
use quorate_postgres::sqlx::postgres::PgPoolOptions;
use quorate_resilience::rate::shared::redis::{self, FromRedisValue};
use quorate_resilience::rate::shared::{Config, Store};
use quorate_resilience::{Quota, SharedLimiter};

pub(crate) async fn database(url: &str) -> Database {
    // The ping of the pool would meet the faults of the relay before any statement does.
    let pool = PgPoolOptions::new().test_before_acquire(false).connect_lazy(url).unwrap();
    Database::open(pool, quorate_postgres::Config::new("limits")).await.unwrap()
}

pub(crate) fn command<T: FromRedisValue>(server: &Server, words: &[&str]) -> T {
    let mut client = redis::Client::open(server.url()).unwrap();
    redis::cmd(words[0]).arg(&words[1..]).query(&mut client).unwrap()
}

/// Returns settings with which no cell is refilled and no request times out during a test.
pub(crate) fn config(burst: u32) -> Config {
    let mut config = Config::new("api", Quota::new(1, DAY, burst).unwrap());
    config.timeout = Duration::from_secs(180);
    config.probe_interval = Duration::from_nanos(1);
    config
}

pub(crate) fn limiter(store: impl Store, burst: u32) -> SharedLimiter {
    SharedLimiter::with_config(store, config(burst)).unwrap()
}

pub(crate) const DAY: Duration = Duration::from_secs(24 * 3_600);
