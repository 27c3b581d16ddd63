//! Five instances offer ten times a shared quota. The test checks the bound in every period.
//!
//! With faults, requests and answers are lost, late and repeated, callers give up, the clock of the
//! store jumps, and the store restarts empty. The clocks of the instances always drift.

use std::cell::RefCell;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join_all, pending, select};
use parking_lot::Mutex;
use quorate_resilience::quorate_core::{SplitMix64, Timer as _};
use quorate_resilience::rate::shared::{Bucket, Config, Grant, Request, Store, StoreError};
use quorate_resilience::{Instant, Quota, SharedLimiter};
use quorate_sim::{VirtualTime, VirtualTimer};

use crate::shared::down;
use crate::short_forms::{HOUR, MILLI};

pub(crate) fn with_faults(seed: u64) -> Result<String, String> {
    run(seed, Instant::default() + 4_000 * MILLI)
}

pub(crate) fn without_faults(seed: u64) -> Result<String, String> {
    run(seed, Instant::default())
}

fn run(seed: u64, faults_end: Instant) -> Result<String, String> {
    let mut random = SplitMix64::new(seed);
    let mut config =
        Config::new("api", Quota::new(1, INTERVAL, BURST).expect("the quota is valid"));
    config.batch = 1 << random.below(4);
    config.timeout = 50 * MILLI;
    config.probe_interval = 20 * MILLI;

    let time = VirtualTime::new();
    let server = Server { random, bucket: Bucket::default(), offset_micros: 0, refills: vec![] };
    let store = FaultyStore { timer: time.timer(), server: Arc::new(server.into()), faults_end };
    let instances = Vec::from_iter((0..INSTANCES).map(|id| {
        let timer = time.timer_with_drift(id * HOUR, (i64::from(id) - 2) * 10_000_000);
        SharedLimiter::with_timer(store.clone(), config.clone(), timer).expect("it is valid")
    }));

    let world = World { store, config, admitted: RefCell::default() };
    let callers = instances.iter().flat_map(|limiter| [limiter; CALLERS]);
    let results = time.run(join_all(callers.map(|limiter| world.offer(limiter))));
    results.into_iter().collect::<Result<(), _>>()?;

    world.check_upper_bound()?;
    world.check_lower_bound()?;
    let statuses = Vec::from_iter(instances.iter().map(SharedLimiter::status));
    if statuses.iter().any(|status| status.error.is_some()) {
        return Err(format!("an outage outlasts the faults: {statuses:?}"));
    }
    Ok(format!("{} admitted with {:?}: {statuses:?}", world.admitted.borrow().len(), world.config))
}

struct World {
    store: FaultyStore,
    config: Config,
    /// In the order of their ends.
    admitted: RefCell<Vec<Check>>,
}

struct Check {
    began_at: Instant,
    ended_at: Instant,
}

impl World {
    async fn offer(&self, limiter: &SharedLimiter<VirtualTimer>) -> Result<(), String> {
        let store = &self.store;
        while store.timer.now() < store.faults_end + RECOVERY + CALM {
            store.sleep_below(4 * INTERVAL).await;

            let began_at = store.timer.now();
            let give_up = async {
                if store.has_fault(20) {
                    store.sleep_below(2 * MILLI).await;
                } else {
                    pending::<()>().await;
                }
            };
            let is_admitted = matches!(
                select(pin!(limiter.check("ada")), pin!(give_up)).await,
                Either::Left((Ok(()), _))
            );

            let ended_at = store.timer.now();
            if ended_at > began_at + 3 * self.config.timeout {
                return Err(format!("a check has waited from {began_at} to {ended_at}"));
            }
            if is_admitted {
                self.admitted.borrow_mut().push(Check { began_at, ended_at });
            }
        }
        Ok(())
    }

    fn check_upper_bound(&self) -> Result<(), String> {
        let admitted = self.admitted.borrow();
        let refills = &self.store.server.lock().refills;
        for start in admitted.iter().map(|check| check.began_at) {
            for (count, last) in (1..).zip(admitted.iter().filter(|it| it.began_at >= start)) {
                let period = start..=last.ended_at;
                let bursts = 1 + refills.iter().filter(|at| period.contains(at)).count() as u128;
                // The clock of the store has whole microseconds.
                let earned = ((last.ended_at - start).as_micros() + 1) / INTERVAL.as_micros();

                let bound = bursts * u128::from(BURST) + earned + self.max_spare();
                if count > bound {
                    return Err(format!("{count} calls in {period:?}, but the bound is {bound}"));
                }
            }
        }
        Ok(())
    }

    /// Without faults, each new cell is used, is spare, or is still in the bucket.
    fn check_lower_bound(&self) -> Result<(), String> {
        let start = self.store.faults_end + RECOVERY;
        let count = self.admitted.borrow().iter().filter(|it| it.ended_at >= start).count();
        let earned = CALM.as_micros() / INTERVAL.as_micros();

        let least = earned - u128::from(BURST) - self.max_spare();
        if (count as u128) < least {
            return Err(format!("only {count} of {earned} cells were used, instead of {least}"));
        }
        Ok(())
    }

    fn max_spare(&self) -> u128 {
        (INSTANCES * (self.config.batch - 1)).into()
    }
}

#[derive(Clone)]
struct FaultyStore {
    timer: VirtualTimer,
    server: Arc<Mutex<Server>>,
    faults_end: Instant,
}

struct Server {
    random: SplitMix64,
    bucket: Bucket,
    offset_micros: u64,
    /// The times of restarts and of jumps ahead. Each allows a further burst.
    refills: Vec<Instant>,
}

impl FaultyStore {
    fn has_fault(&self, one_in: u64) -> bool {
        self.timer.now() < self.faults_end && self.server.lock().random.below(one_in) == 0
    }

    async fn sleep_below(&self, end: Duration) {
        let end = u64::try_from(end.as_micros()).expect("pauses are short");
        let pause = Duration::from_micros(self.server.lock().random.below(end));
        self.timer.sleep_until(self.timer.now() + pause).await;
    }

    /// Carries a request or an answer.
    async fn travel(&self) -> Result<(), StoreError> {
        if self.has_fault(100) {
            return pending().await;
        }
        self.sleep_below(if self.has_fault(30) { 80 * MILLI } else { 2 * MILLI }).await;
        if self.has_fault(100) { Err(down()) } else { Ok(()) }
    }

    fn apply(&self, request: &Request) -> Grant {
        let now = self.timer.now();
        let restarts = self.has_fault(300);
        let jumps = self.has_fault(100);

        let mut server = self.server.lock();
        let former_offset = server.offset_micros;
        if jumps {
            server.offset_micros = server.random.below(1 << 40);
        }
        if restarts {
            server.bucket = Bucket::default();
        }
        if restarts || server.offset_micros > former_offset {
            server.refills.push(now);
        }

        let micros = now.as_nanos() / 1_000 + server.offset_micros;
        server.bucket.take(micros, request)
    }
}

impl Store for FaultyStore {
    async fn take(&self, request: &Request) -> Result<Grant, StoreError> {
        self.travel().await?;
        if self.has_fault(50) {
            self.apply(request);
        }
        let grant = self.apply(request);
        self.travel().await?;
        Ok(grant)
    }
}

const INSTANCES: u32 = 5;
/// The callers of each instance. On average, each makes one call in two intervals.
const CALLERS: usize = 4;
const INTERVAL: Duration = Duration::from_millis(20);
const BURST: u32 = 10;
const RECOVERY: Duration = Duration::from_millis(500);
const CALM: Duration = Duration::from_secs(3);
