//! Our outbox, and the consumer that it shares with pgmq.

use std::collections::HashSet;
use std::future::ready;
use std::time::{Duration, Instant};

use quorate_postgres::Database;
use quorate_postgres::outbox::{Config, Event, Relay};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::Result;
use super::load::{WAIT_MAX, nanoseconds_each, random_below, repeat};
use super::tables::Tables;

/// The ids in the received payloads. A repeat counts once.
#[derive(Clone, Default)]
pub struct Received(watch::Sender<HashSet<u64>>);

impl Received {
    pub fn add<'a>(&self, payloads: impl Iterator<Item = &'a [u8]>) {
        let id_of = |payload| String::from_utf8_lossy(payload).parse::<u64>();
        let new = payloads.map(|payload| id_of(payload).expect("a payload is a number"));
        self.0.send_modify(|ids| ids.extend(new));
    }

    pub async fn wait_for(&self, count: i64) -> Result<()> {
        let mut ids = self.0.subscribe();
        timeout(WAIT_MAX, ids.wait_for(|ids| ids.len() as i64 == count)).await??;
        Ok(())
    }
}

pub fn payload(id: u64) -> String {
    format!("{id:0128}")
}

/// Returns the nanoseconds to publish, deliver and acknowledge an event.
pub async fn stream(tables: &Tables, time: Duration) -> Result<f64> {
    tables.reset().await?;
    let received = Received::default();
    let relay = start_relay(tables, received.clone()).await?;
    let database = tables.database.clone();
    let start = Instant::now();
    let count = repeat(WRITERS, time, move |id| publish(database.clone(), id)).await?;
    received.wait_for(count).await?;
    finish(tables, relay, start, count).await
}

/// Returns the nanoseconds to deliver and acknowledge an event of a backlog.
pub async fn drain(tables: &Tables, count: i64) -> Result<f64> {
    tables.reset().await?;
    tables.execute(&BACKLOG.replace("{count}", &count.to_string())).await?;
    let received = Received::default();
    let start = Instant::now();
    let relay = start_relay(tables, received.clone()).await?;
    received.wait_for(count).await?;
    finish(tables, relay, start, count).await
}

/// Returns the time from commit to delivery for each of `count` sparse events.
pub async fn latencies_ms(tables: &Tables, count: usize) -> Result<Vec<f64>> {
    tables.reset().await?;
    let (sender, mut deliveries) = mpsc::unbounded_channel();
    let send = move |events| ready(sender.send((Instant::now(), events)).map_err(Into::into));
    let relay = Relay::start(&tables.database, Config::new("broker"), send).await?;
    let mut times = Vec::new();
    for id in 0..count as u64 {
        // Long enough for the relay to back off to its full polling interval.
        sleep(Duration::from_millis(40 + random_below(60))).await;
        publish(tables.database.clone(), id).await?;
        let committed_at = Instant::now();
        let delivery = timeout(WAIT_MAX, deliveries.recv()).await?;
        let (delivered_at, events) = delivery.expect("the relay runs");
        assert_eq!(events[0].payload, payload(id));
        times.push(delivered_at.saturating_duration_since(committed_at).as_secs_f64() * 1e3);
    }
    relay.stop().await;
    Ok(times)
}

async fn start_relay(tables: &Tables, received: Received) -> Result<Relay> {
    let send = move |events: Vec<Event>| {
        received.add(events.iter().map(|event| &event.payload[..]));
        ready(Ok(()))
    };
    Ok(Relay::start(&tables.database, Config::new("broker"), send).await?)
}

async fn publish(database: Database, id: u64) -> Result<()> {
    let mut tx = database.pool().begin().await?;
    database.publish(&mut tx, "orders", "key", payload(id)).await?;
    Ok(tx.commit().await?)
}

async fn finish(tables: &Tables, relay: Relay, start: Instant, count: i64) -> Result<f64> {
    // The time includes the stop, which acknowledges the last batch.
    relay.stop().await;
    let each = nanoseconds_each(start, count);
    assert_eq!(tables.count("{schema}.relay_status where unsent = 0").await?, 1);
    Ok(each)
}

/// Fewer than the connections of the pool, so that the consumer of pgmq never waits for one.
pub const WRITERS: usize = 16;

const BACKLOG: &str = "
    insert into {schema}.outbox (topic, key, payload)
    select 'orders', 'key', lpad(n::text, 128, '0')::bytea from generate_series(1, {count}) n;
    analyze {schema}.outbox";
