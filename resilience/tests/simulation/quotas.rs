//! Clients that want more than their quotas. The test checks every period of time.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::time::Duration;

use futures::future::{join, join_all};
use quorate_resilience::quorate_core::{SplitMix64, Timer as _};
use quorate_resilience::rate::{Keyed, KeyedError};
use quorate_resilience::{Gcra, Instant, Quota};
use quorate_sim::{VirtualTime, VirtualTimer};

const CLIENTS: usize = 12;
const END: Duration = Duration::from_secs(20);
/// The longest wait of a reservation.
const PATIENCE: Duration = Duration::from_millis(300);

/// The times at which requests arrived, and how many cells each one took.
type Arrivals = Vec<(Instant, u32)>;

struct World {
    timer: VirtualTimer,
    /// A limit for each client.
    quotas: Keyed<usize>,
    quota: Quota,
    /// A limit for all clients together, with reservations.
    shared: Gcra,
    arrived: RefCell<[Arrivals; CLIENTS]>,
    arrived_reserved: RefCell<Arrivals>,
}

impl World {
    /// Takes cells. If there are not enough, this waits as long as the error says. The cells must
    /// then be available, because each client has its own.
    async fn ask(&self, id: usize, random: &mut SplitMix64) -> Result<(), String> {
        let cells = 1 + random.below(self.quota.burst().into());
        let cells = u32::try_from(cells).expect("a burst is small");
        if let Err(error) = self.quotas.check(self.timer.now(), &id, cells) {
            let KeyedError::NotUntil(refused) = error else { return Err(error.to_string()) };
            self.sleep(refused.wait().ok_or("the burst has enough cells")?).await;
            let again = self.quotas.check(self.timer.now(), &id, cells);
            again.map_err(|error| format!("{id} was rejected again after its wait: {error}"))?;
        }
        self.arrived.borrow_mut()[id].push((self.timer.now(), cells));
        Ok(())
    }

    /// Reserves a cell and waits for it, or cancels the reservation.
    async fn reserve(&self, random: &mut SplitMix64) {
        let now = self.timer.now();
        let Ok(reservation) = self.shared.reserve(now, 1, PATIENCE) else { return };
        if random.below(8) == 0 {
            self.shared.cancel(now, reservation);
            return;
        }
        self.sleep(reservation.wait()).await;
        self.arrived_reserved.borrow_mut().push((self.timer.now(), 1));
    }

    async fn ask_often(&self, id: usize, mut random: SplitMix64) -> Result<(), String> {
        while self.pause(&mut random).await {
            self.ask(id, &mut random).await?;
        }
        Ok(())
    }

    async fn reserve_often(&self, mut random: SplitMix64) {
        while self.pause(&mut random).await {
            self.reserve(&mut random).await;
        }
    }

    /// Sleeps for a random time, and returns whether the simulation continues.
    async fn pause(&self, random: &mut SplitMix64) -> bool {
        let longest = if random.below(8) == 0 { 3_000 } else { 100 };
        self.sleep(Duration::from_millis(random.below(longest))).await;
        self.timer.now() < Instant::default() + END
    }

    async fn sleep(&self, duration: Duration) {
        self.timer.sleep_until(self.timer.now() + duration).await;
    }
}

/// Returns the number of cells that were taken, or a period in which they exceed `quota`.
fn count(quota: Quota, arrivals: &Arrivals) -> Result<u32, String> {
    for (at, (first, _)) in arrivals.iter().enumerate() {
        let mut found = 0;
        for (last, cells) in &arrivals[at..] {
            found += u128::from(*cells);
            // Waits are rounded up to a nanosecond, so the first request may be late by less than
            // one.
            let span = last.saturating_duration_since(*first) + Duration::from_nanos(1);
            let earned = span.as_nanos() * u128::from(quota.cells()) / quota.per().as_nanos();
            if u128::from(quota.burst()) + earned < found {
                return Err(format!("{found} cells within {span:?} from {first} on: {quota:?}"));
            }
        }
    }
    Ok(arrivals.iter().map(|(_, cells)| cells).sum())
}

/// Returns the number of cells that were taken. It is an error if a quota was exceeded, or if too
/// much of the shared one was not used.
pub(crate) fn run(seed: u64) -> Result<String, String> {
    let mut random = SplitMix64::new(seed);
    let mut quota = |cells| {
        let per = Duration::from_nanos(700_000_000 + random.below(600_000_000));
        let cells = cells + u32::try_from(random.below(10)).expect("it is below 10");
        let burst = 1 + u32::try_from(random.below(5)).expect("it is below 5");
        Quota::new(cells, per, burst).expect("the settings are valid")
    };
    let (quota, shared) = (quota(1), quota(5));
    let time = VirtualTime::new();
    let world = World {
        timer: time.timer(),
        quotas: Keyed::new(quota, 100, seed).map_err(|why| why.to_string())?,
        quota,
        shared: Gcra::new(shared),
        arrived: RefCell::default(),
        arrived_reserved: RefCell::default(),
    };
    let mut seed = || SplitMix64::new(random.next_u64());
    let askers: Vec<_> = (0..CLIENTS).map(|id| world.ask_often(id, seed())).collect();
    let waiters: Vec<_> = (0..CLIENTS).map(|_| world.reserve_often(seed())).collect();
    let (asked, _) = time.run(join(join_all(askers), join_all(waiters)));
    asked.into_iter().collect::<Result<(), _>>()?;

    let mut story = format!("{quota:?} for each client, {shared:?} for all\n");
    for (id, arrivals) in world.arrived.borrow().iter().enumerate() {
        writeln!(story, "client {id}: {}", count(quota, arrivals)?)
            .expect("writing to a string cannot fail");
    }
    let reserved = count(shared, &world.arrived_reserved.borrow())?;
    // The clients want more cells than there are. A cell is lost only if its reservation is
    // canceled too late.
    let most = END.as_nanos() * u128::from(shared.cells()) / shared.per().as_nanos();
    if u128::from(reserved) < most * 4 / 5 {
        return Err(format!("only {reserved} of {most} cells were used: {shared:?}"));
    }
    writeln!(story, "reserved: {reserved} of {most}").expect("writing to a string cannot fail");
    Ok(story)
}
