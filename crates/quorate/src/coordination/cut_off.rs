//! Tells watches that their member has no contact with a leader.

use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{FutureExt as _, Shared};
use parking_lot::Mutex;
use quorate_core::Timer;

use crate::coordination::Store;
use crate::{Node, ReadError};

/// Ends with the result of a check.
pub(crate) type Alarm = Shared<oneshot::Receiver<Result<(), ReadError>>>;

/// The alarms that all watches of a process share. Each is `None` until a watch asks for it, so
/// that other programs pay for no check.
#[derive(Clone, Default)]
pub(crate) struct CutOff(Arc<Mutex<Alarms>>);

#[derive(Default)]
struct Alarms {
    next_failure: Option<Armed>,
    next_check: Option<Armed>,
}

/// Both ends of an alarm that has not fired yet.
struct Armed {
    sender: oneshot::Sender<Result<(), ReadError>>,
    alarm: Alarm,
}

impl CutOff {
    /// Returns an alarm for the next check that finds the member cut off.
    pub(crate) fn next_failure(&self) -> Alarm {
        self.0.lock().next_failure.get_or_insert_with(Armed::new).alarm.clone()
    }

    /// Returns an alarm for the next check, whatever its result.
    pub(crate) fn next_check(&self) -> Alarm {
        self.0.lock().next_check.get_or_insert_with(Armed::new).alarm.clone()
    }

    /// Checks the age of the local copy once a second. Never ends.
    pub(crate) async fn check(&self, node: &Node<Store>, timer: &impl Timer) {
        loop {
            timer.sleep_until(timer.now() + INTERVAL).await;
            if matches!(*self.0.lock(), Alarms { next_failure: None, next_check: None }) {
                continue;
            }
            let result = check_contact(node).await;

            // A waker may run any code, so wake after the lock is released.
            let next_check = self.0.lock().next_check.take();
            let next_failure = self.0.lock().next_failure.take_if(|_| result.is_err());
            for armed in next_check.into_iter().chain(next_failure) {
                _ = armed.sender.send(result);
            }
        }
    }
}

impl Armed {
    fn new() -> Self {
        let (sender, receiver) = oneshot::channel();
        Self { sender, alarm: receiver.shared() }
    }
}

/// Fails if the member of `node` is cut off.
pub(crate) async fn check_contact(node: &Node<Store>) -> Result<(), ReadError> {
    match node.read_stale(AGE_MAX, |_| ()).await {
        Err(error @ (ReadError::TooOld { .. } | ReadError::NoLeader)) => Err(error),
        // A busy member is not cut off, and the watches notice a stopped one themselves.
        _ => Ok(()),
    }
}

/// The time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// A member whose copy is older is cut off. An election takes less time.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(5);
