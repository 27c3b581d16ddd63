//! A shared rate limit, against one script for each request, on one server of Valkey or Redis.
//! `method.md` describes the rows.

use std::io;
use std::time::{Duration, Instant};

use quorate_harness::valkey::Server;
use quorate_resilience::rate::shared::redis::aio::MultiplexedConnection;
use quorate_resilience::rate::shared::{Config, RedisStore, redis};
use quorate_resilience::{Quota, SharedLimiter};
use tokio::task::JoinSet;

use crate::report::{Family, Results, peer};

pub fn run(is_quick: bool) -> io::Result<Results> {
    let server = Server::start();
    let server = server.ok_or_else(|| io::Error::other("`stores-limits` needs Valkey or Redis"))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let theirs = runtime.block_on(Side::script(&server.url())).map_err(io::Error::other)?;
    let rounds = if is_quick { 1 } else { 5 };
    let time = Duration::from_millis(if is_quick { 200 } else { 2_000 });

    let mut rows = Vec::new();
    for (name, batch) in [
        ("shared limit with batches of 100", 100),
        ("shared limit with batches of 1000", 1000),
        ("shared limit without batches", 1),
    ] {
        let ours = runtime.block_on(Side::limiter(&server.url(), batch))?;
        let mut row = Family("stores").row(
            name,
            peer("one script for each request, redis", "1", 50.0),
            rounds,
            || runtime.block_on(ours.nanoseconds_each(time)),
            || runtime.block_on(theirs.nanoseconds_each(time)),
        );

        row.note = format!("{TASKS} tasks with a key each, batch {batch}");
        if batch > 1 {
            row.note += "; only the script is exact";
            row.note_floor(5.0);
        } else {
            row.target = None;
        }
        rows.push(row);
    }
    Ok(rows.into())
}

#[derive(Clone)]
enum Side {
    Limiter(SharedLimiter),
    Script { connection: MultiplexedConnection, hash: String },
}

impl Side {
    async fn limiter(url: &str, batch: u32) -> io::Result<Self> {
        let mut config = Config::new("api", Quota::per_second(RATE));
        config.batch = batch;
        config.timeout = Duration::from_secs(30);

        let store = RedisStore::from_url(url).map_err(io::Error::other)?;
        let limiter = SharedLimiter::with_config(store, config).map_err(io::Error::other)?;
        limiter.ping().await.map_err(io::Error::other)?;
        Ok(Self::Limiter(limiter))
    }

    async fn script(url: &str) -> redis::RedisResult<Self> {
        let config = redis::AsyncConnectionConfig::new().set_response_timeout(None);
        let client = redis::Client::open(url)?;
        let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
        let hash = redis::Script::new(SCRIPT).load_async(&mut connection).await?;
        Ok(Self::Script { connection, hash })
    }

    async fn is_admitted(&mut self, key: &str) -> bool {
        match self {
            Self::Limiter(limiter) => limiter.check(key).await.is_ok(),
            Self::Script { connection, hash } => {
                let mut call = redis::cmd("EVALSHA");
                call.arg(hash.as_str())
                    .arg(1)
                    .arg(key)
                    .arg(SECOND_MICROS / RATE)
                    .arg(SECOND_MICROS);
                call.query_async::<u64>(connection).await.is_ok_and(|wait| wait == 0)
            }
        }
    }

    async fn nanoseconds_each(&self, time: Duration) -> f64 {
        let start = Instant::now();
        let mut tasks = JoinSet::new();
        for task in 0..TASKS {
            tasks.spawn(self.clone().call_until(format!("customer-{task}"), start + time));
        }

        let calls: u64 = tasks.join_all().await.into_iter().sum();
        start.elapsed().as_nanos() as f64 / calls as f64
    }

    async fn call_until(mut self, key: String, end: Instant) -> u64 {
        let mut calls = 0;
        while Instant::now() < end {
            for _ in 0..CALLS_PER_READING {
                assert!(self.is_admitted(&key).await);
            }
            calls += CALLS_PER_READING;
        }
        calls
    }
}

const TASKS: usize = 64;
/// Reading the clock would be a large part of a call that a batch admits.
const CALLS_PER_READING: u64 = 32;
/// Calls per second and key, which neither side reaches.
const RATE: u32 = 1_000_000;
const SECOND_MICROS: u32 = 1_000_000;

/// Takes the interval and the tolerance, and returns the wait, all in microseconds.
const SCRIPT: &str = "
    local time = redis.call('TIME')
    local now = time[1] * 1000000 + time[2]
    local arrival = math.max(redis.call('GET', KEYS[1]) or 0, now) + ARGV[1]
    local wait = arrival - now - ARGV[2]
    if wait > 0 then return wait end
    redis.call('SET', KEYS[1], arrival, 'PX', '2000')
    return 0";
