//! An event, and the verdict of the user's function about it.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_transactions::saga::message::shortened;

use crate::BoxError;

/// A published event.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Event {
    /// The number of the event in its schema. A repeat has the same one, so a consumer stores the
    /// greatest position of each ordered stream, and ignores others up to that.
    ///
    /// Positions count from 1. After a failover or a restore, they jump to a number of about 51
    /// bits. Events that are set aside leave gaps, too.
    pub position: u64,
    /// Tells the event from all others of its schema. Unlike the position, it stays the same if the
    /// event is numbered again: after a failover or a restore, or after it was set aside. That
    /// holds once all replicas run with the second [migration](crate::migrations).
    pub id: u128,
    /// The destination, which only your function interprets.
    pub topic: String,
    /// The entity that the event is about.
    pub key: Bytes,
    /// The content.
    pub payload: Bytes,
    pub(super) delivery: Delivery,
}

/// The state of one try to send an event. It is no part of the value of that event.
#[derive(Clone, Default)]
pub(super) struct Delivery {
    pub(super) verdict: Arc<OnceLock<Verdict>>,
    pub(super) failures: u64,
}

pub(super) enum Verdict {
    Confirmed,
    SetAside { reason: String },
}

impl Event {
    /// Notes that the destination has stored this event. If the batch fails or times out later, the
    /// next one begins at its first event that is neither confirmed nor set aside.
    pub fn confirm(&self) {
        self.delivery.verdict.get_or_init(|| Verdict::Confirmed);
    }

    /// Lets later events pass this one, also those of its key. The table `set_aside_events` keeps
    /// it with `reason`, until an operator sends or deletes it. Does nothing after `confirm`.
    ///
    /// **Return the resulting error at once.** The relay must store the event before a later one is
    /// sent, because consumers then ignore its position. On a schema without the second
    /// [migration](crate::migrations), the event keeps failing instead.
    #[doc(alias("dead letter", "poison"))]
    #[must_use = "return this error, and send no later event of the batch"]
    pub fn set_aside(&self, reason: impl fmt::Display) -> BoxError {
        let reason = shortened(&reason.to_string());
        self.delivery.verdict.get_or_init(|| Verdict::SetAside { reason: reason.clone() });
        reason.into()
    }

    /// Returns how often this event has failed in a batch of its own, on all replicas together. An
    /// outage of the destination also raises the number.
    #[must_use]
    pub const fn failures(&self) -> u64 {
        self.delivery.failures
    }
}

impl PartialEq for Delivery {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Delivery {}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery").field("failures", &self.failures).finish_non_exhaustive()
    }
}
