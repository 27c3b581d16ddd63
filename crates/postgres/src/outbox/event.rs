//! The event that a relay passes to the user's send function, which can confirm it or set it aside.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_transactions::saga::message::shortened;

use crate::BoxError;

/// A published event.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Event {
    /// The sequence number of the event in its schema. A redelivered event keeps its position, so
    /// consumers can deduplicate by storing the greatest position of each ordered stream.
    ///
    /// Positions have about 51 bits. They rise by one, but jump when a relay takes over or the
    /// server restarts. Events that are set aside leave gaps, too.
    pub position: u64,
    /// A unique id within the schema. Unlike the position, it survives renumbering after a
    /// failover, a restore or being set aside.
    pub id: u128,
    /// The destination, which only your function interprets.
    pub topic: String,
    /// The entity that the event is about.
    pub key: Bytes,
    /// The content.
    pub payload: Bytes,
    pub(super) delivery: Delivery,
}

/// The state of one delivery attempt. It is ignored when events are compared.
#[derive(Clone, Default)]
pub(super) struct Delivery {
    /// Shared with the relay, which reads it after the send function has ended.
    pub(super) verdict: Arc<OnceLock<Verdict>>,
    pub(super) failures: u64,
}

/// What the send function reported about one event. The first report wins.
pub(super) enum Verdict {
    Confirmed,
    SetAside { reason: String },
}

impl Event {
    /// Records that the destination has stored this event. Call it if you send events one by one.
    ///
    /// If the batch then fails or times out, the retry starts at the first event that was neither
    /// confirmed nor set aside.
    pub fn confirm(&self) {
        self.delivery.verdict.get_or_init(|| Verdict::Confirmed);
    }

    /// Moves this event to the dead-letter table `set_aside_events`, so that later events can be
    /// sent, even those with the same key.
    ///
    /// The event stays there with `reason` until an operator sends or deletes it. This method has
    /// no effect after `confirm`.
    ///
    /// **Return the resulting error at once.** The relay must store the event before a later one is
    /// sent, because consumers then ignore its position.
    #[doc(alias("dead letter", "poison"))]
    #[must_use = "return this error, and send no later event of the batch"]
    pub fn set_aside(&self, reason: impl fmt::Display) -> BoxError {
        let reason = shortened(&reason.to_string());
        self.delivery.verdict.get_or_init(|| Verdict::SetAside { reason: reason.clone() });
        reason.into()
    }

    /// Returns how often this event has failed in a batch of its own, across all replicas. An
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
