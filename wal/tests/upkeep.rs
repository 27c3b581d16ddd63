//! The schedule of the blocking work on a data directory.

use std::future::{poll_fn, ready};
use std::pin::pin;
use std::sync::{Arc, Mutex, mpsc};
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use quorate_core::{Instant, Timer};
use quorate_sim::Disk;
use quorate_wal::data_dir::{DataDir, Upkeep};
use quorate_wal::{Config, Wal};

use crate::data_dir::run_config;

/// A clock that wakes nothing. The test polls after each step.
#[derive(Clone, Default)]
struct Clock(Arc<Mutex<Instant>>);

impl Clock {
    fn advance(&self, step: Duration) {
        let mut now = self.0.lock().expect("no test has panicked");
        *now = *now + step;
    }
}

impl Timer for Clock {
    fn now(&self) -> Instant {
        *self.0.lock().expect("no test has panicked")
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        poll_fn(move |_| if self.now() >= at { Poll::Ready(()) } else { Poll::Pending })
    }
}

fn open_upkeep() -> Upkeep<Disk> {
    let disk = Disk::new();
    let (log, ..) = Wal::open_doubting(disk.clone(), Config::default()).expect("the log opens");
    Upkeep::open(DataDir::new(disk), vec![log], run_config(1)).expect("the disk works")
}

#[test]
fn an_idle_directory_gets_one_round_a_second() {
    let upkeep = open_upkeep();
    let clock = Clock::default();
    let (sender, rounds) = mpsc::channel();
    let (worker, works) = mpsc::channel();
    let blocking = |round| ready(sender.send(round)).map(Result::unwrap);
    let each_second = move || worker.send(()).unwrap();
    let mut schedule = pin!(upkeep.start(clock.clone(), blocking, each_second));

    let mut round_count = 0;
    for _ in 0..=500 {
        assert_eq!(schedule.as_mut().now_or_never(), None);
        for round in rounds.try_iter() {
            round();
            round_count += 1;
        }
        clock.advance(Duration::from_millis(10));
    }
    assert_eq!((round_count, works.try_iter().count()), (5, 5));
}

/// By then, another process may have locked the directory.
#[test]
fn a_round_that_gets_its_thread_after_the_end_does_nothing() {
    let upkeep = open_upkeep();
    let clock = Clock::default();
    let (sender, rounds) = mpsc::channel();
    let blocking = |round| ready(sender.send(round)).map(Result::unwrap);
    let each_second = || panic!("the directory was given up");
    let mut schedule = pin!(upkeep.start(clock.clone(), blocking, each_second));

    assert_eq!(schedule.as_mut().now_or_never(), None);
    clock.advance(Duration::from_secs(1));
    assert_eq!(schedule.as_mut().now_or_never(), None);
    let late_round = rounds.try_recv().expect("a round is due");

    drop(upkeep);
    late_round();
}
