//! Metrics of a Circuit Breaker and a Rate Limiter, in the text format of Prometheus: a counter for
//! each reason to reject a call, and the state of the breaker.
//!
//! ```text
//! cargo example resilience_metrics
//! ```

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_resilience::breaker::{Config, State};
use quorate_resilience::{CircuitBreaker, Gcra, Instant, Observer, Quota, Reason, Rejected};

/// Counts events by their names.
#[derive(Default)]
struct Counters(Mutex<BTreeMap<&'static str, u64>>);

impl Counters {
    fn add_one(&self, name: &'static str) {
        *self
            .0
            .lock()
            .expect("no thread panics while it holds the lock")
            .entry(name)
            .or_default() += 1;
    }
}

impl Observer for Counters {
    fn changed(&self, _: Instant, _: State, to: State) {
        if matches!(to, State::Open { .. }) {
            self.add_one("opened");
        }
    }

    fn rejected(&self, _: Instant, reason: Reason) {
        self.add_one(reason.as_str());
    }
}

struct Client {
    counters: Arc<Counters>,
    breaker: CircuitBreaker<Arc<Counters>>,
    quota: Gcra,
}

impl Client {
    /// Calls a server that is down from the tenth to the twentieth second.
    fn call(&self, now: Instant) -> Result<bool, Rejected> {
        // A breaker calls its observer itself. A rate limiter has none, so this line calls it.
        let cell = self.quota.check(now, 1).map_err(Rejected::from);
        cell.inspect_err(|it| self.counters.rejected(now, it.reason))?;
        let permit = self.breaker.acquire(now)?;
        let is_up = !(10..20).contains(&(now.as_nanos() / 1_000_000_000));
        if is_up {
            permit.success(now)
        } else {
            permit.failure(now)
        }
        Ok(is_up)
    }

    /// Returns the metrics, as a scrape would read them.
    fn scrape(&self, now: Instant) -> Result<String, Box<dyn Error>> {
        let mut text = String::new();
        for (name, count) in
            &*self.counters.0.lock().expect("no thread panics while it holds the lock")
        {
            writeln!(text, "calls_total{{callee=\"mail\",event=\"{name}\"}} {count}")?;
        }
        let snapshot = self.breaker.snapshot(now);
        let is_open = u8::from(snapshot.state != State::Closed);
        writeln!(text, "breaker_open{{callee=\"mail\"}} {is_open}")?;
        writeln!(text, "breaker_failed{{callee=\"mail\"}} {}", snapshot.counts.failed)?;
        Ok(text)
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let counters = Arc::new(Counters::default());
    let breaker = CircuitBreaker::new(Config::default(), Arc::clone(&counters))?;
    let quota = Gcra::new(Quota::new(80, Duration::from_secs(1), 8)?);
    let client = Client { counters, breaker, quota };
    let mut answered = 0;
    for call in 0..3_000 {
        let now = Instant::default() + Duration::from_millis(10) * call;
        answered += u32::from(client.call(now).unwrap_or(false));
        if call % 1_000 == 999 {
            println!("after {now}, {answered} calls were answered:\n{}", client.scrape(now)?);
        }
    }
    let counts = client.counters.0.lock().expect("no thread panics while it holds the lock");
    assert_eq!(counts["open"], client.breaker.snapshot(Instant::default()).rejected);
    assert!(0 < counts["opened"] && 0 < counts["rate-limited"]);
    println!("ok");
    Ok(())
}
