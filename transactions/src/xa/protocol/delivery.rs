//! The work that the core hands to its driver.

use std::fmt;

use bytes::Bytes;

use crate::Decision;
use crate::xa::Xid;

#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a driver must handle every kind")]
pub enum Delivery {
    /// Answer with `handle_answer`.
    Call(Call),
    /// Answer with `handle_scan`.
    Scan { resource: String },
    /// The result of `begin`. Work that has had no `Prepare` is to be discarded.
    Answer { id: Xid, outcome: Outcome },
    /// The oldest unconfirmed `resolve` or `forget` is durable.
    Confirmed,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Call {
    pub verb: Verb,
    pub xid: Xid,
    pub resource: String,
    pub receipt: Bytes,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a driver must handle every kind")]
pub enum Verb {
    /// Any state as the answer means that the branch is prepared.
    Prepare,
    Inquire,
    /// Commits or aborts. The answer is the state afterwards.
    Finish(Decision),
    /// Finishes a branch that only a scan knows. It has no receipt, and the next scan repeats it.
    Sweep(Decision),
}

#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a driver must handle every kind")]
pub enum Outcome {
    Decided(Decision),
    /// The log has not stored the transaction in time, and nothing was prepared.
    NotLogged,
    /// The log has not stored the decision in time.
    Unknown,
    Mixed {
        xid: Xid,
        resource: String,
    },
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call(Call { verb, xid, resource, .. }) => match verb {
                Verb::Prepare => write!(f, "prepare {xid} in {resource}"),
                Verb::Inquire => write!(f, "ask for {xid} in {resource}"),
                Verb::Finish(decision) => write!(f, "{decision} {xid} in {resource}"),
                Verb::Sweep(decision) => write!(f, "{decision} the late {xid} in {resource}"),
            },
            Self::Scan { resource } => write!(f, "scan {resource}"),
            Self::Answer { id, outcome } => match outcome {
                Outcome::Decided(decision) => write!(f, "{id}: {decision}"),
                Outcome::NotLogged => write!(f, "{id}: not logged"),
                Outcome::Unknown => write!(f, "{id}: unknown"),
                Outcome::Mixed { resource, .. } => write!(f, "{id}: mixed in {resource}"),
            },
            Self::Confirmed => f.write_str("command confirmed"),
        }
    }
}
