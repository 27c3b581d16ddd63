//! The short forms compile with the usual error types, also inside `tokio::spawn`.

use std::error::Error;
use std::time::Duration;

use quorate_resilience::{Backoff, Breaker, BreakerError, RateLimiter};

type BoxError = Box<dyn Error + Send + Sync>;

/// A generic function would hide the errors about lifetimes that only concrete types cause.
macro_rules! programs {
    ($($name:ident: $inner:ty => $outer:ty;)+) => {$(
        #[tokio::test]
        async fn $name() {
            async fn fetch(url: &str) -> Result<usize, $inner> {
                tokio::task::yield_now().await;
                Ok(url.len())
            }

            async fn append(log: &mut String, line: &str) -> Result<(), $inner> {
                log.push_str(line);
                Ok(())
            }

            async fn program(url: String) -> Result<usize, $outer> {
                let breaker = Breaker::new(5, Duration::from_secs(30));
                let limiter = RateLimiter::per_second(10);
                limiter.until_ready().await;
                let page = Backoff::default().retry(|| breaker.call(fetch(&url))).await?;
                let row = breaker.call_blocking(|| Ok::<_, $inner>(1))?;

                Backoff::default()
                    .when(|error: &BreakerError<_>| error.inner().is_some())
                    .notify(|error, delay| println!("{url}: {error}, {delay:?}"))
                    .retry(async || breaker.call(fetch(&url)).await)
                    .await?;

                let mut log = String::new();
                let appended = Backoff::default().retry_with(&mut log, |log| async {
                    (breaker.call(append(log, &url)).await, log)
                });
                appended.await?;
                Ok(page + row + log.len())
            }

            let sum = tokio::spawn(async { program("abc".into()).await.ok() });
            assert_eq!(sum.await.unwrap(), Some(7));
        }
    )+};
}

programs! {
    a_box_converts_to_a_box: BoxError => BoxError;
    a_box_converts_to_a_local_box: BoxError => Box<dyn Error>;
    a_box_converts_to_anyhow: BoxError => anyhow::Error;
    a_local_box_converts_to_a_local_box: Box<dyn Error> => Box<dyn Error>;
    anyhow_converts_to_a_box: anyhow::Error => Box<dyn Error>;
    anyhow_converts_to_anyhow: anyhow::Error => anyhow::Error;
    reqwest_converts_to_a_box: reqwest::Error => Box<dyn Error>;
    reqwest_converts_to_anyhow: reqwest::Error => anyhow::Error;
    text_converts_to_anyhow: &'static str => anyhow::Error;
}
