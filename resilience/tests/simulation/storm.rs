//! A callee is down for 30 s, and 100 clients retry. The test measures how many calls arrive.

use std::cell::RefCell;
use std::time::Duration;

use futures::future::join_all;
use quorate_resilience::breaker::Config;
use quorate_resilience::quorate_core::{SplitMix64, Timer as _};
use quorate_resilience::retry::{Allowance, Budget, Class, Policy, Retry, retry};
use quorate_resilience::{CircuitBreaker, Error, Instant};
use quorate_sim::{VirtualTime, VirtualTimer};

const SECOND: Duration = Duration::from_secs(1);
const CLIENTS: u32 = 100;
/// The calls that each client makes per second.
const CALLS: u32 = 5;
/// The `ttl` of a budget, in seconds.
const SPAN: usize = 10;
const END: usize = 80;

/// The guards of a client.
struct Stack {
    breaker: CircuitBreaker,
    budget: Budget,
}

struct World {
    timer: VirtualTimer,
    /// When the outage begins and ends.
    down: [Instant; 2],
    /// The calls that arrived in each second.
    arrived: RefCell<[u32; END]>,
    /// The calls that failed more than 20 s after the outage.
    failed_late: RefCell<u32>,
}

impl World {
    async fn answer(&self) -> Result<(), ()> {
        let now = self.timer.now();
        let second = usize::try_from(now.as_nanos() / 1_000_000_000).expect("the number is small");
        self.arrived.borrow_mut()[second.min(END - 1)] += 1;
        self.timer.sleep_until(now + Duration::from_millis(2)).await;
        if (self.down[0]..self.down[1]).contains(&now) { Err(()) } else { Ok(()) }
    }

    /// Makes a call in each second.
    async fn call_each_second(&self, stack: Option<&Stack>, mut random: SplitMix64) {
        let mut next = Instant::default() + Duration::from_millis(random.below(1_000));
        while next
            < Instant::default() + SECOND * u32::try_from(END - 1).expect("the number is small")
        {
            self.timer.sleep_until(next).await;
            let tries = Retry::new(&Policy::default(), random.next_u64(), None);
            let classify = |error: &Error<()>| match error {
                Error::Rejected(rejected) => (*rejected).into(),
                Error::Inner(()) | Error::TimedOut => Class::Transient,
            };
            let budget = stack.map(|stack| &stack.budget);
            let called = retry(&self.timer, tries, budget, classify, async |_| match stack {
                Some(stack) => stack.breaker.call(&self.timer, Result::is_err, self.answer()).await,
                None => self.answer().await.map_err(Error::Inner),
            });
            if called.await.is_err() && self.down[1] + 20 * SECOND < next {
                *self.failed_late.borrow_mut() += 1;
            }
            next = next + SECOND;
        }
    }
}

/// Returns the calls that arrive in the worst period of `SPAN` seconds, in percent of the usual
/// ones.
fn offered(seed: u64, is_guarded: bool) -> Result<u32, String> {
    let mut random = SplitMix64::new(seed);
    let time = VirtualTime::new();
    let start = 15 + random.below(10);
    let down = [start, start + 30].map(|second| Instant::from_nanos(second * 1_000_000_000));
    let arrived = RefCell::new([0; END]);
    let failed_late = RefCell::new(0);
    let world = World { timer: time.timer(), down, arrived, failed_late };
    let allowance = Allowance { minimum_per_second: 0, ..Allowance::default() };
    let config = Config { open_for_max: 10 * SECOND, ..Config::default() };
    let mut stack = || Stack {
        breaker: CircuitBreaker::new(Config { seed: random.next_u64(), ..config }, ())
            .expect("the settings are valid"),
        budget: Budget::new(allowance).expect("the settings are valid"),
    };
    let stacks: Vec<_> = (0..CLIENTS).map(|_| is_guarded.then(&mut stack)).collect();
    let callers = stacks.iter().flat_map(|stack| (0..CALLS).map(move |_| stack.as_ref()));
    let random = |caller: usize| SplitMix64::new(seed ^ (caller as u64) << 32);
    let callers = callers.enumerate().map(|(at, it)| world.call_each_second(it, random(at)));
    time.run(join_all(callers));
    if *world.failed_late.borrow() != 0 {
        return Err(format!(
            "{} calls fail, although the callee has recovered",
            world.failed_late.borrow()
        ));
    }
    let arrived = world.arrived.borrow();
    let worst = arrived.windows(SPAN).map(|span| span.iter().sum::<u32>()).max();
    Ok(worst.unwrap_or(0) * 10 / (CLIENTS * CALLS))
}

/// Returns the load with and without guards. It is an error if the guards do not limit the load, or
/// if the load is low without them.
pub(crate) fn run(seed: u64) -> Result<String, String> {
    let guarded = offered(seed, true)?;
    let bare = offered(seed, false)?;
    match (guarded, bare) {
        (..=120, 200..) => Ok(format!("{guarded} % with guards, {bare} % without")),
        _ => Err(format!("{guarded} % with guards, {bare} % without")),
    }
}
