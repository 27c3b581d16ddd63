//! Hedged Requests: ten replicas pause now and then. If an answer is late, the client sends a
//! second request to another replica. A table compares the latencies with and without hedging.
//!
//! ```text
//! cargo example resilience_hedge
//! ```

use std::cell::Cell;
use std::error::Error;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::{SplitMix64, Timer as _};
use quorate_resilience::balance::RoundRobin;
use quorate_resilience::hedge::{Config, hedge};
use quorate_resilience::{Balancer as _, Endpoint, Endpoints, Hedge, Idempotent, Instant};
use quorate_sim::{VirtualTime, VirtualTimer};

const READS: u64 = 20_000;

struct Replicas {
    timer: VirtualTimer,
    endpoints: Endpoints,
    balancer: RoundRobin,
    /// The number of calls that all replicas got.
    calls: Cell<u64>,
}

impl Replicas {
    /// Answers after 5 to 10 ms, but each replica pauses for 100 ms every four seconds.
    async fn answer(&self, random: u64) -> Result<(), &'static str> {
        self.calls.set(self.calls.get() + 1);
        let now = self.timer.now();
        let pick = self.balancer.pick(&self.endpoints, now, None).ok_or("there is no replica")?;
        let phase = (now.as_nanos() / 1_000_000 + 400 * pick.node().0) % 4_000;
        let pause = Duration::from_millis(100_u64.saturating_sub(phase));
        let service = Duration::from_micros(5_000 + random % 5_000);
        self.timer.sleep_until(now + pause + service).await;
        Ok(())
    }

    /// Reads at `start`, and returns the latency.
    async fn read(
        &self,
        start: Instant,
        random: u64,
        policy: Option<&Hedge>,
    ) -> Result<Duration, &'static str> {
        self.timer.sleep_until(start).await;
        match policy {
            // `Idempotent` states that the call may be repeated. `hedge` requires it.
            Some(policy) => hedge(&self.timer, policy, Idempotent(|| self.answer(random))).await?,
            None => self.answer(random).await?,
        }
        Ok(self.timer.now().saturating_duration_since(start))
    }
}

/// Reads for a hundred seconds. Returns the p50, p99 and p99.9 of the latencies, and the number of
/// calls.
fn run(policy: Option<&Hedge>) -> Result<([Duration; 3], u64), Box<dyn Error>> {
    let time = VirtualTime::new();
    let replicas = Replicas {
        timer: time.timer(),
        endpoints: Endpoints::new((0..10).map(Endpoint::new)),
        balancer: RoundRobin::default(),
        calls: Cell::new(0),
    };
    let mut random = SplitMix64::new(7);
    let reads = (0..READS).map(|_| {
        let start = Instant::default() + Duration::from_micros(random.below(100_000_000));
        replicas.read(start, random.next_u64(), policy)
    });
    let took: Result<Vec<_>, _> = time.run(join_all(reads)).into_iter().collect();
    let mut took = took?;
    took.sort_unstable();
    Ok(([500, 990, 999].map(|part| took[took.len() * part / 1_000]), replicas.calls.get()))
}

/// Finishes all reads, although one call is never answered.
async fn outlast(timer: &VirtualTimer) -> Result<(), Box<dyn Error>> {
    let calls = Cell::new(0);
    let read_next_replica = async || {
        calls.set(calls.get() + 1);
        if calls.get() == 200 {
            std::future::pending::<()>().await;
        }
        timer.sleep_until(timer.now() + Duration::from_millis(5)).await;
        Ok::<_, &str>(42)
    };
    // book: hedged-requests
    // One `Hedge` for each method of the callee measures its latencies.
    let policy = Hedge::new(Config { percentile: 95, ..Config::default() })?;
    for _ in 0..300 {
        // `Idempotent` states that the call may run twice.
        let value = hedge(timer, &policy, Idempotent(&read_next_replica)).await?;
        assert_eq!(value, 42);
    }
    // book: end
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let hedges = Hedge::new(Config::default())?;
    println!("          p50     p99      p99.9    calls for {READS} reads");
    let [bare, hedged] = [("bare", None), ("hedged", Some(&hedges))].map(|(name, policy)| {
        let ([p50, p99, p999], calls) = run(policy)?;
        println!("{name:8}  {p50:5.1?}   {p99:6.1?}   {p999:6.1?}   {calls}");
        Ok::<_, Box<dyn Error>>((p99, calls))
    });
    let (bare, _) = bare?;
    let (hedged, calls) = hedged?;
    assert!(3 * hedged < bare, "hedging avoids most late answers");
    assert!(calls <= READS * 105 / 100, "at most 5 % of the calls are made twice");
    let time = VirtualTime::new();
    time.run(outlast(&time.timer()))?;
    println!("ok");
    Ok(())
}
