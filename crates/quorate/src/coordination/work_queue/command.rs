//! The stored commands and answers of the queues. They are public only because `StateMachine` names
//! them, and are no part of the API. Their names and fields never change.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::limits::{
    ENTRY_BYTES, JOB_BYTES_MAX, NAME_BYTES_MAX, REASON_BYTES_MAX, STORE_BYTES_MAX,
    TIMEOUT_MILLIS_MIN, TIMER_MILLIS_MAX,
};
use super::{JobId, QueueError, QueueLimits, Receipt};

/// A change of the store.
#[doc(hidden)]
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub enum QueueCommand {
    Queue {
        name: Arc<str>,
        action: QueueAction,
    },
    /// Advances the clock by `millis`, if the store has had exactly `ticks` ticks. Then starts the
    /// timers up to `last_number`, which existed before the writer read its clock.
    Tick {
        ticks: u64,
        millis: u64,
        last_number: u64,
    },
    /// Lets the ids and receipts of an unused store begin at a random number, so that they differ
    /// from those of a former cluster. The writer fills in `random`.
    Seed {
        random: u64,
    },
}

/// A change of one queue.
#[doc(hidden)]
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub enum QueueAction {
    Send {
        body: Bytes,
        key: Option<Arc<str>>,
        delay_millis: u64,
        /// Of the job, if it has a key. Release 0.1 has written none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        fingerprint: Option<u64>,
    },
    Receive {
        timeout_millis: u64,
    },
    Ack {
        receipt: Receipt,
    },
    Nack {
        receipt: Receipt,
        delay_millis: u64,
    },
    Reject {
        receipt: Receipt,
        reason: String,
    },
    Extend {
        receipt: Receipt,
        timeout_millis: u64,
    },
    RequeueDead {
        first: JobId,
        end: JobId,
    },
    PurgeDead {
        first: JobId,
        end: JobId,
    },
    Purge,
    SetLimits(QueueLimits),
}

/// The result of a command.
#[doc(hidden)]
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub enum QueueAnswer {
    /// Also for `Receive` without a ready job, and for a `Tick` that came too late.
    Done,
    Sent(JobId),
    Received {
        receipt: Receipt,
        attempt: u32,
        body: Bytes,
    },
    Count(u64),
    Ticked,
}

impl QueueAction {
    /// Checks everything that does not depend on the state.
    pub(super) fn check(&self) -> Result<(), QueueError> {
        let check_delay = |millis| within("a delay in ms", millis, 0..=TIMER_MILLIS_MAX);
        match self {
            Self::Send { body, .. } if body.len() > JOB_BYTES_MAX => {
                Err(QueueError::TooLarge { bytes: body.len() as u64, max: JOB_BYTES_MAX as u64 })
            }
            Self::Send { key, delay_millis, .. } => {
                if let Some(key) = key {
                    within("the length of a key in bytes", key.len() as u64, NAME_BYTES)?;
                }
                check_delay(*delay_millis)
            }
            Self::Nack { delay_millis, .. } => check_delay(*delay_millis),
            Self::Receive { timeout_millis } | Self::Extend { timeout_millis, .. } => {
                let allowed = TIMEOUT_MILLIS_MIN..=TIMER_MILLIS_MAX;
                within("a visibility timeout in ms", *timeout_millis, allowed)
            }
            Self::SetLimits(limits) => {
                within("`max_attempts`", limits.max_attempts.into(), 1..=u32::MAX.into())?;
                within("`max_jobs`", limits.max_jobs, 1..=u64::MAX)?;
                within("`max_keys`", limits.max_keys, 1..=u64::MAX)?;
                within("`max_bytes`", limits.max_bytes, 2 * ENTRY_BYTES..=STORE_BYTES_MAX)
            }
            Self::Ack { .. }
            | Self::Reject { .. }
            | Self::RequeueDead { .. }
            | Self::PurgeDead { .. }
            | Self::Purge => Ok(()),
        }
    }
}

pub(super) fn check_name(name: &str) -> Result<(), QueueError> {
    within("the length of a queue's name in bytes", name.len() as u64, NAME_BYTES)
}

/// Returns the part of `reason` that is stored.
pub(super) fn shortened(reason: &str) -> &str {
    (0..=REASON_BYTES_MAX).rev().find_map(|end| reason.get(..end)).unwrap_or_default()
}

fn within(argument: &str, found: u64, allowed: RangeInclusive<u64>) -> Result<(), QueueError> {
    if allowed.contains(&found) {
        return Ok(());
    }
    let (min, max) = allowed.into_inner();
    Err(QueueError::Invalid { argument: argument.to_owned(), found, min, max })
}

const NAME_BYTES: RangeInclusive<u64> = 1..=NAME_BYTES_MAX as u64;
