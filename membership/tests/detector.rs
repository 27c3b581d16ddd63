//! Failure detectors: scripts, invalid settings, and laws for any heartbeats.
//!
//! ```text
//! detector "phi pause=0"    a new detector, as in `vectors/detector.tsv`
//! beat 0 "1000..9000/1000"  heartbeats, in milliseconds; prints `suspect_at`
//! ask 9500 12000            prints availability and phi
//! ```

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_membership::{Exponential, FailureDetector, Instant, PhiAccrual};

use crate::conformance::{Outcome, at, beat, parse_detector};
use crate::story::check_folder;

#[test]
fn scripts_have_the_expected_output() {
    check_folder("detector", |state: &mut Option<FailureDetector>, verb, words| {
        match (verb, state) {
            ("detector", state) => {
                *state = Some(parse_detector(&words.join(" "))?);
                Ok(String::new())
            }
            ("beat", Some(peer)) => {
                words.iter().try_for_each(|times| beat(peer, times))?;
                Ok(format!("suspect at {}", peer.suspect_at().ok_or("no heartbeat")?))
            }
            ("ask", Some(peer)) => words.iter().map(|time| ask(peer, time)).collect(),
            _ => Err("unknown command, or no detector".into()),
        }
    });
}

fn ask(peer: &FailureDetector, time: &str) -> Outcome<String> {
    let now = at(time.parse()?);
    let state = if peer.is_available(now) { "available" } else { "suspect" };
    Ok(format!("{now}: {state}, phi {:.2}\n", peer.suspicion(now)))
}

#[test]
fn invalid_settings_are_refused_with_their_numbers() {
    let cases = [
        ("fixed 0", "timeout is 0ns"),
        ("phi threshold=0", "threshold is 0"),
        ("phi threshold=17", "threshold is 17, but must be from 1 to 16"),
        ("phi min=0", "min_deviation is 0ns"),
        ("phi pause=86401000", "acceptable_pause is 86401s"),
        ("phi first=0", "first_estimate is 0ns"),
        ("phi samples=0", "max_samples is 0"),
        ("cassandra threshold=0", "threshold is 0"),
        ("cassandra max=0", "max_interval is 0ns"),
        ("chitchat prior=0", "first_estimate is 0ns"),
        ("chitchat samples=100001", "max_samples is 100001"),
    ];
    for (settings, expected) in cases {
        let error = parse_detector(settings).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{settings}: {error}");
    }
}

#[test]
fn presets_have_the_settings_of_their_origins() {
    let cases = [
        (FailureDetector::phi(PhiAccrual::default()), "phi 8 100 3000 1000 1000"),
        (FailureDetector::exponential(Exponential::cassandra()), "cassandra 8 2000 2000 1000"),
        (FailureDetector::exponential(Exponential::chitchat()), "chitchat 8 5000 10000 1000"),
    ];
    for (preset, settings) in cases {
        assert_eq!(preset.unwrap(), parse_detector(settings).unwrap());
    }
}

#[test]
fn the_greatest_settings_do_not_overflow() {
    for settings in ["phi 16 D D D 100000", "cassandra 1000 D D 100000", "chitchat 1000 D D 100000"]
    {
        let mut peer = parse_detector(&settings.replace('D', "86400000")).unwrap();
        (0..=100_001).for_each(|day| peer.heartbeat(at(day * 86_400_000)));
        assert!(peer.is_available(at(100_003 * 86_400_000)));
        peer.heartbeat(Instant::from_nanos(u64::MAX));
        assert_eq!(peer.suspect_at(), Some(Instant::from_nanos(u64::MAX)));
    }
}

proptest! {
    #[test]
    fn phi_grows_and_reaches_the_threshold_at_the_deadline(
        kind in "phi|cassandra|chitchat",
        threshold in 1..=16_u32,
        samples in 1..20,
        intervals in vec(1..5000_u64, 2..40),
    ) {
        let settings = format!("{kind} threshold={threshold} samples={samples}");
        let mut peer = parse_detector(&settings).unwrap();
        let mut now = at(0);
        for interval in intervals {
            now = now + Duration::from_millis(interval);
            peer.heartbeat(now);
        }
        let deadline = peer.suspect_at().unwrap();
        prop_assert!(peer.is_available(Instant::from_nanos(deadline.as_nanos() - 1)));
        prop_assert!(!peer.is_available(deadline));
        prop_assert!((peer.suspicion(deadline) - f64::from(threshold)).abs() < 1e-5);
        let later = (0..40).map(|power| now + Duration::from_millis(1 << power));
        prop_assert!(later.map(|time| peer.suspicion(time)).is_sorted());
    }
}
