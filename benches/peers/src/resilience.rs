//! Compares the time that guards add to a call. The guarded call returns a number at once.
//!
//! Our cores get the time from the caller, and so do peers that allow it. In `short_forms`, both
//! sides read their own clocks. Each guard is created once.

mod balancers;
mod bounds;
mod breakers;
mod limits;
mod retries;
mod short_forms;

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::hint::black_box;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use futures::executor::block_on;
use tower::{Service, ServiceExt as _, service_fn};

use crate::report::{Family, Results};

/// Runs all rows, and counts allocations.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = if is_quick { 25 } else { 101 };
    let mut rows = breakers::rows(rounds);
    rows.extend(limits::rows(rounds));
    rows.extend(retries::rows(rounds));
    rows.extend(short_forms::rows(rounds));
    rows.extend(balancers::rows(rounds));
    rows.extend(bounds::rows(rounds));
    let (text, failure) = bounds::allocations();
    Ok(Results { rows, text, failure })
}

/// Returns the nanoseconds for each call, while `threads` make calls at the same time. Each thread
/// runs `calls` once, which makes as many calls as its argument says.
fn time_calls(threads: u32, calls: impl Fn(u32) + Sync) -> f64 {
    let start = Instant::now();
    if threads == 1 {
        calls(COUNT);
        return start.elapsed().as_secs_f64() * 1e9 / f64::from(COUNT);
    }
    // With more calls, the time to start a thread does not matter.
    let count = 10 * COUNT;
    thread::scope(|scope| (0..threads).for_each(|_| _ = scope.spawn(|| calls(count))));
    start.elapsed().as_secs_f64() * 1e9 / f64::from(threads * count)
}

/// The guarded call.
fn answer() -> Result<u64, Infallible> {
    Ok(black_box(7))
}

/// The guarded call as a service, for libraries that guard services.
fn service() -> impl Service<(), Response = u64, Error = Infallible, Future = Answer> + Clone + Sync
{
    service_fn(|()| ready(answer()))
}

type Answer = Ready<Result<u64, Infallible>>;

/// Makes one call after another, each once the service is ready. Returns the number of successful
/// calls.
fn serve(service: &mut impl Service<()>, count: u32) -> u32 {
    block_on(async {
        let mut answered = 0;
        for _ in 0..count {
            let Ok(ready) = service.ready().await else { continue };
            answered += u32::from(black_box(ready.call(()).await).is_ok());
        }
        answered
    })
}

/// With so few calls, most measurements end before the processor switches to another process.
const COUNT: u32 = 10_000;
const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
const FAMILY: Family = Family("resilience");
