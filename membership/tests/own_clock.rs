//! The detectors that read the clock themselves.

use std::time::Duration;

use quorate_membership::{HeartbeatDetector, PhiAccrual, PhiDetector};

#[test]
fn a_silent_peer_becomes_suspect_after_any_number_of_heartbeats() {
    let short = Duration::from_micros(100);
    let config = PhiAccrual {
        first_estimate: short,
        min_deviation: short,
        acceptable_pause: Duration::ZERO,
        ..PhiAccrual::default()
    };

    for heartbeats in 0..4 {
        let mut phi = PhiDetector::new(config).expect("it is valid");
        let mut fixed = HeartbeatDetector::new(short).expect("it is valid");
        for _ in 0..heartbeats {
            phi.heartbeat();
            fixed.heartbeat();
        }
        assert!(phi.phi() >= 0.0);

        #[expect(clippy::disallowed_methods, reason = "a longer sleep has the same result")]
        std::thread::sleep(500 * short);
        assert!(phi.phi() > 8.0, "after {heartbeats} heartbeats");
        assert!(!phi.is_available());
        assert!(!fixed.is_available());
    }
}

#[test]
fn a_peer_is_available_until_its_first_timeout() {
    let day = Duration::from_secs(86_400);
    let phi = PhiDetector::new(PhiAccrual { acceptable_pause: day, ..PhiAccrual::default() })
        .expect("it is valid");
    assert!(phi.is_available());
    assert!(phi.phi() < 1.0);
    assert!(HeartbeatDetector::new(day).expect("it is valid").is_available());
    assert!(HeartbeatDetector::new(Duration::ZERO).is_err());
}
