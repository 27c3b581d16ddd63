//! Leases, and the queues of locks.
//!
//! Source: Burrows, "The Chubby lock service for loosely-coupled distributed systems" (2006).
//!
//! The key `name/<id in hexadecimal>` with the lease `id` is a place in the queue of the lock
//! `name`. The key that was created first holds the lock. etcd has the same keys.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Revision;
use quorate_core::SplitMix64;
use serde::{Deserialize, Serialize};

use super::Store;
use crate::txn::Operation;
use crate::{KeyValue, LeaseId, Refused};

/// A lease in the store.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct Granted {
    keys: BTreeSet<Bytes>,
    ttl: Duration,
    /// The time that the lease had left when it got its number.
    left: Duration,
    number: u64,
}

/// A place in the queue of a lock. Tickets sort by their lock, and then by their turn.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Ticket {
    pub(crate) name: Bytes,
    pub(crate) created: Revision,
    pub(crate) lease: LeaseId,
}

impl Store {
    /// Returns the entry that holds the lock `name`.
    pub(crate) fn holder(&self, name: &Bytes) -> Option<KeyValue> {
        let before_all = Ticket { name: name.clone(), created: Revision(0), lease: LeaseId(0) };
        let first = self.queues.range(before_all..).next().filter(|it| it.name == name)?;
        self.get(&lock_key(name, first.lease))
    }

    pub(crate) fn is_queued(&self, ticket: &Ticket) -> bool {
        self.queues.contains(ticket)
    }

    /// Returns the ticket whose turn is directly before that of `ticket`.
    pub(crate) fn ahead_of(&self, ticket: &Ticket) -> Option<&Ticket> {
        self.queues.range(..ticket).next_back().filter(|it| it.name == ticket.name)
    }

    /// Returns the number of the last grant or renewal.
    pub(crate) const fn last_number(&self) -> u64 {
        self.last_number
    }

    /// Returns each lease with its number, and the time after which `Expire` is due for it.
    pub(crate) fn lease_steps(&self) -> impl Iterator<Item = (LeaseId, u64, Duration)> {
        self.leases.iter().map(|(id, lease)| (*id, lease.number, lease.left.min(STEP)))
    }

    pub(super) fn grant(
        &mut self,
        id: Option<LeaseId>,
        ttl: Duration,
        entry: Option<(Bytes, Bytes)>,
    ) -> Result<LeaseId, Refused> {
        let number = self.last_number + 1;
        // All members must choose the same id, and the tools of etcd expect long ones.
        let mut ids = SplitMix64::new(number);
        let mut id = id.unwrap_or(LeaseId(0));
        if self.leases.contains_key(&id) {
            return Err(Refused::LeaseExists(id));
        }
        while id.0 == 0 || self.leases.contains_key(&id) {
            id = LeaseId(ids.next_u64() & (u64::MAX >> 1));
        }
        let ttl = ttl.max(TTL_MIN);
        self.leases.insert(id, Granted { keys: BTreeSet::new(), ttl, left: ttl, number });
        if let Some((name, value)) = entry {
            // An old key of that name would keep its create revision, and so overtake the holder.
            let key = lock_key(&name, id);
            let delete = Operation::Delete((&key).into());
            let operations = vec![delete, Operation::Put { key, value, lease: Some(id) }];
            let written =
                if name.is_empty() { Err(Refused::EmptyKey) } else { self.write(operations) };
            written.inspect_err(|_| _ = self.leases.remove(&id))?;
        }
        self.last_number = number;
        Ok(id)
    }

    pub(super) fn renew(&mut self, id: LeaseId) -> Option<LeaseId> {
        let lease = self.leases.get_mut(&id)?;
        self.last_number += 1;
        lease.number = self.last_number;
        lease.left = lease.ttl;
        Some(id)
    }

    pub(super) fn revoke(&mut self, id: LeaseId) -> Result<(), Refused> {
        let lease = self.leases.get(&id).ok_or(Refused::NoLease(id))?;
        self.write(lease.keys.iter().map(|key| Operation::Delete(key.into())).collect())?;
        self.leases.remove(&id);
        Ok(())
    }

    /// Returns the lease, unless it has ended.
    pub(super) fn expire(&mut self, id: LeaseId, number: u64) -> Option<LeaseId> {
        let lease = self.leases.get_mut(&id)?;
        if lease.number != number {
            return Some(id);
        }
        if lease.left <= STEP {
            return self.revoke(id).err().map(|_| id);
        }
        self.last_number += 1;
        lease.left -= STEP;
        lease.number = self.last_number;
        Some(id)
    }

    /// Adds the present entry of `key` to its lease, and to the queue of its lock.
    pub(super) fn attach(&mut self, key: &Bytes) {
        let Some(entry) = self.get(key) else { return };
        self.queues.extend(ticket(&entry));
        if let Some(lease) = entry.lease.and_then(|id| self.leases.get_mut(&id)) {
            lease.keys.insert(entry.key);
        }
    }

    /// Removes an entry that was replaced or deleted from its lease, and from its queue.
    pub(super) fn detach(&mut self, entry: &KeyValue) {
        if let Some(lease) = entry.lease.and_then(|id| self.leases.get_mut(&id)) {
            lease.keys.remove(&entry.key);
        }
        if let Some(ticket) = ticket(entry) {
            self.queues.remove(&ticket);
        }
    }
}

pub(crate) fn lock_key(name: &[u8], lease: LeaseId) -> Bytes {
    [name, format!("/{lease}").as_bytes()].concat().into()
}

/// Returns the ticket of `entry`, if its key ends with the id of its lease. So a setting
/// `report/sent`, or the lock `report/daily`, does not block the lock `report`.
fn ticket(entry: &KeyValue) -> Option<Ticket> {
    let lease = entry.lease?;
    let name = entry.key.strip_suffix(&lock_key(b"", lease)[..])?;
    Some(Ticket { name: entry.key.slice(..name.len()), created: entry.create_revision, lease })
}

/// The time that one `Expire` takes from a lease. A restart of all members prolongs a lease by at
/// most this time.
pub(crate) const STEP: Duration = Duration::from_secs(60);

/// The shortest ttl.
pub(crate) const TTL_MIN: Duration = Duration::from_secs(1);
