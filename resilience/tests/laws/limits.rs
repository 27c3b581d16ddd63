//! Properties of limits, compared with simple models.

use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use quorate_core::SplitMix64;
use quorate_resilience::adaptive::{Aimd, Gradient2, Limit, Sample, Vegas};
use quorate_resilience::bulkhead::Slot;
use quorate_resilience::{Bulkhead, Gcra, Instant, Quota, Rejected};
use quorate_sim::VirtualTime;

const SECOND: Duration = Duration::from_secs(1);

pub(crate) fn at(nanos: u64) -> Instant {
    Instant::from_nanos(nanos)
}

/// An exact token bucket. Its times are in units of `1 / cells` ns, so that nothing is rounded.
#[derive(Clone, Debug)]
pub(crate) struct Exact {
    cells: u128,
    per: u128,
    burst: u128,
    arrival: u128,
}

impl Exact {
    pub(crate) fn new(cells: u32, per: Duration, burst: u32) -> Self {
        Self { cells: cells.into(), per: per.as_nanos(), burst: burst.into(), arrival: 0 }
    }

    /// Returns after how many nanoseconds `cells` are available, or `None` if they never are.
    pub(crate) fn wait(&self, now: u64, cells: u32) -> Option<u64> {
        let now = u128::from(now) * self.cells;
        let next = self.arrival.max(now) + u128::from(cells) * self.per;
        let wait = next.saturating_sub(now + self.burst * self.per).div_ceil(self.cells);
        (u128::from(cells) <= self.burst).then(|| u64::try_from(wait).expect("the time is short"))
    }

    pub(crate) fn take(&mut self, now: u64, cells: u32) {
        self.arrival =
            self.arrival.max(u128::from(now) * self.cells) + u128::from(cells) * self.per;
    }
}

/// Takes each cell as soon as it is available, and checks the time of the last one.
pub(crate) fn rates_do_not_drift(count: u64) -> Result<(), String> {
    const BURST: u32 = 10;
    for cells in [3, 7, 1_000, 700_000_000, 1_000_000_000, 1_000_000_001, 999_999_999] {
        let limit = Gcra::new(Quota::new(cells, SECOND, BURST).expect("the settings are valid"));
        let mut now = 0;
        for _ in 0..count {
            while let Err(error) = limit.check(at(now), 1) {
                now += u64::try_from(error.wait().expect("a cell becomes available").as_nanos())
                    .expect("the time is short");
            }
        }
        let count = u128::from(count);
        let cells = u128::from(cells);
        let exact = ((count - u128::from(BURST)) * SECOND.as_nanos()).div_ceil(cells);
        let Some(late) = u128::from(now).checked_sub(exact) else {
            return Err(format!("{cells}/s is too fast"));
        };
        // If the interval is not a whole number of ticks, it may be 1/8 ns too long.
        let fits = (1..=8).any(|part| (SECOND.as_nanos() * part).is_multiple_of(cells));
        let allowed = if fits { 0 } else { count / 8 + 1 };
        if allowed < late {
            return Err(format!("{count} cells at {cells}/s are {late} ns late"));
        }
    }
    Ok(())
}

/// Reserves random numbers of cells at random times, and compares each result with the exact one.
pub(crate) fn rate_is_exact(cells: u32, burst: u32, seed: u64) -> Result<(), String> {
    let limit = Gcra::new(Quota::new(cells, SECOND, burst).expect("the settings are valid"));
    let mut exact = Exact::new(cells, SECOND, burst);
    let mut random = SplitMix64::new(seed);
    let interval = 1_000_000_000 / u64::from(cells) + 1;
    let mut now = 0;
    for _ in 0..200 {
        now += random.below(3 * interval) * random.below(2);
        let wanted =
            u32::try_from(random.below(u64::from(burst) + 2)).expect("the number is small");
        let patience = random.below(2) * random.below(4 * interval);
        let wait = exact.wait(now, wanted);
        let answer = limit.reserve(at(now), wanted, Duration::from_nanos(patience));
        let (got, is_taken) = match &answer {
            Ok(reservation) => (Some(reservation.wait()), true),
            Err(refused) => (refused.wait(), false),
        };
        if got != wait.map(Duration::from_nanos)
            || is_taken != wait.is_some_and(|it| it <= patience)
        {
            return Err(format!("{wanted} at {now}: {answer:?}, expected {wait:?}"));
        }
        // A quarter of the reservations is canceled at once.
        let is_canceled = wanted != 0 && random.below(4) == 0;
        match answer {
            Ok(reservation) if is_canceled => {
                if !limit.cancel(at(now), reservation) {
                    return Err("the last reservation cannot be canceled".into());
                }
            }
            Ok(_) => exact.take(now, wanted),
            Err(_) => {}
        }
    }
    Ok(())
}

/// Returns one limit of each kind, with an initial value of 50.
fn limits(limits: RangeInclusive<u32>) -> [Box<dyn Limit>; 3] {
    let first = 50;
    [
        Box::new(Aimd::new(first, limits.clone(), SECOND).expect("the settings are valid")),
        Box::new(Vegas::new(first, limits.clone(), 7).expect("the settings are valid")),
        Box::new(Gradient2::new(first, limits).expect("the settings are valid")),
    ]
}

fn sample(millis: u64, in_flight: u32, dropped: bool) -> Sample {
    Sample { rtt: Duration::from_millis(millis), in_flight, dropped }
}

/// Checks that a limit stays the same while less than half of it is used.
pub(crate) fn an_idle_limit_stays() -> Result<(), String> {
    for mut limit in limits(1..=1_000) {
        for _ in 0..1_000 {
            let now = limit.sample(sample(10, 24, false));
            if now != 50 {
                return Err(format!("24 calls made a limit of 50 one of {now}"));
            }
        }
    }
    Ok(())
}

/// Checks that a dropped call never raises a limit, even if the callee refused it very fast.
pub(crate) fn a_drop_never_raises_a_limit() -> Result<(), String> {
    for mut limit in limits(1..=1_000) {
        for _ in 0..20 {
            limit.sample(sample(10, 1_000, false));
        }
        for _ in 0..1_000 {
            let before = limit.limit();
            let after = limit.sample(sample(1, 1_000, true));
            if before < after {
                return Err(format!("a drop made a limit of {before} one of {after}"));
            }
        }
        if 10 < limit.limit() {
            return Err(format!("the limit is {} after 1,000 drops", limit.limit()));
        }
    }
    Ok(())
}

/// Checks that a limit recovers if all calls take longer permanently, for example because the
/// callee has moved to another data center.
pub(crate) fn a_limit_recovers_on_a_longer_way() -> Result<(), String> {
    for mut limit in limits(1..=100) {
        for _ in 0..100 {
            limit.sample(sample(10, 100, false));
        }
        for _ in 0..5_000 {
            limit.sample(sample(100, 100, false));
        }
        if limit.limit() < 50 {
            return Err(format!("the limit is still {}", limit.limit()));
        }
    }
    Ok(())
}

type Entering<'a> = Pin<Box<dyn Future<Output = Result<Slot<'a>, Rejected>> + 'a>>;

/// A caller that enters the bulkhead, and whether it was woken since it was last polled.
struct Guest<'a> {
    entering: Entering<'a>,
    woken: Arc<Woken>,
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<'a> Guest<'a> {
    fn poll(&mut self) -> Poll<Result<Slot<'a>, Rejected>> {
        self.woken.0.store(false, Ordering::Relaxed);
        let waker = Waker::from(Arc::clone(&self.woken));
        self.entering.as_mut().poll(&mut Context::from_waker(&waker))
    }
}

/// Lets callers enter, wait, give up at any time and end their calls, and counts the slots.
pub(crate) fn the_number_of_slots_never_changes(seed: u64) -> Result<(), String> {
    const SLOTS: usize = 2;
    const WAITERS: usize = 4;
    let bulkhead = Bulkhead::new(2, 4).expect("the settings are valid");
    let time = VirtualTime::new();
    let timer = time.timer();
    let mut random = SplitMix64::new(seed);
    let mut draw =
        |end: usize| usize::try_from(random.below(end as u64)).expect("the number is small");
    // The waiting callers, in the order in which they arrived.
    let mut guests = Vec::<Guest<'_>>::new();
    let mut slots = Vec::new();
    for _ in 0..100 {
        match draw(6) {
            0 | 1 => {
                let until = (draw(2) == 0).then(|| time.now() + Duration::from_millis(3));
                let entering = Box::pin(bulkhead.enter(&timer, until));
                let mut guest = Guest { entering, woken: Arc::default() };
                match guest.poll() {
                    Poll::Ready(Ok(slot)) => slots.push(slot),
                    Poll::Ready(Err(_)) if guests.len() < WAITERS => {
                        return Err("a caller was rejected, but the queue was not full".into());
                    }
                    Poll::Ready(Err(_)) => {}
                    Poll::Pending => guests.push(guest),
                }
            }
            2 if !guests.is_empty() => drop(guests.remove(draw(guests.len()))),
            3 if !slots.is_empty() => drop(slots.swap_remove(draw(slots.len()))),
            4 => time.advance(Duration::from_millis(1)),
            _ => {
                // A runtime may also poll a future that was not woken.
                for mut guest in std::mem::take(&mut guests) {
                    let is_late = draw(2) == 0;
                    match if is_late { Poll::Pending } else { guest.poll() } {
                        Poll::Ready(slot) => slots.extend(slot),
                        Poll::Pending => guests.push(guest),
                    }
                }
            }
        }
        let woken = guests.iter().filter(|guest| guest.woken.0.load(Ordering::Relaxed)).count();
        if SLOTS < slots.len() {
            return Err(format!("{} slots of {SLOTS} are in use", slots.len()));
        }
        if slots.len() + woken < SLOTS && woken < guests.len() {
            let waiting = guests.len();
            let used = slots.len();
            return Err(format!("{waiting} callers wait, but only {used} slots are in use"));
        }
    }
    drop((guests, slots));
    let all: Vec<_> = std::iter::from_fn(|| bulkhead.acquire().ok()).take(SLOTS + 1).collect();
    if all.len() == SLOTS {
        Ok(())
    } else {
        Err(format!("{} of {SLOTS} slots are left", all.len()))
    }
}
