//! Ties the keys of the store to leases, and derives the queue of each lock from them.
//!
//! When a lease ends, its keys are deleted. A leased key named `name/<lease id>` is also a *ticket*
//! in the queue of the lock `name`, and the oldest ticket holds the lock.

use std::time::Duration;

use bytes::Bytes;
use imbl::OrdSet;
use quorate_clocks::Revision;
use quorate_core::SplitMix64;
use serde::{Deserialize, Serialize};

use super::Store;
use crate::coordination::expiry::Ages;
use crate::coordination::txn::Operation;
use crate::coordination::{Command, Due, Expiry, KeyValue, LeaseId, Refused};

/// A place in the queue of a lock. Tickets sort by their lock, and then by their turn.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Ticket {
    /// The name of the lock.
    pub(crate) name: Bytes,
    /// The revision that has created the key. It decides the turn, and is the fencing token.
    pub(crate) created: Revision,
    pub(crate) lease: LeaseId,
}

impl Store {
    /// Returns the ids of all leases, in ascending order.
    pub fn leases(&self) -> impl ExactSizeIterator<Item = LeaseId> {
        self.leases.iter().map(|(id, _)| *id)
    }

    /// Returns the ttl with which a lease was granted, or `None` if it has ended.
    #[must_use]
    pub fn ttl(&self, lease: LeaseId) -> Option<Duration> {
        self.leases.ttl(&lease)
    }

    /// Returns the keys that are deleted when `lease` ends, in order.
    pub fn keys_of(&self, lease: LeaseId) -> impl Iterator<Item = &Bytes> {
        self.leases.get(&lease).into_iter().flatten()
    }

    /// Returns the time that `lease` has left, according to `ages`.
    pub(crate) fn time_left(&self, lease: LeaseId, ages: &Ages) -> Option<Duration> {
        self.leases.time_left(&lease, ages)
    }

    /// Returns the entry that holds the lock `name`.
    pub(crate) fn holder(&self, name: &Bytes) -> Option<KeyValue> {
        let before_all = Ticket { name: name.clone(), created: Revision(0), lease: LeaseId(0) };
        let first = self.queues.range(before_all..).next()?;
        if first.name != name {
            return None;
        }
        self.get(&lock_key(name, first.lease))
    }

    pub(crate) fn is_queued(&self, ticket: &Ticket) -> bool {
        self.queues.contains(ticket)
    }

    /// Returns the ticket whose turn is directly before that of `ticket`.
    pub(crate) fn ahead_of(&self, ticket: &Ticket) -> Option<&Ticket> {
        self.queues.range(..ticket.clone()).next_back().filter(|ahead| ahead.name == ticket.name)
    }

    /// Returns the task that writes [`Command::Expire`].
    pub(crate) fn expiry() -> Expiry<Self> {
        let command = |leases: Vec<Due<LeaseId>>| {
            Command::Expire(leases.into_iter().map(|due| (due.id, due.number)).collect())
        };
        Expiry::new(|store: &Self| &store.leases, command)
    }

    /// Creates a lease. With an `entry`, which is the name of a lock and a value, the lease also
    /// joins the queue of that lock.
    pub(super) fn grant(
        &mut self,
        id: Option<LeaseId>,
        ttl: Duration,
        entry: Option<(Bytes, Bytes)>,
    ) -> Result<LeaseId, Refused> {
        let id = match id {
            None | Some(LeaseId(0)) => self.unused_lease_id(self.leases.last_number + 1),
            Some(id) => id,
        };
        if !self.leases.grant(id, ttl.max(TTL_MIN), OrdSet::new()) {
            return Err(Refused::LeaseExists(id));
        }
        if let Some((name, value)) = entry
            && let Err(refused) = self.join_queue(&name, value, id)
        {
            // A refused command changes nothing.
            self.leases.undo_grant(&id);
            return Err(refused);
        }
        Ok(id)
    }

    /// Ends the lease, and deletes all its keys in one revision.
    pub(super) fn revoke(&mut self, id: LeaseId) -> Result<(), Refused> {
        let keys = self.leases.get(&id).ok_or(Refused::NoLease(id))?;
        let deletions: Vec<_> = keys.iter().map(|key| Operation::Delete(key.into())).collect();
        self.write(deletions)?;
        self.leases.revoke(&id);
        Ok(())
    }

    /// Deducts up to a minute from a lease that has not been renewed, and revokes it if no time is
    /// left. Returns `None` if the lease has ended.
    pub(super) fn expire(&mut self, due: &Due<LeaseId>) -> Option<LeaseId> {
        if self.leases.count_down(due) {
            // If its keys cannot be deleted, the lease stays.
            _ = self.revoke(due.id);
        }
        self.leases.get(&due.id).map(|_| due.id)
    }

    /// Adds the present entry of `key` to its lease, and to the queue of its lock.
    pub(super) fn attach(&mut self, key: &Bytes) {
        let Some(entry) = self.get(key) else { return };
        if let Some(ticket) = ticket(&entry) {
            self.queues.insert(ticket);
        }
        if let Some(keys) = entry.lease.and_then(|id| self.leases.get_mut(&id)) {
            keys.insert(entry.key);
        }
    }

    /// Removes an entry that was replaced or deleted from its lease, and from its queue.
    pub(super) fn detach(&mut self, entry: &KeyValue) {
        if let Some(keys) = entry.lease.and_then(|id| self.leases.get_mut(&id)) {
            keys.remove(&entry.key);
        }
        if let Some(ticket) = ticket(entry) {
            self.queues.remove(&ticket);
        }
    }

    /// Returns a pseudo-random id of 63 bits, which is equal at all members. Only the grants in
    /// logs of older releases, and those of a store without a node, come without an id.
    fn unused_lease_id(&self, seed: u64) -> LeaseId {
        let mut random = SplitMix64::new(seed);
        loop {
            let id = LeaseId(random.next_u64() & (u64::MAX >> 1));
            if id.0 != 0 && self.leases.get(&id).is_none() {
                return id;
            }
        }
    }

    /// Writes the key of `lease` at the end of the queue of the lock `name`.
    fn join_queue(&mut self, name: &[u8], value: Bytes, lease: LeaseId) -> Result<(), Refused> {
        if name.is_empty() {
            return Err(Refused::EmptyKey);
        }
        // An old key of that name would keep its create revision, and so overtake the holder.
        let key = lock_key(name, lease);
        let delete = Operation::Delete((&key).into());
        let put = Operation::Put { key, value, lease: Some(lease) };
        self.write(vec![delete, put])?;
        Ok(())
    }
}

/// Returns the key `name/<lease in hexadecimal>`.
pub(crate) fn lock_key(name: &[u8], lease: LeaseId) -> Bytes {
    [name, format!("/{lease}").as_bytes()].concat().into()
}

/// Returns the ticket of `entry`, if its key is exactly a lock name followed by its lease id. Other
/// keys under the same prefix, such as `report/sent`, therefore do not block the lock `report`.
fn ticket(entry: &KeyValue) -> Option<Ticket> {
    let lease = entry.lease?;
    let name = entry.key.strip_suffix(&lock_key(b"", lease)[..])?;
    Some(Ticket { name: entry.key.slice(..name.len()), created: entry.create_revision, lease })
}

/// The shortest ttl.
pub(crate) const TTL_MIN: Duration = Duration::from_secs(1);
