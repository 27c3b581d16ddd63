//! Provides a thread with a large stack for decoding deeply nested values.

use std::panic::resume_unwind;
use std::thread;

use crate::error::Cause;
use crate::limits::STACK_BYTES;

/// Runs `work` on a new thread, and waits for its result. A panic is propagated to the caller.
pub(crate) fn on_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, Cause> {
    let mut result = None;
    run(Box::new(|| result = Some(work())))?;
    Ok(result.expect("the thread has ended without a panic"))
}

/// Not generic, because the code that starts a thread is large.
fn run(work: Box<dyn FnOnce() + Send + '_>) -> Result<(), Cause> {
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("quorate-check".to_owned());
        let spawned = builder.stack_size(STACK_BYTES).spawn_scoped(scope, work);
        let thread = spawned.map_err(|_| Cause::NoThread)?;
        thread.join().unwrap_or_else(|panic| resume_unwind(panic));
        Ok(())
    })
}
