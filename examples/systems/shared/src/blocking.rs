//! Long work, on a limited number of threads.

use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

/// Runs `work` on another thread, once one of the `threads` is free.
///
/// # Errors
///
/// If `work` has panicked, or the runtime is ending.
pub async fn run_blocking<T: Send + 'static>(
    threads: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let thread = Arc::clone(threads).acquire_owned().await;
    let running = spawn_blocking(move || {
        // The work goes on if its client leaves.
        let _thread = thread;
        work()
    });
    running.await
}
