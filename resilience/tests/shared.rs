//! The shared limit in virtual time. `examples/limits` tests it with real stores.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_resilience::quorate_core::{Instant, SplitMix64, Timer};
use quorate_resilience::rate::shared::{
    Bucket, CheckError, Config, Grant, MemoryStore, Outage, Request, Store, StoreError,
};
use quorate_resilience::{Gcra, Quota, SharedLimiter};
use quorate_sim::{VirtualTime, VirtualTimer};

use crate::short_forms::{HOUR, MILLI};

#[test]
fn a_bucket_and_the_store_in_memory_agree_with_gcra() {
    let quota = Quota::new(100, SECOND, 7).unwrap();
    let time = VirtualTime::new();
    let store = MemoryStore::with_timer(time.timer());
    let gcra = Gcra::new(quota);
    let mut bucket = Bucket::default();
    let mut random = SplitMix64::new(1);

    for wanted in (0..10).cycle().take(2_000) {
        time.advance(Duration::from_micros(random.below(80_000)));
        let now = time.now();
        let request = Request::new("ada", quota, wanted);
        let grant = bucket.take(now.as_nanos() / 1_000, &request);

        let expected = (0..wanted).filter(|_| gcra.check(now, 1).is_ok()).count();
        assert_eq!(grant.cells as usize, expected);
        assert_eq!(time.run(store.take(&request)), Ok(grant));
    }
}

#[test]
fn a_jump_of_the_clock_gives_at_most_a_burst_and_locks_no_key_out() {
    let request = Request::new("ada", Quota::per_second(10), u32::MAX);
    let mut bucket = Bucket::default();
    for (micros, cells) in [(0, 10), (u64::MAX, 10), (0, 0), (99_999, 0), (100_000, 1)] {
        assert_eq!(bucket.take(micros, &request).cells, cells, "{micros}");
    }
}

#[test]
fn other_quotas_and_names_have_other_buckets() {
    let lab = Lab::new(MILLI);
    for (hours, name, key) in
        [(2, "logins", "a"), (1, "logins", "a"), (1, "mails", "a"), (1, "a:", "b"), (1, "a", ":b")]
    {
        let limiter = lab.limiter(1, |config| {
            config.quota = Quota::new(1, hours * HOUR, 1).unwrap();
            config.name = name.into();
        });
        assert_eq!(lab.admitted(&limiter, key, 2), 1, "{hours} {name} {key}");
    }
}

#[test]
fn a_limit_needs_a_name() {
    let error = SharedLimiter::new("", MemoryStore::new(), Quota::per_minute(5)).unwrap_err();
    assert_eq!(error.to_string(), "the length of name is 0, but must be from 1 to 256");
}

#[test]
fn a_call_takes_its_whole_cost_or_nothing() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(10, |config| config.batch = 1);
    let quota = limiter.quota();
    let left = |cost| lab.time.run(limiter.check_with("ada", quota, cost)).map(|it| it.cells);

    assert_eq!(left(11), Err(CheckError::TooCostly { cells: 11, max: 10 }));
    assert_eq!(limiter.status().requests, 0);
    assert_eq!(left(7), Ok(3));
    let Err(CheckError::Limited { retry_after }) = left(5) else { panic!("only 3 are left") };
    assert!((2 * HOUR - SECOND..2 * HOUR + SECOND).contains(&retry_after), "{retry_after:?}");
    assert_eq!([left(2), left(1)], [Ok(1), Ok(0)]);

    lab.time.advance(5 * HOUR);
    assert_eq!(left(5), Ok(0));
}

#[test]
fn a_key_can_have_its_own_quota() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(1, |_| {});
    let is_admitted = |quota| lab.time.run(limiter.check_with("ada", quota, 1)).is_ok();
    let admitted = |quota| (0..10).filter(|_| is_admitted(quota)).count();
    assert_eq!(lab.admitted(&limiter, "ada", 10), 1);
    assert_eq!(admitted(limiter.quota()), 0);
    assert_eq!(admitted(Quota::per_minute(3)), 3);
    assert_eq!(admitted(Quota::per_minute(2)), 0, "a change gives no new burst");
    for (cells, burst) in [(2, 9), (3, 9), (1, 9), (1, 3), (1, 9)] {
        assert_eq!(admitted(Quota::new(cells, 60 * SECOND, burst).unwrap()), 0, "{cells} {burst}");
    }
}

#[test]
fn concurrent_callers_share_a_request_and_are_served_in_order() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(20, |_| {});
    let verdicts = lab.time.run(join_all((0..30).map(|_| limiter.check("ada"))));

    assert!(verdicts[..20].iter().all(Result::is_ok));
    assert!(verdicts[20..].iter().all(Result::is_err));
    assert_eq!(limiter.status().requests, 2);
}

#[test]
fn a_caller_with_an_old_reading_of_the_clock_is_not_refused() {
    /// Stands for a thread that is preempted between the clock and the lock.
    struct Readings(Arc<Mutex<Instant>>);

    impl Timer for Readings {
        fn now(&self) -> Instant {
            *self.0.lock()
        }

        fn sleep_until(&self, _: Instant) -> impl Future<Output = ()> + Send {
            std::future::pending()
        }
    }

    let reading = Arc::default();
    let config = Config::new("api", Quota::per_minute(100));
    let timer = Readings(Arc::clone(&reading));
    let limiter = SharedLimiter::with_timer(MemoryStore::new(), config, timer).unwrap();
    for nanos in [2, 1] {
        *reading.lock() = Instant::from_nanos(nanos);
        assert_eq!(limiter.check("ada").now_or_never(), Some(Ok(())));
    }
}

#[test]
fn a_refused_key_costs_no_request_until_its_next_cell() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(1, |_| {});
    assert_eq!(lab.admitted(&limiter, "ada", 100), 1);
    assert_eq!(limiter.status().requests, 1);

    assert_eq!(lab.time.run(limiter.check("ada")), Err(CheckError::Limited { retry_after: HOUR }));
    lab.time.advance(HOUR);
    assert_eq!(lab.admitted(&limiter, "ada", 100), 1);
}

#[test]
fn a_batch_doubles_and_its_spare_cells_expire() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(100, |config| config.batch = 8);
    assert_eq!(lab.admitted(&limiter, "ada", 1 + 2 + 4 + 8 + 1), 16);
    assert_eq!(limiter.status().requests, 5);

    lab.time.advance(SECOND);
    assert_eq!(lab.admitted(&limiter, "ada", 100), 100 - 16 - 7);
}

#[test]
fn spare_cells_reach_the_bound_exactly() {
    let lab = Lab::new(MILLI);
    let instances = [(); 5].map(|()| {
        lab.limiter(100, |config| {
            config.batch = 8;
            config.batch_lifetime = 1_000 * HOUR;
        })
    });
    for limiter in &instances {
        lab.admitted(limiter, "ada", 8);
    }

    lab.time.advance(100 * HOUR);
    let admitted: usize = instances.iter().map(|it| lab.admitted(it, "ada", 200)).sum();
    assert_eq!(admitted, 100 + 5 * (8 - 1));
}

#[test]
fn rare_calls_lose_at_most_half_of_their_quota_to_batches() {
    for (pause_millis, least) in [(100, 50), (400, 50), (900, 50), (1_000, 100)] {
        let lab = Lab::new(MILLI);
        let limiter = lab.limiter(100, |config| config.batch = 100);
        for _ in 0..least {
            assert_eq!(lab.admitted(&limiter, "ada", 1), 1, "{pause_millis}");
            lab.time.advance(pause_millis * MILLI);
        }
    }
}

#[test]
fn dropped_checks_stall_no_caller_and_leave_no_spare_cells() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(100, |_| {});
    let [leader, mut heir, follower] = [(); 3].map(|()| {
        let mut check = limiter.check("ada").boxed();
        assert!((&mut check).now_or_never().is_none());
        check
    });

    drop(leader);
    assert!((&mut heir).now_or_never().is_none());
    drop(follower);
    assert_eq!(lab.time.run(heir), Ok(()));

    assert_eq!(lab.admitted(&limiter, "ada", 100), 97);
}

#[test]
fn only_probes_wait_for_a_silent_store() {
    let local = Outage::Local(Quota::new(1, HOUR, 3).unwrap());
    for (outage, expected) in [(Outage::Refuse, 0), (Outage::Allow, 10), (local, 3)] {
        let lab = Lab::new(HOUR);
        let limiter = lab.limiter(100, |config| config.outage = outage);
        let start = lab.time.now();
        assert_eq!(lab.admitted(&limiter, "ada", 10), expected);
        assert_eq!(lab.time.now(), start + SECOND);

        lab.time.advance(SECOND);
        let mut probe = limiter.check("ada").boxed();
        assert!((&mut probe).now_or_never().is_none());
        assert!(limiter.check("ada").now_or_never().is_some());

        let status = limiter.status();
        assert_eq!([status.requests, status.outages, status.outage_checks], [2, 1, 11]);
        assert_eq!(status.error, Some(StoreError::TimedOut { timeout: SECOND }));
    }
}

#[test]
fn impatient_callers_notice_a_silent_store() {
    let lab = Lab::new(HOUR);
    let limiter = lab.limiter(100, |config| config.outage = Outage::Allow);
    for _ in 0..10 {
        let mut checks = join_all(["ada", "bob"].map(|key| limiter.check(key)));
        assert!((&mut checks).now_or_never().is_none());
        lab.time.advance(100 * MILLI);
    }
    assert_eq!(limiter.check("ada").now_or_never(), Some(Ok(())));

    // A probe that is dropped at once is no further timeout, which would close its connection and
    // set the next probe.
    lab.time.advance(SECOND);
    assert_eq!(limiter.check("ada").now_or_never(), None);
    lab.time.advance(SECOND);
    assert_eq!(limiter.check("ada").now_or_never(), Some(Ok(())));
}

#[test]
fn a_misconfiguration_fails_checks_until_the_store_has_answered_once() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(100, |config| config.outage = Outage::Allow);
    let wrong = StoreError::Misconfigured { reason: "wrong password".into() };

    for (error, admitted) in
        [(Some(down()), 2), (Some(wrong.clone()), 0), (None, 2), (Some(wrong), 2)]
    {
        lab.store.fail(error.clone());
        lab.time.advance(SECOND);
        assert_eq!(lab.admitted(&limiter, "ada", 2), admitted);
        assert_eq!(limiter.status().error, error);
    }
}

#[test]
fn a_forgotten_key_keeps_its_limit() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(1, |config| config.max_keys = 2);
    let admitted = ["ada", "bob", "eve", "ada"].map(|key| lab.admitted(&limiter, key, 2));
    assert_eq!(admitted, [1, 1, 1, 0]);
    assert_eq!(limiter.status().requests, 4);
}

#[test]
fn long_keys_and_impossible_batches_are_errors() {
    let lab = Lab::new(MILLI);
    let limiter = lab.limiter(1, |_| {});
    assert_eq!(lab.time.run(limiter.check([0; 256])), Ok(()));
    let too_large = CheckError::TooLarge { bytes: 257, max: 256 };
    assert_eq!(lab.time.run(limiter.check([0; 257])), Err(too_large));

    for batch in [0, 11] {
        let mut config = Config::new("api", Quota::per_second(10));
        config.batch = batch;
        let error = SharedLimiter::with_config(MemoryStore::new(), config).unwrap_err();
        assert_eq!(error.field, "batch");
    }
}

#[test]
fn threads_get_exactly_the_burst() {
    let mut config = Config::new("api", Quota::new(1, 10 * HOUR, 1_000).unwrap());
    config.batch = 3;
    config.batch_lifetime = HOUR;
    let limiter = SharedLimiter::with_config(MemoryStore::new(), config).unwrap();
    let is_admitted = || futures::executor::block_on(limiter.check("ada")).is_ok();

    let counts = std::thread::scope(|scope| {
        let threads = [(); 4].map(|()| scope.spawn(|| (0..500).filter(|_| is_admitted()).count()));
        threads.map(|thread| thread.join().unwrap())
    });
    assert_eq!(counts.iter().sum::<usize>(), 1_000);
}

#[cfg(feature = "serde")]
#[test]
fn settings_are_read_from_a_file() {
    let text = r#"{"name": "api", "quota": {"cells": 100}, "timeout": "50ms",
        "outage": {"local": {"cells": 20}}}"#;
    let mut expected = Config::new("api", Quota::per_second(100));
    expected.timeout = 50 * MILLI;
    expected.outage = Outage::Local(Quota::per_second(20));
    assert_eq!(serde_json::from_str::<Config>(text).unwrap(), expected);
}

/// A store that takes cells at once, and answers after its latency.
#[derive(Clone)]
pub(crate) struct FakeStore {
    buckets: MemoryStore<VirtualTimer>,
    timer: VirtualTimer,
    latency: Duration,
    error: Arc<Mutex<Option<StoreError>>>,
}

impl FakeStore {
    pub(crate) fn new(time: &VirtualTime, latency: Duration) -> Self {
        let buckets = MemoryStore::with_timer(time.timer());
        Self { buckets, timer: time.timer(), latency, error: Arc::default() }
    }

    pub(crate) fn fail(&self, error: Option<StoreError>) {
        *self.error.lock() = error;
    }
}

impl Store for FakeStore {
    async fn take(&self, request: &Request) -> Result<Grant, StoreError> {
        if let Some(error) = self.error.lock().clone() {
            return Err(error);
        }
        let grant = self.buckets.take(request).await;
        self.timer.sleep_until(self.timer.now() + self.latency).await;
        grant
    }
}

pub(crate) fn down() -> StoreError {
    StoreError::Unavailable { reason: "down".into() }
}

struct Lab {
    time: VirtualTime,
    store: FakeStore,
}

impl Lab {
    fn new(latency: Duration) -> Self {
        let time = VirtualTime::new();
        Self { store: FakeStore::new(&time, latency), time }
    }

    /// Makes an instance whose buckets get one cell per hour.
    fn limiter(&self, burst: u32, adjust: impl FnOnce(&mut Config)) -> SharedLimiter<VirtualTimer> {
        let mut config =
            Config::new("api", Quota::new(1, HOUR, burst).expect("the quota is valid"));
        adjust(&mut config);
        SharedLimiter::with_timer(self.store.clone(), config, self.time.timer())
            .expect("the settings are valid")
    }

    fn admitted(&self, limiter: &SharedLimiter<VirtualTimer>, key: &str, calls: usize) -> usize {
        (0..calls).filter(|_| self.time.run(limiter.check(key)).is_ok()).count()
    }
}

const SECOND: Duration = Duration::from_secs(1);
