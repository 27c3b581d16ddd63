//! Many real threads that share one clock. The model in `loom.rs` has only two.

#![expect(clippy::disallowed_methods, reason = "the test needs threads")]

use std::sync::Arc;
use std::thread;

use quorate_clocks::source::CachedSource;
use quorate_clocks::{HybridClock, SystemSource, Timestamp};

#[test]
fn a_million_stamps_of_four_threads_are_unique() {
    // The wall clock stands still, so the count overflows many times.
    let source = CachedSource::new(SystemSource::default());
    let clock =
        Arc::new(HybridClock::builder(source).build().expect("the default settings are valid"));
    let stamp = |clock: Arc<HybridClock<_>>| -> Vec<Timestamp> {
        (0..250_000).map(|_| clock.now().expect("the clock can issue a stamp")).collect()
    };
    let threads: Vec<_> =
        (0..4).map(|_| Arc::clone(&clock)).map(|it| thread::spawn(move || stamp(it))).collect();
    let mut all = Vec::new();
    for thread in threads {
        let stamps = thread.join().expect("the thread does not panic");
        assert!(
            stamps.is_sorted_by(|earlier, later| earlier < later),
            "the stamps of a thread decrease"
        );
        all.extend(stamps);
    }
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), 1_000_000);
}
