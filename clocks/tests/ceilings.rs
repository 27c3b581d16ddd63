//! Durable ceilings: how many writes they need, and that no stamp waits while the disk is fast
//! enough.

use std::time::Duration;

use quorate_clocks::hybrid::BuildError;
use quorate_clocks::{
    HybridClock, HybridState, ManualSource, ObserveError, Restart, TickError, Timestamp, Wall,
};

fn wall(millis: u64) -> Wall {
    Wall(millis * 1_000_000)
}

fn at(millis: u64) -> Timestamp {
    Timestamp::from_parts(millis, 0).expect("the value is in its range")
}

/// A clock with a ceiling, and the number of ceilings that were written.
struct Node {
    clock: HybridState,
    durable: Timestamp,
    writes: u32,
}

impl Node {
    fn start(restart: Restart, durable: Timestamp) -> Self {
        let builder = HybridState::builder().ceiling(restart).recover(durable, Timestamp::MIN);
        Self { clock: builder.state().expect("the default settings are valid"), durable, writes: 0 }
    }

    fn persist(&mut self, ceiling: Timestamp) {
        assert!(self.durable < ceiling, "{ceiling} after {}", self.durable);
        (self.durable, self.writes) = (ceiling, self.writes + 1);
        self.clock.ceiling_persisted(ceiling);
    }

    fn persist_due(&mut self, millis: u64) {
        if let Some(due) = self.clock.ceiling_due(wall(millis)) {
            self.persist(due);
        }
    }

    /// Returns a stamp. Writes a new ceiling first if necessary.
    fn stamp(&mut self, millis: u64) -> Timestamp {
        loop {
            match self.clock.tick(wall(millis)) {
                Ok(stamp) => return stamp,
                Err(TickError::CeilingReached { needed }) => self.persist(needed),
                Err(error) => panic!("{error}"),
            }
        }
    }
}

#[test]
fn a_busy_node_never_waits_and_an_idle_node_writes_nothing() {
    for (every, most) in [(1, 110), (50, 110), (250, 110)] {
        let mut node = Node::start(Restart::Jump, Timestamp::MIN);
        node.stamp(1_000);
        for millis in 1_000..11_000 {
            node.persist_due(millis);
            if millis % every == 0 {
                assert!(node.clock.tick(wall(millis)).is_ok(), "at {millis}, one each {every} ms");
            }
        }
        assert!(node.writes <= most, "{} writes in 10 s", node.writes);
        let before = node.writes;
        (11_000..71_000).for_each(|millis| node.persist_due(millis));
        assert!(node.writes <= before + 1, "{} writes while idle", node.writes - before);
    }
}

/// After a minute without stamps, the ceiling is too low. The rejected stamp makes a new one due.
#[test]
fn a_rejected_stamp_makes_a_ceiling_due() {
    let source = ManualSource::new(wall(1_000));
    let clock = HybridClock::builder(&source)
        .ceiling(Restart::Jump)
        .build()
        .expect("the settings are valid");
    clock.ceiling_persisted(clock.ceiling_due().expect("none was written"));
    let first = clock.now().expect("there is a ceiling");
    source.set(wall(61_000));
    assert!(matches!(clock.now(), Err(TickError::CeilingReached { .. })));
    clock.ceiling_persisted(clock.ceiling_due().expect("a stamp was rejected"));
    assert!(first < clock.now().expect("there is a ceiling"));
}

#[test]
fn repeated_crashes_do_not_push_a_clock_further_ahead() {
    let mut durable = Timestamp::MIN;
    let mut last = Timestamp::MIN;
    for millis in 1_000_000..1_000_020 {
        let mut node = Node::start(Restart::Jump, durable);
        node.persist_due(millis);
        let stamp = node.stamp(millis);
        assert!(last < stamp, "{stamp} after {last}");
        // A peer whose clock is as far behind as the clocks of correct nodes may be.
        let observed = HybridState::default().observe(wall(millis - 250), stamp);
        assert_eq!(observed, Ok(()), "at {millis}");
        (durable, last) = (node.durable, stamp);
    }
}

#[test]
fn a_crash_while_waiting_does_not_extend_the_wait() {
    let mut durable = at(10_000);
    let mut millis = 9_000;
    while millis <= 10_000 {
        let mut node = Node::start(Restart::Wait, durable);
        assert_eq!(node.clock.tick(wall(millis)), Err(TickError::Waiting { until: wall(10_001) }));
        node.persist_due(millis);
        durable = node.durable;
        millis += 300;
    }
    assert_eq!(durable, at(10_000), "nothing was issued above it");
    assert!(at(10_000) < Node::start(Restart::Wait, durable).stamp(millis));
}

/// Stamps may then lag behind the wall clock, by less than the window. Some fail if a sync takes
/// longer than that.
#[test]
fn with_a_slow_disk_stamps_lag_but_do_not_stop() {
    for (sync_millis, refused_most) in [(100, 0), (190, 0), (390, 3_800)] {
        let mut node = Node::start(Restart::Jump, Timestamp::MIN);
        let mut last = node.stamp(1_000);
        let mut refused = 0;
        let mut under_way: Option<(u64, Timestamp)> = None;
        for millis in 1_001..5_000 {
            if let Some((_, ceiling)) = under_way.take_if(|(done, _)| *done <= millis) {
                node.persist(ceiling);
            }
            let due = node.clock.ceiling_due(wall(millis));
            under_way = under_way.or_else(|| due.map(|due| (millis + sync_millis, due)));
            let Ok(stamp) = node.clock.tick(wall(millis)) else {
                refused += 1;
                continue;
            };
            assert!(last < stamp && millis <= stamp.millis() + 201, "{stamp} at {millis}");
            last = stamp;
        }
        assert!(refused <= refused_most, "{refused} fail with {sync_millis} ms");
        assert!(4_000 < last.millis(), "the last is {last}");
    }
}

#[test]
fn contradicting_settings_are_an_error_that_names_both_values() {
    let ms = Duration::from_millis;
    let builder = HybridState::builder;
    let refused = [
        (builder().max_ahead(Duration::ZERO), "0ns"),
        (builder().max_ahead(ms(250)), "250ms"),
        (builder().ceiling(Restart::Jump).window(ms(251)), "251ms and max_skew 250ms"),
        (builder().ceiling(Restart::Jump).max_ahead(ms(449)), "449ms"),
        (builder().ceiling(Restart::Wait).window(ms(1)), "1ms"),
        (builder().max_lead(ms(499)), "499ms"),
    ];
    for (builder, names) in refused {
        let error: BuildError = builder.state().expect_err("they exclude each other");
        assert!(error.to_string().contains(names), "{error}");
        assert!(HybridClock::builder(ManualSource::new(Wall(0))).max_ahead(ms(1)).build().is_err());
    }
    let jump = builder().ceiling(Restart::Jump);
    assert!(jump.clone().window(ms(250)).state().is_ok() && jump.max_lead(ms(500)).state().is_ok());
    assert!(builder().ceiling(Restart::Wait).window(ms(60_000)).state().is_ok());
}

/// A remote stamp is rejected if it is ahead by more than the limit, and in no other case.
#[test]
fn only_stamps_too_far_ahead_are_rejected() {
    let now = 10_000;
    for (remote, is_taken) in [
        (Timestamp::MIN, true),
        (at(1), true),
        (at(now), true),
        (at(now + 499), true),
        (Timestamp::from_u64(at(now + 501).as_u64() - 1), true),
        (at(now + 501), false),
        (Timestamp::from_u64(u64::MAX - 1), false),
        (Timestamp::MAX, false),
    ] {
        for millis in [0, now] {
            let mut clock = HybridState::default();
            clock.tick(wall(now)).expect("the clock can issue a stamp");
            let before = clock.clone();
            // Old stamps are accepted even if the wall clock was set back to 1970.
            let is_old = remote <= clock.last();
            let observed = clock.observe(wall(millis), remote);
            assert_eq!(observed.is_ok(), is_old || (is_taken && millis == now), "{remote}");
            if let Err(error) = observed {
                assert!(matches!(error, ObserveError::RemoteAhead { .. }) && clock == before);
            }
            assert!(clock.tick(wall(now)).is_ok());
        }
    }
}

#[test]
fn a_clock_too_far_ahead_of_the_wall_clock_stops() {
    let builder = HybridState::builder().max_lead(Duration::from_millis(500));
    let mut clock = builder.state().expect("the settings are valid");
    clock.tick(wall(3_600_000)).expect("the clock can issue a stamp");
    let before = clock.clone();
    let error = clock.tick(wall(0)).expect_err("it is an hour back");
    assert!(matches!(error, TickError::TooFarAhead { lead, .. } if 3_599 < lead.as_secs()));
    assert_eq!(clock, before);
    // Without a limit, it continues.
    let mut clock = HybridState::builder().max_lead(Duration::MAX).state().expect("it is valid");
    let last = clock.tick(wall(3_600_000)).expect("the clock can issue a stamp");
    assert!(last < clock.tick(wall(0)).expect("the clock can issue a stamp"));
}

#[test]
fn a_default_clock_that_has_read_a_wrong_time_stops_once_the_wall_clock_is_repaired() {
    const YEAR: u64 = 365 * 24 * 3_600_000;
    let source = ManualSource::new(wall(YEAR));
    let clock = HybridClock::builder(&source).build().expect("the defaults are valid");
    let mut state = HybridState::default();
    clock.now().expect("nothing shows that the time is wrong");
    state.tick(wall(YEAR)).expect("nothing shows that the time is wrong");

    for (millis, is_too_far) in [(3_600_000, true), (YEAR - 60_001, true), (YEAR - 60_000, false)] {
        source.set(wall(millis));
        for outcome in [clock.now(), state.tick(wall(millis))] {
            assert_eq!(matches!(outcome, Err(TickError::TooFarAhead { .. })), is_too_far);
        }
    }
}
