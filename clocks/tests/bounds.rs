//! Error bounds, the detection of wrong clocks, and counters at their maximum.

use std::time::Duration;

use quorate_clocks::bound::NoClock;
use quorate_clocks::lamport::LamportTime;
use quorate_clocks::{
    BoundTracker, CausalContext, ClockBound, Dot, DvvSet, Exhausted, Generation, GenerationClock,
    HybridState, Instant, IntervalTreeClock, Jump, JumpMonitor, LamportClock, NodeId, ReadWindow,
    Sample, Seen, SkewMonitor, SyncReport, SyncStatus, TickError, Timestamp, Unbounded,
    VectorClock, Verdict, VersionVector, Visibility, Wall,
};

const SECOND: u64 = 1_000_000_000;

fn at(seconds: u64) -> Instant {
    Instant::from_nanos(seconds * SECOND)
}

fn report(status: SyncStatus) -> SyncReport {
    let bound = Duration::from_millis(1);
    SyncReport { as_of: at(100), bound, max_drift_ppb: 50_000, void_after: at(1_000), status }
}

#[test]
fn a_bound_grows_until_its_report_expires() {
    let mut tracker = BoundTracker::default();
    let wall = Wall(500 * SECOND);
    assert_eq!(tracker.bound(at(100), wall), Err(Unbounded::NeverSynchronized));
    tracker.report(report(SyncStatus::Synchronized)).expect("the drift is valid");
    for (seconds, status, error_nanos) in [
        (100, SyncStatus::Synchronized, 1_000_000),
        (159, SyncStatus::Synchronized, 1_000_000 + 59 * 50_000),
        (160, SyncStatus::FreeRunning, 1_000_000 + 60 * 50_000),
        (1_000, SyncStatus::FreeRunning, 1_000_000 + 900 * 50_000),
    ] {
        let bound = tracker.bound(at(seconds), wall).expect("it is known");
        let earliest = Wall(wall.0 - error_nanos);
        assert_eq!(bound, ClockBound { earliest, latest: Wall(wall.0 + error_nanos) });
        assert_eq!(tracker.status(at(seconds)), status);
    }
    assert_eq!(tracker.bound(at(1_001), wall), Err(Unbounded::Expired));
    // The clocks of two processors may differ by a microsecond.
    let before = |nanos| Instant::from_nanos(100 * SECOND - nanos);
    assert!(tracker.bound(before(1_000), wall).is_ok());
    assert_eq!(tracker.bound(before(1_001), wall), Err(Unbounded::FromTheFuture));

    // A disrupted clock stays disrupted until the next report.
    tracker.report(report(SyncStatus::Disrupted)).expect("the drift is valid");
    assert_eq!(tracker.bound(at(2_000), wall), Err(Unbounded::Disrupted));
    let no_clock = SyncReport { max_drift_ppb: 1_000_000_000, ..report(SyncStatus::Synchronized) };
    assert_eq!(tracker.report(no_clock), Err(NoClock { max_drift_ppb: 1_000_000_000 }));
    assert_eq!(tracker.status(at(100)), SyncStatus::Disrupted, "the last report is kept");
}

#[test]
fn a_report_of_another_clock_gives_the_same_bounds() {
    let wall = Wall(500 * SECOND);
    let bound = |report, now| {
        let mut tracker = BoundTracker::default();
        tracker.report(report).expect("the drift is valid");
        tracker.bound(now, wall)
    };
    let report = report(SyncStatus::Synchronized);
    // The timer is created before, with and after the report, and read at once or later.
    for origin in [0, 40, 100, 150, 900] {
        for read in [origin, 150, 999, 1_001].into_iter().filter(|read| origin <= *read) {
            let rebased = report.rebase(at(read - origin), at(read));
            for later in [0, 1, 300, 2_000] {
                let expected = bound(report, at(read + later)).ok();
                let found = bound(rebased, at(read - origin + later)).ok();
                assert_eq!(found, expected, "made at {origin}, read at {read}, {later} s later");
            }
        }
    }
    let disrupted = SyncReport { status: SyncStatus::Disrupted, ..report };
    let found = bound(disrupted.rebase(at(1), at(2_000)), at(1));
    assert_eq!(found, Err(Unbounded::Disrupted));
}

#[test]
fn the_order_of_two_events_is_certain_only_if_their_bounds_do_not_overlap() {
    let bound = |earliest, latest| ClockBound { earliest: Wall(earliest), latest: Wall(latest) };
    assert!(bound(1, 3).is_before(&bound(4, 5)) && bound(4, 5).is_after(&bound(1, 3)));
    assert!(bound(1, 3).overlaps(&bound(3, 5)));
}

#[test]
fn a_read_restarts_where_a_version_may_have_been_written_before() {
    let stamp =
        |millis, count| Timestamp::from_parts(millis, count).expect("the value is in its range");
    let mut read = ReadWindow::new(stamp(1_000, 3), Duration::from_micros(249_500));
    let uncertain = |at| Visibility::Uncertain { restart_at: at };
    assert_eq!(read.classify(stamp(1_000, 3)), Visibility::Visible);
    // Written by a node whose clock is 249.5 ms ahead, near the end of a millisecond.
    assert_eq!(read.classify(stamp(1_250, 9)), uncertain(stamp(1_250, 9)));
    assert_eq!(read.classify(stamp(1_251, 0)), Visibility::Later);
    // The clock of that node was at 1100 when the read began.
    read.narrow(stamp(1_100, 0));
    assert_eq!(read.classify(stamp(1_100, 1)), Visibility::Later);
    read.restart(stamp(1_050, 0));
    assert_eq!(read.classify(stamp(1_050, 0)), Visibility::Visible);
    assert_eq!(read.classify(stamp(1_060, 0)), uncertain(stamp(1_060, 0)));
}

#[test]
fn a_jump_of_the_wall_clock_is_detected_after_any_time() {
    let step = |passed: u64, shown: i64| {
        let mut monitor = JumpMonitor::new(Duration::from_millis(250));
        monitor.observe(at(0), Wall(10 * SECOND));
        let millis = i64::try_from(passed * 1_000).expect("the number is small") + shown;
        let wall = Wall(10 * SECOND + millis.unsigned_abs() * 1_000_000);
        monitor.observe(at(passed), wall)
    };
    let ms = Duration::from_millis;
    for passed in [1, 3_600, 86_400] {
        assert_eq!(step(passed, 50), Jump::None);
        assert_eq!(step(passed, 249), Jump::None);
        assert_eq!(step(passed, 250), Jump::Forward(ms(250)));
        assert_eq!(step(passed, -40), Jump::None);
        assert_eq!(step(passed, -250), Jump::Backward(ms(250)));
    }
}

const NOW: u64 = 1_700_000_000 * SECOND;

/// A reply that took 1 ms, from a peer whose clock is `ahead` milliseconds ahead.
fn answer(own: u64, ahead: i64) -> Sample {
    let remote = (own + 500_000).saturating_add_signed(ahead * 1_000_000);
    Sample { sent: Wall(own), remote: Wall(remote), received: Wall(own + 1_000_000) }
}

fn verdict(offsets: &[i64]) -> Verdict {
    let mut monitor = SkewMonitor::new(Duration::from_millis(250));
    for (peer, ahead) in (2..).zip(offsets) {
        monitor.record(at(0), NodeId(peer), answer(NOW, *ahead));
    }
    monitor.verdict(at(0))
}

#[test]
fn no_clock_is_blamed_without_a_majority() {
    let suspect =
        |peers: &[u64]| Verdict::Suspect { peers: peers.iter().copied().map(NodeId).collect() };
    assert_eq!(verdict(&[]), Verdict::Unknown);
    assert_eq!(verdict(&[3_600_000]), Verdict::Unknown, "no majority of two clocks");
    assert_eq!(verdict(&[0, 10]), Verdict::Agree);
    assert_eq!(verdict(&[0, 3_600_000]), suspect(&[3]));
    assert_eq!(verdict(&[-1_000, 1_000]), Verdict::Unknown);
    assert_eq!(verdict(&[0, 1_000, 1_000]), Verdict::Unknown, "two against two");
    assert!(
        matches!(verdict(&[900, 900]), Verdict::SelfSuspect { offset_nanos } if offset_nanos < 0)
    );
    // The direction of the error makes no difference.
    for offsets in [[200, 400], [-200, -400]] {
        assert_eq!(verdict(&offsets), Verdict::Agree);
    }
    assert_eq!(verdict(&[-240, -240, -240, -480]), Verdict::Agree);
}

#[test]
fn a_message_without_a_request_does_not_count() {
    let mut monitor = SkewMonitor::new(Duration::from_millis(250));
    for peer in 2..=5 {
        let remote = Wall(NOW - 3_600 * SECOND);
        let sample = Sample { sent: Wall(0), remote, received: Wall(NOW) };
        monitor.record(at(0), NodeId(peer), sample);
    }
    assert_eq!(monitor.verdict(at(0)), Verdict::Unknown);
    // A time that is an hour after its receipt proves an error, even without a request.
    (2..=4).for_each(|peer| monitor.record(at(0), NodeId(peer), answer(NOW, 0)));
    let remote = Wall(NOW + 3_600 * SECOND);
    let ahead = Sample { sent: Wall(0), remote, received: Wall(NOW + 1_000_000) };
    monitor.record(at(0), NodeId(5), ahead);
    assert_eq!(monitor.verdict(at(0)), Verdict::Suspect { peers: vec![NodeId(5)] });
}

#[test]
fn a_node_whose_clock_was_set_blames_no_peer() {
    let mut monitor = SkewMonitor::new(Duration::from_millis(250));
    (2..=5).for_each(|peer| monitor.record(at(0), NodeId(peer), answer(NOW, 0)));
    assert_eq!(monitor.verdict(at(0)), Verdict::Agree);
    // The local clock is an hour ahead from here on, and replies arrive one by one.
    for (seconds, peer) in (1..).zip([2, 3, 4, 5, 2]) {
        let own = NOW + (3_600 + seconds) * SECOND;
        monitor.record(at(seconds), NodeId(peer), answer(own, -3_600_000));
        let verdict = monitor.verdict(at(seconds));
        assert!(matches!(verdict, Verdict::Unknown | Verdict::SelfSuspect { .. }), "{verdict}");
        assert!(seconds < 4 || matches!(verdict, Verdict::SelfSuspect { .. }), "{verdict}");
    }
    // A minute later, all samples have expired.
    assert_eq!(monitor.verdict(at(70)), Verdict::Unknown);
}

/// Every counter has a maximum, at which it returns an error and stays unchanged.
#[test]
fn a_counter_at_its_maximum_returns_an_error() {
    let me = NodeId(1);
    let you = NodeId(2);
    let full: VersionVector = [(me, u64::MAX)].into_iter().collect();
    let mut vector = full.clone();
    assert_eq!((vector.increment(me), &vector), (Err(Exhausted), &full));
    let mut clock = VectorClock::from(full.clone());
    assert_eq!(clock.tick(me), Err(Exhausted));
    let mut other = VectorClock::default();
    assert_eq!((other.receive(me, &clock), other), (Err(Exhausted), VectorClock::default()));
    let mut siblings = DvvSet::default();
    assert_eq!(siblings.update(&full, "v", me), Err(Exhausted));
    assert!(siblings.is_empty() && siblings.update(&full, "v", you).is_ok());

    let mut lamport = LamportClock::new(u64::MAX);
    lamport.observe(LamportTime(u64::MAX)).expect("no limit was set");
    assert_eq!((lamport.tick(), lamport.last()), (Err(Exhausted), LamportTime(u64::MAX)));
    let mut generation = GenerationClock::new(Generation(u64::MAX));
    assert_eq!(generation.advance(), Err(Exhausted));
    let mut generation = GenerationClock::new(Generation(4));
    assert_eq!(generation.observe(Generation(u64::MAX)), Seen::Absurd);
    assert_eq!(generation.advance(), Ok(Generation(5)));
    assert_eq!(generation.observe(Generation(9)), Seen::Newer);
    assert_eq!(generation.advance(), Ok(Generation(10)));

    let builder = HybridState::builder().recover(Timestamp::MIN, Timestamp::MAX);
    let mut hybrid = builder.state().expect("it is the year 10889");
    assert_eq!(hybrid.tick(Wall(0)), Err(TickError::Exhausted));

    let mut seen = CausalContext::default();
    for counter in [u64::MAX, 0, u64::MAX - 1, 1] {
        assert_eq!(seen.insert(Dot { by: me, counter }), counter != 0);
    }
    assert_eq!(seen.to_string(), format!("n1:1,{}-{}", u64::MAX - 1, u64::MAX));
    let mut all = seen.clone();
    all.union(&seen);
    assert!(all == seen && all.difference(&seen).is_empty());
    // A clock that owns nothing counts no events.
    let mut anonymous = IntervalTreeClock::seed().peek();
    assert_eq!((anonymous.event(), anonymous.to_string()), (Ok(()), "(0,0)".to_owned()));
}
