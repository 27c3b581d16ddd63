//! The async runtime of the user's code, beside a core that has threads of its own.

use std::convert::Infallible;

use futures::channel::oneshot;
use quorate_core::Runtime;

use super::StartError;
use crate::any_runtime::AnyRuntime;

/// Makes `runtime` usable from the threads of a [`Runner`](super::Runner). Outside of tokio,
/// `Tokio` means a background runtime.
///
/// # Errors
///
/// [`StartError::Invalid`] if its time is virtual, because those threads need real time.
pub fn user_runtime<R: Runtime>(runtime: R) -> Result<AnyRuntime, StartError> {
    if runtime.simulated_random().is_some() {
        let reason = "a directory needs real time: use a host in a simulation".to_owned();
        return Err(StartError::Invalid { key: "runtime", reason });
    }

    #[cfg(feature = "tokio")]
    if std::any::TypeId::of::<R>() == std::any::TypeId::of::<crate::Tokio>() {
        return crate::any_runtime::current_runtime().map_err(StartError::Thread);
    }
    Ok(AnyRuntime::new(runtime))
}

/// Returns a future that is ready once `runtime` has shut down, which drops its tasks.
pub(super) fn end_of(runtime: &AnyRuntime) -> oneshot::Receiver<Infallible> {
    let (mut sender, end) = oneshot::channel();
    runtime.spawn(async move { sender.cancellation().await });
    end
}
