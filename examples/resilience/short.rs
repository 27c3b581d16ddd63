//! A breaker, retries and a rate limit that read the system clock themselves. The server fails
//! twice, answers once, and then stays down.
//!
//! ```text
//! cargo example resilience_short
//! ```

use std::error::Error;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_resilience::{Backoff, Breaker, RateLimiter};

static REQUESTS: AtomicU32 = AtomicU32::new(0);

async fn fetch(url: &str) -> io::Result<String> {
    match REQUESTS.fetch_add(1, Ordering::Relaxed) {
        2 => Ok(format!("the page at {url}")),
        _ => Err(io::ErrorKind::ConnectionRefused.into()),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = "/prices";
    // book: short-retry
    let page = Backoff::default().retry(|| fetch(url)).await?;
    // book: end
    println!("the third attempt: {page}");

    let limiter = RateLimiter::per_second(10);
    // book: short-breaker
    // Opens after five failures in a row. All callers of the server share it.
    let breaker = Breaker::new(5, Duration::from_secs(300));
    // book: end
    for _ in 0..12 {
        limiter.until_ready().await;
        // book: short-breaker
        let page = breaker.call(fetch(url)).await;
        // book: end
        println!("{page:?}");
    }

    assert_eq!(REQUESTS.load(Ordering::Relaxed), 3 + 5);
    println!("ok");
    Ok(())
}
