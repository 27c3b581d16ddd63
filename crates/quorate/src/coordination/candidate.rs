//! A place in the queue of a lock, under a lease that the caller renews.

use std::cmp::Ordering::Equal;

use bytes::Bytes;
use quorate_clocks::Generation;

use crate::coordination::queue::{Turn, wait_in_queue};
use crate::coordination::store::{Ticket, lock_key};
use crate::coordination::{Compare, ConsistentCore, Done, Failed, KeyValue, LeaseId, Refused, Txn};

/// A place in the queue of a lock or an election, from [`ConsistentCore::enqueue`].
///
/// The place belongs to its lease, and outlives this value and this process. To unlock, delete the
/// [`key`](Self::key) or revoke the lease.
///
/// # Examples
///
/// A server takes a lock for a client that has a lease:
///
/// ```
/// use quorate::coordination::{ConsistentCore, Failed, Generation, LeaseId};
///
/// async fn lock_for(core: &ConsistentCore, lease: LeaseId) -> Result<Generation, Failed> {
///     let candidate = core.enqueue("deploy", "", lease).await?;
///     candidate.turn().await?;
///     Ok(candidate.token())
/// }
/// ```
#[derive(Debug)]
#[must_use = "a candidate holds its lock only after `turn`"]
pub struct Candidate {
    core: ConsistentCore,
    ticket: Ticket,
    /// The entry as this call has written it.
    entry: KeyValue,
}

impl Candidate {
    pub(crate) async fn enqueue(
        core: ConsistentCore,
        name: Bytes,
        value: Bytes,
        lease: LeaseId,
    ) -> Result<Self, Failed> {
        if name.is_empty() {
            return Err(Refused::EmptyKey.into());
        }
        let key = lock_key(&name, lease);
        // A key of another lease would keep its create revision, and so overtake the holder.
        let clear = Txn::new()
            .when(!Compare::version(&key, Equal, 0))
            .when(!Compare::lease(&key, Equal, Some(lease)))
            .delete(&key);
        let txn = clear.otherwise(Txn::new().put_leased(&key, value, lease).get(&key));
        loop {
            if let Some(Done::Found(mut found)) = core.txn(txn.clone()).await?.results.pop() {
                let entry = found.pop().ok_or_else(Failed::unfit_answer)?;
                let ticket = Ticket { name, created: entry.create_revision, lease };
                return Ok(Self { core, ticket, entry });
            }
        }
    }

    /// Waits until this candidate is the first of its queue, in the copy of this member.
    ///
    /// # Errors
    ///
    /// [`Refused::NoLease`] if the lease has ended or the key was deleted, and [`Failed::Read`] if
    /// the member has stopped. An outage does not end the wait.
    pub async fn turn(&self) -> Result<(), Failed> {
        match wait_in_queue(self.core.link(), &self.ticket, true).await? {
            Turn::First => Ok(()),
            Turn::Removed => Err(Refused::NoLease(self.ticket.lease).into()),
        }
    }

    /// Leaves the queue, for a caller that has given up. The place stays if another call with the
    /// same lease may rely on it: a later one, or an earlier one whose turn has come.
    ///
    /// # Errors
    ///
    /// [`Failed`] if the node cannot write. The call may be repeated.
    pub async fn withdraw(&self) -> Result<(), Failed> {
        let key = self.key();
        let leave =
            Txn::new().when(Compare::modified(key, Equal, self.entry.mod_revision)).delete(key);
        if self.entry.version == 1 {
            return self.core.txn(leave).await.map(drop);
        }
        let mut tried = None;
        loop {
            let ticket = self.ticket.clone();
            let ahead =
                self.core.node().read(move |store| store.ahead_of(&ticket).cloned()).await?;
            // If the same ticket is still ahead, the last attempt has failed for a later call.
            let Some(ahead) = ahead.filter(|ahead| tried != Some(ahead.created)) else {
                return Ok(());
            };
            tried = Some(ahead.created);
            let still_waits =
                Compare::created(lock_key(&ahead.name, ahead.lease), Equal, ahead.created);
            if self.core.txn(leave.clone().when(still_waits)).await?.succeeded {
                return Ok(());
            }
        }
    }

    /// Returns the key `name/<lease in hexadecimal>`.
    #[must_use]
    pub const fn key(&self) -> &Bytes {
        &self.entry.key
    }

    /// Returns the fencing token, which is the create revision of the key.
    #[must_use]
    pub const fn token(&self) -> Generation {
        Generation(self.ticket.created.0)
    }
}
