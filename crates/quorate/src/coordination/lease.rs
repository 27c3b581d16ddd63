//! The handles of leases and locks. The task of the process keeps them alive.

use std::convert::Infallible;
use std::fmt;
use std::sync::Weak;

use futures::channel::oneshot;
use futures::future::Shared;
use quorate_clocks::{Generation, Revision};

use crate::WriteError;
use crate::coordination::process::Process;
use crate::coordination::store::Ticket;
use crate::coordination::{Command, Failed, LeaseId, Refused, Txn};

/// Keeps keys in the store while this process runs and reaches a majority. Dropping it revokes it,
/// without waiting. After [`lost`](Self::lost), take a new lease and write the keys again.
///
/// The store has no clock. The members measure the age of each renewal, and write
/// [`Command::Expire`] once it reaches the ttl. [`Leases`](super::Leases) explains this, and offers
/// the same to a state machine of your own.
///
/// # Invariants
///
/// - A process stops trusting its lease before any member may expire it. [`Lock::lost`] lists the
///   exceptions.
///
/// # Examples
///
/// A worker registers itself for as long as it runs:
///
/// ```
/// # use quorate::coordination::ConsistentCore;
/// # use quorate::{Config, NodeId};
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
/// let core = ConsistentCore::start(config).await?;
/// let lease = core.lease().await?;
/// lease.put("workers/n1", "10.0.0.1:8080").await?;
/// assert!(core.get("workers/n1").await?.is_some());
///
/// lease.revoke().await?;
/// assert!(core.get("workers/n1").await?.is_none());
/// # core.stop().await;
/// # Ok(())
/// # }
/// ```
#[must_use = "dropping a lease deletes its keys"]
pub struct Lease {
    pub(crate) id: LeaseId,
    pub(crate) process: Weak<Process>,
    /// Ends when the task no longer trusts the lease.
    pub(crate) lost: Shared<oneshot::Receiver<Infallible>>,
    /// Asks the task to revoke the lease, and to report the result. Dropping it asks, too.
    pub(crate) release: oneshot::Sender<Revoked>,
}

/// Where the task reports the result of a revocation.
pub(crate) type Revoked = oneshot::Sender<Result<(), Failed>>;

/// A lock that this process has got. Dropping it unlocks, without waiting.
///
/// A process can lose its lock at any time, and a suspended one does not notice that. So guard each
/// write: in the store by [`Txn::under`], and elsewhere by the [`token`](Self::token).
///
/// ```text
/// Grant --> in the queue --> first in the queue --> Revoke
///             |                |                      ^
///             +----------------+----------------------+
///    the caller has gone, the lease is no longer trusted, its key is gone, or the member stops
/// ```
///
/// The key `name/<id in hexadecimal>` with the lease `id` is a place in the queue of the lock
/// `name`. The key that was created first holds the lock. etcd has the same keys.
///
/// Source: Burrows, "The Chubby lock service for loosely-coupled distributed systems" (2006).
///
/// # Examples
///
/// ```
/// use quorate::coordination::{Refused, Txn};
///
/// # use quorate::coordination::ConsistentCore;
/// # use quorate::{Config, NodeId};
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
/// let core = ConsistentCore::start(config).await?;
/// let lock = core.lock("report").await?;
/// let first_token = lock.token();
/// let write = Txn::under(&lock).put("report/state", "sent");
/// core.txn(write.clone()).await?;
/// lock.unlock().await?;
///
/// // The store refuses a late write of the former holder, and the next one has a greater token.
/// assert_eq!(core.txn(write).await, Err(Refused::LockLost("report".into()).into()));
/// let lock = core.lock("report").await?;
/// assert!(lock.token().0 > first_token.0);
/// # core.stop().await;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "dropping a lock unlocks it"]
pub struct Lock {
    pub(crate) lease: Lease,
    pub(crate) ticket: Ticket,
}

impl Lease {
    /// Returns the id, for [`Txn::put_leased`].
    #[must_use]
    pub const fn id(&self) -> LeaseId {
        self.id
    }

    /// Writes a key that is deleted when this lease ends.
    ///
    /// # Errors
    ///
    /// [`Refused::NoLease`] if the lease has ended, and the errors of
    /// [`ConsistentCore::put`](super::ConsistentCore::put).
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Revision, Failed> {
        let command = Command::Txn(Txn::new().put_leased(key, value, self.id));
        let link = self.process.upgrade().ok_or(WriteError::Stopped)?.link.clone();
        Ok(link.write(command).await?.revision)
    }

    /// Waits until this process must stop relying on the lease.
    ///
    /// Returns at the first of these events:
    ///
    /// - Nine tenths of the ttl have passed since the last successful grant or renewal was sent.
    /// - A renewal finds that the lease has expired, or that a command has revoked it.
    /// - The member or the client stops.
    ///
    /// The process then revokes the lease.
    pub async fn lost(&self) {
        _ = self.lost.clone().await;
    }

    /// Ends the lease, and deletes its keys.
    ///
    /// # Errors
    ///
    /// [`Refused::NoLease`] if the lease was lost before. After an outage, the process goes on
    /// trying.
    pub async fn revoke(self) -> Result<(), Failed> {
        let (sender, revoked) = oneshot::channel();
        self.release.send(sender).map_err(|_| Refused::NoLease(self.id))?;
        revoked.await.map_err(|_| WriteError::Unknown)?
    }
}

impl Lock {
    /// Returns the fencing token, which is greater than those of all earlier holders. Send it with
    /// each request to other servers, which refuse outdated ones by a
    /// [`GenerationClock`](crate::clocks::GenerationClock).
    #[must_use]
    #[doc(alias = "fencing token")]
    pub const fn token(&self) -> Generation {
        Generation(self.ticket.created.0)
    }

    /// Waits until the lock is lost.
    ///
    /// This method returns before another process gets the lock, except in these cases:
    ///
    /// - This process is suspended.
    /// - A command deletes the key of the lock. The method then returns as soon as this member has
    ///   applied that command.
    /// - The clocks of two members differ in speed by more than 10%.
    /// - A restored or recovered cluster starts within one ttl of the end of the old one.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Passes the lock to the next caller.
    ///
    /// # Errors
    ///
    /// Those of [`Lease::revoke`]: [`Refused::NoLease`] says that the lock was lost before.
    pub async fn unlock(self) -> Result<(), Failed> {
        self.lease.revoke().await
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("id", &self.id).finish_non_exhaustive()
    }
}
