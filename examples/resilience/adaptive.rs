//! Adaptive Concurrency Limit: a service loses half of its workers for ten seconds. Its clients are
//! not informed. Two adaptive limits, Vegas and AIMD, find out how many concurrent calls the
//! service can handle.
//!
//! ```text
//! cargo example resilience_adaptive
//! ```

use std::cell::{Cell, RefCell};
use std::error::Error;
use std::time::Duration;

use futures::future::{join, join_all};
use quorate_core::{SplitMix64, Timer as _};
use quorate_resilience::adaptive::{Aimd, Limit, Vegas};
use quorate_resilience::{AdaptiveLimiter, Instant};
use quorate_sim::{VirtualTime, VirtualTimer};

const SECOND: Duration = Duration::from_secs(1);
/// The time that a worker needs for a call.
const SERVICE: Duration = Duration::from_millis(10);

struct Simulation<L> {
    timer: VirtualTimer,
    limiter: AdaptiveLimiter<L>,
    /// The time when each worker has finished its calls.
    workers: RefCell<[Instant; 40]>,
    /// The answered calls since the last measurement.
    answered: Cell<Answered>,
}

#[derive(Clone, Copy, Default)]
struct Answered {
    count: u32,
    total_time: Duration,
}

/// Returns the number of workers in a second of the simulation.
fn workers(second: u64) -> usize {
    if (10..20).contains(&second) { 20 } else { 40 }
}

impl<L: Limit> Simulation<L> {
    /// Gives a call to the worker that is free first, and waits until the call is finished.
    async fn answer(&self, now: Instant) {
        let end = {
            let count = workers(now.as_nanos() / 1_000_000_000);
            let mut workers = self.workers.borrow_mut();
            let first = workers[..count].iter_mut().min().expect("there are workers");
            *first = now.max(*first) + SERVICE;
            *first
        };
        self.timer.sleep_until(end).await;
    }

    /// Tries ten calls per second. 500 clients want more than all workers can do.
    async fn client(&self, mut random: SplitMix64) {
        while self.timer.now() < Instant::default() + 30 * SECOND {
            let pause = Duration::from_micros(random.below(200_000));
            self.timer.sleep_until(self.timer.now() + pause).await;
            let started = self.timer.now();
            let Ok(admitted) = self.limiter.acquire(started) else { continue };
            self.answer(started).await;
            admitted.succeed(self.timer.now());
            let mut answered = self.answered.get();
            answered.count += 1;
            answered.total_time += self.timer.now().saturating_duration_since(started);
            self.answered.set(answered);
        }
    }
}

/// The mean of five seconds.
struct Sample {
    calls_per_second: u32,
    latency: Duration,
}

/// Runs 500 clients for thirty seconds. Returns a sample for each five seconds.
fn run<L: Limit>(limit: L) -> Vec<Sample> {
    let time = VirtualTime::new();
    let limiter = AdaptiveLimiter::new(limit);
    let workers = RefCell::new([Instant::default(); 40]);
    let answered = Cell::default();
    let simulation = Simulation { timer: time.timer(), limiter, workers, answered };
    let measure = async {
        let mut samples = Vec::new();
        for number in 1..=6 {
            simulation.timer.sleep_until(Instant::default() + 5 * SECOND * number).await;
            let Answered { count, total_time } = simulation.answered.take();
            let latency = total_time / count.max(1);
            samples.push(Sample { calls_per_second: count / 5, latency });
        }
        samples
    };
    let clients = join_all((0..500).map(|seed| simulation.client(SplitMix64::new(seed))));
    let (_, samples) = time.run(join(clients, measure));
    samples
}

fn main() -> Result<(), Box<dyn Error>> {
    let vegas = run(Vegas::new(10, 1..=1_000, 7)?);
    let aimd = run(Aimd::new(10, 1..=1_000, 2 * SERVICE)?);
    println!("seconds  workers     Vegas              AIMD");
    for (at, (vegas, aimd)) in (0..).step_by(5).zip(vegas.iter().zip(&aimd)) {
        let [vegas_text, aimd_text] =
            [vegas, aimd].map(|it| format!("{}/s, {:.1?}", it.calls_per_second, it.latency));
        println!("{at:7}  {:7}     {vegas_text:14}     {aimd_text}", workers(at));
        let possible = u32::try_from(workers(at))? * 100;
        assert!(possible * 4 / 5 < vegas.calls_per_second, "most workers are busy");
        let latency = vegas.latency.max(aimd.latency);
        assert!(latency < 2 * SERVICE, "calls wait for less time than a worker needs for them");
    }
    println!("ok");
    Ok(())
}
