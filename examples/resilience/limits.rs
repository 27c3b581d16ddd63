//! Rate Limiter and Bulkhead: a gateway has a quota for each client, keeps the quota of an upstream
//! service, and limits concurrent access to a disk.
//!
//! ```text
//! cargo example resilience_limits
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_resilience::rate::{Gcra, Keyed, KeyedError, Quota, SlidingWindow};
use quorate_resilience::{Bulkhead, Instant};

const SECOND: Duration = Duration::from_secs(1);

/// Uses up the burst of one client.
fn burst(now: Instant, secret_seed: u64) -> Result<(), Box<dyn Error>> {
    // book: rate-limiter
    // Five requests per second and a burst of ten, for each of up to a million clients.
    let quotas = Keyed::<str>::new(Quota::new(5, SECOND, 10)?, 1_000_000, secret_seed)?;
    for _ in 0..10 {
        quotas.check(now, "ada", 1)?;
    }
    assert!(quotas.check(now, "ada", 1).is_err());
    assert!(quotas.check(now, "bob", 1).is_ok());
    assert!(quotas.check(now + SECOND / 5, "ada", 1).is_ok());
    // book: end
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    // Each client has five requests per second, and a burst of ten after a pause. The gateway
    // remembers up to a million clients.
    let quotas = Keyed::<str>::new(Quota::new(5, SECOND, 10)?, 1_000_000, 0x5eed)?;
    let mut served = [("greedy", 100, 0), ("modest", 2, 0)];
    for millis in 0..10_000_u32 {
        let now = Instant::default() + Duration::from_millis(1) * millis; // of your clock
        for (client, per_second, served) in &mut served {
            let has_request = millis * *per_second % 1_000 < *per_second;
            if has_request && quotas.check(now, client, 1).is_ok() {
                *served += 1;
            }
        }
    }
    for (client, per_second, served) in served {
        println!("{client} sends {per_second} requests per second, and {served} pass in 10 s");
    }
    // The greedy client gets its burst and five requests per second. The other one is not affected.
    assert_eq!(served.map(|(_, _, served)| served), [59, 20]);

    // The error tells a rejected client when to try again.
    let end = Instant::default() + 10 * SECOND;
    let Err(KeyedError::NotUntil(rejected)) = quotas.check(end, "greedy", 10) else {
        return Err("the quota must be used up".into());
    };
    println!("greedy, ten at once: {rejected}");

    // The upstream service allows 100 calls in any minute.
    let upstream = SlidingWindow::new(100, 60 * SECOND)?;
    let at = |call| Instant::default() + SECOND / 5 * call;
    let calls = (0..600).filter(|call| upstream.check(at(*call), 1).is_ok()).count();
    println!("of five calls per second, {calls} go to the upstream service in two minutes");
    assert_eq!(calls, 200);

    // A job that can wait reserves a time, instead of trying repeatedly.
    let pages = Gcra::new(Quota::new(10, SECOND, 1)?);
    let now = Instant::default();
    let waits = [(); 4].map(|()| pages.reserve(now, 1, SECOND).map(|it| it.wait()));
    println!("four pages wait for {waits:?}");
    assert_eq!(waits[3], Ok(Duration::from_millis(300)));
    assert!(
        pages.reserve(now, 1, Duration::from_millis(300)).is_err(),
        "the fifth page would wait too long"
    );

    // book: bulkhead
    // At most two requests use the slow disk at the same time, and none waits for a slot.
    let disk = Bulkhead::new(2, 0)?;
    let first = disk.acquire()?;
    let _second = disk.acquire()?;
    assert!(disk.acquire().is_err());

    // Hold a slot for as long as its call runs.
    drop(first);
    assert!(disk.acquire().is_ok());
    // book: end
    burst(now, 0x5eed)?;
    println!("ok");
    Ok(())
}
