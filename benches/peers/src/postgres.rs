//! Sagas, the outbox and guarded requests on one PostgreSQL server, against dtmrs, DBOS, pgmq and
//! pgbench. `postgres/method.md` describes the rows.

mod dbos;
mod directory;
mod functions;
mod guard;
mod load;
mod outbox;
mod queue;
mod sagas;
mod tables;

use std::fmt::Write as _;
use std::io;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use quorate_harness::postgres::Server;
use quorate_postgres::BoxError;

use self::queue::{Acknowledgment, Queue};
use self::tables::Tables;
use crate::report::{Peer, Results, Row, median, peer, short};
use crate::rounds::Spread;

pub fn run(is_quick: bool) -> io::Result<Results> {
    let mut results = on_new_server(is_quick, compare)?;
    results.add(run_functions(is_quick)?);
    Ok(results)
}

pub fn run_functions(is_quick: bool) -> io::Result<Results> {
    on_new_server(is_quick, functions::compare).map(Results::from)
}

fn on_new_server<T>(
    is_quick: bool,
    compare: impl AsyncFnOnce(&Server, Size) -> Result<T>,
) -> io::Result<T> {
    let Some(server) = Server::with_settings(&[]) else {
        return Err(io::Error::other("the family `postgres` needs PostgreSQL and pgbench"));
    };
    let size = if is_quick { QUICK } else { FULL };
    tokio::runtime::Runtime::new()?.block_on(compare(&server, size)).map_err(io::Error::other)
}

type Result<T> = std::result::Result<T, BoxError>;

#[derive(Clone, Copy)]
struct Size {
    rounds: usize,
    /// Whole seconds, as pgbench requires.
    round_time: Duration,
    backlog_events: i64,
    sparse_events: usize,
    /// The number of finished sagas, of sent events and of keys in the filled tables.
    old_rows: i64,
    sleepers: i64,
    /// The time in which Node.js optimizes the code of DBOS.
    warm_up_time: Duration,
}

async fn compare(server: &Server, size: Size) -> Result<Results> {
    let pool = tables::connect(server).await?;
    let version: String = sqlx::query_scalar("show server_version").fetch_one(&pool).await?;
    let mut comparison = Comparison {
        size,
        empty: Tables::create(&pool, "empty", 0).await?,
        filled: Tables::create(&pool, "filled", size.old_rows).await?,
        queue: Queue::create(&pool).await?,
        rows: Vec::new(),
        slowdowns: bounds_header(&format!("with {} old rows", size.old_rows), "cost grows by"),
    };
    comparison.sagas(&server.url("postgres")).await?;
    comparison.events().await?;
    comparison.backlog().await?;
    comparison.requests(server, version.leak().split(' ').next().unwrap_or_default()).await?;
    let latencies = comparison.latencies().await?;
    pool.close().await;
    Ok(Results { rows: comparison.rows, text: comparison.slowdowns + &latencies, failure: None })
}

struct Comparison {
    size: Size,
    empty: Tables,
    filled: Tables,
    queue: Queue,
    rows: Vec<Row>,
    /// A table in Markdown.
    slowdowns: String,
}

/// Runs one round, and returns the nanoseconds for an operation.
type Side<'a, 'b> = &'a dyn Fn() -> LocalBoxFuture<'b, Result<f64>>;

impl Comparison {
    async fn sagas(&mut self, url: &str) -> Result<()> {
        let time = self.size.round_time;
        let pool = self.empty.database.pool();
        let [filled, ours, inline, embedded] = self
            .medians([
                &|| Box::pin(sagas::ours(&self.filled, sagas::CALLERS, time)),
                &|| Box::pin(sagas::ours(&self.empty, sagas::CALLERS, time)),
                &|| Box::pin(sagas::dtmrs_inline(url, pool, time)),
                &|| Box::pin(sagas::dtmrs_embedded(url, pool, time)),
            ])
            .await?;
        let name = format!("saga of 3 steps, {} callers", sagas::CALLERS);
        self.add_row(format!("{name}, embedded"), DTMRS, ours, embedded);
        self.add_row(format!("**{name}, inline**"), DTMRS, ours, inline);
        self.slowdowns += &bounded(&name, filled / ours, SLOWDOWN_MAX);
        Ok(())
    }

    async fn events(&mut self) -> Result<()> {
        let time = self.size.round_time;
        let [filled, ours, theirs] = self
            .medians([
                &|| Box::pin(outbox::stream(&self.filled, time)),
                &|| Box::pin(outbox::stream(&self.empty, time)),
                &|| Box::pin(self.queue.stream(time)),
            ])
            .await?;
        let name = format!("outbox event, {} writers", outbox::WRITERS);
        self.slowdowns += &bounded(&name, filled / ours, SLOWDOWN_MAX);
        self.add_row(name, PGMQ, ours, theirs);
        Ok(())
    }

    async fn backlog(&mut self) -> Result<()> {
        let count = self.size.backlog_events;
        let [filled, ours, archive, delete] = self
            .medians([
                &|| Box::pin(outbox::drain(&self.filled, count)),
                &|| Box::pin(outbox::drain(&self.empty, count)),
                &|| Box::pin(self.queue.drain(count, Acknowledgment::Archive)),
                &|| Box::pin(self.queue.drain(count, Acknowledgment::Delete)),
            ])
            .await?;
        let name = "event of a backlog";
        self.add_row(format!("{name}, pgmq archives"), PGMQ, ours, archive);
        self.add_row(format!("{name}, pgmq deletes"), PGMQ, ours, delete);
        self.slowdowns += &bounded(name, filled / ours, SLOWDOWN_MAX);
        Ok(())
    }

    async fn requests(&mut self, server: &Server, version: &'static str) -> Result<()> {
        let time = self.size.round_time;
        let [filled, ours, theirs] = self
            .medians([
                &|| Box::pin(guard::ours(&self.filled, time)),
                &|| Box::pin(guard::ours(&self.empty, time)),
                &|| Box::pin(guard::pgbench(server, &self.empty, time)),
            ])
            .await?;
        let name = format!("guarded request, {} clients", guard::CLIENTS);
        self.slowdowns += &bounded(&name, filled / ours, SLOWDOWN_MAX);
        self.add_row(name, Goal { peer: peer("pgbench", version, 0.8), floor: 0.5 }, ours, theirs);
        Ok(())
    }

    fn add_row(&mut self, row: String, goal: Goal, ours: f64, peer_value: f64) {
        self.rows.push(goal.row(row, &[ours], &[peer_value]));
    }

    async fn latencies(&self) -> Result<String> {
        let mut times = outbox::latencies_ms(&self.empty, self.size.sparse_events).await?;
        times.sort_by(f64::total_cmp);
        let p99 = times[(times.len() * 99).div_ceil(100) - 1];
        let mut table = bounds_header("from commit to delivery", "ms");
        table += &bounded("median", median(times), LATENCY_MS_MAX);
        _ = writeln!(table, "| 99th percentile | {} | - | |", short(p99));
        Ok(table)
    }

    /// Returns the median of each side.
    async fn medians<const N: usize>(&self, sides: [Side<'_, '_>; N]) -> Result<[f64; N]> {
        Ok(in_turns(self.size.rounds, sides).await?.map(median))
    }
}

/// Returns the times of each side. Every other round runs the sides in reverse order.
async fn in_turns<const N: usize>(
    rounds: usize,
    sides: [Side<'_, '_>; N],
) -> Result<[Vec<f64>; N]> {
    let mut times = [const { Vec::new() }; N];
    let mut order = Vec::from_iter(0..N);
    for _ in 0..rounds {
        for &side in &order {
            times[side].push(sides[side]().await?);
        }
        order.reverse();
    }
    Ok(times)
}

struct Goal {
    peer: Peer,
    /// The smallest acceptable ratio.
    floor: f64,
}

impl Goal {
    /// Returns the row for the times of all rounds.
    fn row(&self, name: String, our_times: &[f64], their_times: &[f64]) -> Row {
        let Peer { name: peer, version, target } = self.peer;
        let ours = median(our_times.to_vec());
        let peer_value = median(their_times.to_vec());
        let mut row = Row {
            family: "postgres",
            row: name,
            peer,
            version,
            unit: "ns",
            ours,
            peer_value,
            spread: Spread::of(our_times, their_times),
            target,
            note: format!("{:.0} and {:.0} a second", 1e9 / ours, 1e9 / peer_value),
        };
        row.note_floor(self.floor);
        row
    }
}

fn bounds_header(name: &str, value: &str) -> String {
    format!("\n| {name} | {value} | at most | |\n|---|---:|---:|---|\n")
}

fn bounded(name: &str, value: f64, max: f64) -> String {
    let verdict = if value <= max { "met" } else { "missed" };
    format!("| {name} | {} | {max} | {verdict} |\n", short(value))
}

const DTMRS: Goal = Goal { peer: peer("dtmrs", "0.13.0", 3.0), floor: 1.0 };
const PGMQ: Goal = Goal { peer: peer("pgmq", "0.34.0-alpha.7", 2.0), floor: 0.8 };

const SLOWDOWN_MAX: f64 = 1.5;
const LATENCY_MS_MAX: f64 = 20.0;

const FULL: Size = Size {
    rounds: 5,
    round_time: Duration::from_secs(2),
    backlog_events: 50_000,
    sparse_events: 300,
    old_rows: 1_000_000,
    sleepers: 1_000_000,
    warm_up_time: Duration::from_secs(20),
};

const QUICK: Size = Size {
    rounds: 1,
    round_time: Duration::from_secs(1),
    backlog_events: 20_000,
    sparse_events: 30,
    old_rows: 20_000,
    sleepers: 20_000,
    warm_up_time: Duration::from_secs(1),
};
