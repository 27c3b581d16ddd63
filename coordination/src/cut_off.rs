//! Tells watches that their member has no contact with a leader.

use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{FutureExt as _, Shared};
use parking_lot::Mutex;
use quorate::{Node, ReadError};
use quorate_core::Timer;

use crate::Store;

/// Ends with the error of the next check that finds the member cut off.
pub(crate) type Alarm = Shared<oneshot::Receiver<ReadError>>;

/// The alarm that all watches of a process share. `None` until a watch asks for it, so that other
/// programs pay for no check.
#[derive(Clone, Default)]
pub(crate) struct CutOff(Arc<Mutex<Option<Armed>>>);

/// Both ends of an alarm that has not fired yet.
struct Armed {
    sender: oneshot::Sender<ReadError>,
    alarm: Alarm,
}

impl CutOff {
    /// Returns the shared alarm. The first call after an alarm has fired creates the next one.
    pub(crate) fn alarm(&self) -> Alarm {
        let arm = || {
            let (sender, receiver) = oneshot::channel();
            Armed { sender, alarm: receiver.shared() }
        };
        self.0.lock().get_or_insert_with(arm).alarm.clone()
    }

    /// Checks the age of the local copy once a second. Never ends.
    pub(crate) async fn check(&self, node: &Node<Store>, timer: &impl Timer) {
        loop {
            timer.sleep_until(timer.now() + INTERVAL).await;
            if self.0.lock().is_none() {
                continue;
            }
            let read = node.read_stale(AGE_MAX, |_| ()).await;
            // A busy member is not cut off, and the watches notice a stopped one themselves.
            if let Err(error @ (ReadError::TooOld { .. } | ReadError::NoLeader)) = read {
                // A waker may run any code, so wake after the lock is released.
                let armed = self.0.lock().take();
                if let Some(armed) = armed {
                    _ = armed.sender.send(error);
                }
            }
        }
    }
}

/// The time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// A member whose copy is older is cut off. An election takes less time.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(5);
