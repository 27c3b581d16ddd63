//! Clocks without settings, names as nodes, and conversions from text and from std.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_clocks::lamport::LamportTime;
use quorate_clocks::{
    Dot, Generation, HybridClock, NodeId, Revision, Stamp, Timestamp, VectorClock,
};

#[test]
fn the_default_hybrid_clock_reads_the_wall_clock_and_refuses_a_fast_peer() {
    let clock = HybridClock::default();
    let now = SystemTime::from(clock.now().unwrap());
    assert!(now > UNIX_EPOCH + Duration::from_secs(1_700_000_000));
    assert!(clock.observe(Timestamp::from(now + Duration::from_secs(86_400))).is_err());
}

#[test]
fn timestamps_convert_from_and_to_the_system_time() {
    let time = UNIX_EPOCH + Duration::from_millis(1_700_000_000_123);
    assert_eq!(Timestamp::from(time).to_string(), "1700000000123.0");
    assert_eq!(SystemTime::from(Timestamp::from(time)), time);

    let second = Duration::from_secs(1);
    assert_eq!(Timestamp::from(UNIX_EPOCH - second), Timestamp::MIN);
    assert_eq!(Timestamp::from(SystemTime::from(Timestamp::MAX) + second), Timestamp::MAX);
}

#[test]
fn ids_read_their_own_text() {
    assert_eq!("7".parse(), Ok(LamportTime(7)));
    assert_eq!("7".parse(), Ok(Generation(7)));
    assert_eq!("7".parse(), Ok(Revision(7)));

    let stamp = Stamp { time: Timestamp::MAX, by: NodeId(3) };
    assert_eq!(stamp.to_string().parse(), Ok(stamp));
    let dot = Dot { by: "cache-a:6379".to_owned(), counter: 7 };
    assert_eq!(dot.to_string().parse(), Ok(dot));
    assert!("n1".parse::<Dot>().is_err() && "1.2".parse::<Stamp>().is_err());
}

#[test]
fn a_vector_clock_keeps_names_apart_in_any_order() {
    let [one, other] = ["node-47b7801aaba95", "node-f5123b48b6c4d"];
    assert_eq!(NodeId::from_name(one), NodeId::from_name(other));

    let mut first = VectorClock::default();
    let mut second = VectorClock::default();
    first.tick(one).unwrap();
    second.tick(other).unwrap();
    assert!(first.is_concurrent(&second));

    first.merge(&second);
    second.tick(one).unwrap();
    assert_eq!(first, second);
}
