//! Snowflake ids across bursts, restarts and wrong clocks.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use quorate_clocks::snowflake::IdError;
use quorate_clocks::{ManualSource, SnowflakeIds, SystemSource, Wall};

fn at(millis: u64) -> Wall {
    Wall(millis * 1_000_000)
}

/// Returns a generator that has issued all ids of the current millisecond, and the last of them.
fn used_up(clock: &ManualSource) -> (SnowflakeIds<&ManualSource>, u64) {
    let ids = SnowflakeIds::new(clock, 0, 7).unwrap();
    let last = (0..4_096).map(|_| ids.next_id().unwrap()).last().unwrap();
    (ids, last)
}

#[test]
fn a_restart_right_after_a_burst_repeats_no_id() {
    let mut last = 0;
    for burst in [200_000, 1, 1, 1, 1, 1_000] {
        let ids = SnowflakeIds::new(SystemSource::default(), 1_700_000_000_000, 7).unwrap();
        for _ in 0..burst {
            let next = ids.next_id().unwrap();
            assert!(next > last);
            last = next;
        }
    }
}

#[test]
fn threads_get_different_ids() {
    let ids = SnowflakeIds::new(SystemSource::default(), 1_700_000_000_000, 7).unwrap();
    let draw = || Vec::from_iter((0..10_000).map(|_| ids.next_id().unwrap()));
    let drawn = thread::scope(|scope| [(); 4].map(|()| scope.spawn(draw)).map(|it| it.join()));
    assert_eq!(BTreeSet::from_iter(drawn.into_iter().flat_map(Result::unwrap)).len(), 40_000);
}

#[test]
fn a_full_sequence_waits_for_the_next_millisecond() {
    let clock = ManualSource::new(at(5_000));
    let (ids, last) = used_up(&clock);
    assert_eq!(last, 5_000 << 22 | 7 << 12 | 0xfff);
    assert_eq!(ids.next_id(), Err(IdError::ClockStopped));

    let next = thread::scope(|scope| {
        let waiting = scope.spawn(|| ids.next_id());
        clock.set(at(5_001));
        waiting.join().unwrap()
    });
    assert_eq!(next, Ok(5_001 << 22 | 7 << 12));
}

#[test]
fn a_clock_that_is_set_back_by_more_than_a_second_is_an_error() {
    let clock = ManualSource::new(at(5_000));
    let ids = SnowflakeIds::new(&clock, 100, 7).unwrap();
    let first = ids.next_id().unwrap();
    clock.set(at(4_000));
    assert_eq!(ids.next_id(), Ok(first + 1));

    clock.set(at(3_999));
    let set_back = Err(IdError::ClockSetBack { by: Duration::from_millis(1_001) });
    assert_eq!(ids.next_id(), set_back);
    let restarted = SnowflakeIds::new(&clock, 100, 7).unwrap().after(first + 1);
    assert_eq!(restarted.next_id(), set_back);

    clock.set(at(5_001));
    assert!(restarted.next_id().unwrap() > first + 1);
}

#[test]
fn times_outside_of_the_69_years_are_errors() {
    let clock = ManualSource::new(at(99));
    let ids = SnowflakeIds::new(&clock, 100, 7).unwrap();
    assert_eq!(ids.next_id(), Err(IdError::ClockSetBack { by: Duration::from_millis(1) }));
    clock.set(at(100 + (1 << 41)));
    assert_eq!(ids.next_id(), Err(IdError::Exhausted));
}
