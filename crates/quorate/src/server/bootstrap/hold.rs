//! The latch that blocks a part's connections and requests until the host releases the part.

use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{FutureExt as _, Shared};
use parking_lot::Mutex;
use quorate_transport::any_runtime::AnyRuntime;

pub(crate) struct Hold {
    /// `None` after the release.
    held: Mutex<Option<Held>>,
    /// Completes when `Held` is dropped.
    released: Shared<oneshot::Receiver<()>>,
}

struct Held {
    reason: String,
    cause: Cause,
    _until_release: oneshot::Sender<()>,
}

/// Why a part is held.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Cause {
    /// The part is new as far as this host knows, and waits for `init` or for other hosts.
    New,
    /// The part is new in a working cluster, and waits until its other members have opened it.
    Upgrade,
    /// The handle was started with members that have turned out to be wrong.
    Restart,
    /// The part has data that this host lacks, or must not serve yet.
    Data,
    /// This host is not among the part's fixed members, so the part is never released. This is not
    /// a fault.
    Outsider,
}

impl Hold {
    /// Creates a latch, which is already released unless `is_held` is set.
    pub(crate) fn new(is_held: bool) -> Self {
        let (sender, released) = oneshot::channel();
        let reason = "it is being opened".to_owned();
        let held = Held { reason, cause: Cause::Data, _until_release: sender };
        Self { held: Mutex::new(is_held.then_some(held)), released: released.shared() }
    }

    /// Records why the part is held. Returns whether the reason has changed.
    pub(crate) fn explain(&self, reason: &str, cause: Cause) -> bool {
        let Some(held) = &mut *self.held.lock() else { return false };
        held.cause = cause;
        std::mem::replace(&mut held.reason, reason.to_owned()) != reason
    }

    pub(crate) fn release(&self) {
        // A waker may run any code, so wake after the lock is released.
        let held = self.held.lock().take();
        drop(held);
    }

    pub(crate) fn is_held(&self) -> bool {
        self.held.lock().is_some()
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        self.held.lock().as_ref().map(|held| held.cause)
    }

    pub(crate) fn is_outsider(&self) -> bool {
        self.cause() == Some(Cause::Outsider)
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.held.lock().as_ref().map(|held| held.reason.clone())
    }

    /// Waits up to `RELEASE_WITHIN` for the release. Fails with the reason if the part is still
    /// held.
    pub(crate) async fn wait(&self, runtime: &AnyRuntime) -> Result<(), String> {
        if !self.is_held() {
            return Ok(());
        }
        if !self.is_outsider() {
            // The box keeps the future of each request small.
            Box::pin(runtime.within(RELEASE_WITHIN, self.released.clone())).await;
        }
        self.reason().map_or(Ok(()), Err)
    }
}

/// Matches the time for which a request to a `Node` waits for a leader.
const RELEASE_WITHIN: Duration = Duration::from_secs(10);
