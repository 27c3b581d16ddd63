//! Chooses the async runtime when the user has not supplied one.

use std::io;
use std::num::NonZero;
use std::sync::LazyLock;
use std::thread::available_parallelism;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};

use super::AnyRuntime;
use crate::Tokio;

/// Returns the tokio runtime of the caller. Under another executor, returns the background one.
pub fn current_runtime() -> io::Result<AnyRuntime> {
    match Handle::try_current() {
        Ok(_) => Ok(AnyRuntime::new(Tokio)),
        Err(_) => background_runtime(),
    }
}

/// Like `current_runtime`, but chooses again on every use, because a client may outlive the runtime
/// on which it made its first request.
#[must_use]
pub fn ambient_runtime() -> &'static AnyRuntime {
    static AMBIENT: LazyLock<AnyRuntime> = LazyLock::new(|| {
        AnyRuntime::unbound(|| Handle::try_current().or_else(|_| background_handle()).ok())
    });
    &AMBIENT
}

/// Returns the runtime that all hosts of the process share, and starts it on first use. It is
/// separate from the application's runtime, so a busy application cannot delay heartbeats.
pub fn background_runtime() -> io::Result<AnyRuntime> {
    let handle = background_handle()?;
    let _context = handle.enter();
    Ok(AnyRuntime::new(Tokio))
}

fn background_handle() -> io::Result<Handle> {
    static BACKGROUND: Mutex<Option<Runtime>> = Mutex::new(None);

    let mut background = BACKGROUND.lock();
    let runtime = match &mut *background {
        Some(runtime) => runtime,
        unstarted => unstarted.insert(start()?),
    };
    Ok(runtime.handle().clone())
}

fn start() -> io::Result<Runtime> {
    let threads = available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX);
    Builder::new_multi_thread().worker_threads(threads).thread_name("quorate").enable_all().build()
}

/// A few threads suffice for networking and protocols. State machines and disks have their own.
const THREADS_MAX: usize = 4;
