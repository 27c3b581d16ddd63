//! The form of a store in snapshots. The names and the order of its fields never change.

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize};

use super::deque::Deque;
use super::history::History;
use super::{Store, Ticket};
use crate::coordination::leases::Granted;
use crate::coordination::{LeaseId, Leases, Limits};

/// The fields of [`Store`], with those of its [`Leases`] among them. `#[serde(flatten)]` would read
/// them through a buffer.
#[derive(Deserialize, Serialize)]
#[serde(rename = "Store")]
pub(super) struct Stored {
    keys: History,
    bytes: u64,
    costs: Deque<u64>,
    history_bytes: u64,
    leases: OrdMap<LeaseId, Granted<OrdSet<Bytes>>>,
    last_number: u64,
    queues: OrdSet<Ticket>,
    // Snapshots leave out the following fields while they have their defaults.
    #[serde(default, skip_serializing_if = "Limits::are_default")]
    limits: Limits,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    notes: OrdMap<String, Bytes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trimmed: Option<Revision>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keeps_leases: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    began_at: Option<Revision>,
}

impl From<Store> for Stored {
    fn from(store: Store) -> Self {
        Self {
            keys: store.keys,
            bytes: store.bytes,
            costs: store.costs,
            history_bytes: store.history_bytes,
            leases: store.leases.leases,
            last_number: store.leases.last_number,
            queues: store.queues,
            limits: store.limits,
            notes: store.notes,
            trimmed: store.trimmed,
            keeps_leases: store.keeps_leases,
            began_at: store.began_at,
        }
    }
}

impl From<Stored> for Store {
    fn from(stored: Stored) -> Self {
        Self {
            keys: stored.keys,
            bytes: stored.bytes,
            costs: stored.costs,
            history_bytes: stored.history_bytes,
            leases: Leases {
                leases: stored.leases,
                last_number: stored.last_number,
                ..Leases::default()
            },
            queues: stored.queues,
            limits: stored.limits,
            notes: stored.notes,
            trimmed: stored.trimmed,
            keeps_leases: stored.keeps_leases,
            began_at: stored.began_at,
        }
    }
}
