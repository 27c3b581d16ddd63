//! Three failure detectors watch the same heartbeats: regular ones, then irregular ones, then none.
//!
//! ```text
//! cargo example membership_detector
//! ```

use std::time::Duration;

use quorate_core::SplitMix64;
use quorate_membership::{
    ConfigError, Exponential, FailureDetector, Instant, PhiAccrual, PhiDetector,
};

fn main() -> Result<(), ConfigError> {
    watch_one_peer();

    let phi =
        PhiAccrual { acceptable_pause: Duration::ZERO, max_samples: 100, ..PhiAccrual::default() };
    watch("fixed timeout", FailureDetector::fixed(Duration::from_millis(1500))?);
    watch("phi accrual", FailureDetector::phi(phi)?);
    watch("exponential", FailureDetector::exponential(Exponential::cassandra())?);
    Ok(())
}

/// Watches one peer with the default settings, on the system clock.
fn watch_one_peer() {
    // book: failure-detector
    let mut peer = PhiDetector::default();

    // Any message from the peer may count as a heartbeat.
    peer.heartbeat();

    // Phi rises for as long as the peer is silent.
    if peer.phi() > 8.0 {
        println!("the peer is suspect");
    }
    // book: end
}

fn watch(name: &str, mut peer: FailureDetector) {
    println!("{name}");
    // A detector reads no clock, so the example need not wait.
    let mut now = Instant::default();
    let mut random = SplitMix64::new(1);
    for jitter_ms in [20, 800] {
        let mut false_alarms = 0;
        for _ in 0..300 {
            now = now + Duration::from_millis(1000 - jitter_ms + random.below(2 * jitter_ms));
            if !peer.is_available(now) {
                false_alarms += 1;
            }
            peer.heartbeat(now);
        }
        println!("  300 heartbeats, every 1 s +- {jitter_ms} ms: {false_alarms} false alarms");
    }
    if let Some(suspect_at) = peer.suspect_at() {
        println!("  a crash is noticed after {:.1?}", suspect_at.saturating_duration_since(now));
    }
}
