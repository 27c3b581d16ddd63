//! Concurrent callers, and the time of a round.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Result;

/// Lets each caller repeat `operation` for `time`, and returns the number of operations. The
/// argument of `operation` is a new, rising id.
pub async fn repeat<F>(
    callers: usize,
    time: Duration,
    operation: impl Fn(u64) -> F + Clone + Send + 'static,
) -> Result<i64>
where
    F: Future<Output = Result<()>> + Send,
{
    let end = Instant::now() + time;
    let mut tasks = JoinSet::<Result<i64>>::new();
    for _ in 0..callers {
        let operation = operation.clone();
        tasks.spawn(async move {
            let mut count = 0;
            while Instant::now() < end {
                operation(NEXT_ID.fetch_add(1, Ordering::Relaxed)).await?;
                count += 1;
            }
            Ok(count)
        });
    }
    timeout(time + WAIT_MAX, tasks.join_all()).await?.into_iter().sum()
}

pub async fn wait_until(is_done: impl AsyncFn() -> Result<bool>) -> Result<()> {
    let start = Instant::now();
    while !is_done().await? {
        assert!(start.elapsed() < WAIT_MAX, "the work of a round is incomplete");
        sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

pub fn nanoseconds_each(start: Instant, count: i64) -> f64 {
    start.elapsed().as_secs_f64() * 1e9 / count as f64
}

pub fn random_below(end: u64) -> u64 {
    RandomState::new().hash_one(()) % end
}

/// Starts above the ids of the old rows.
static NEXT_ID: AtomicU64 = AtomicU64::new(10_000_000);

/// Lost work fails the run after this time.
pub const WAIT_MAX: Duration = Duration::from_secs(60);
