//! The task of a process: grants, renews and revokes its leases, and takes its locks.
//!
//! The documentation of [`Lock`] has a diagram of the life of a lock.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::{FutureExt as _, Shared, pending};
use futures::select_biased;
use futures::stream::StreamExt as _;
use parking_lot::Mutex;
use quorate_core::{Instant, Timer};

use crate::WriteError;
use crate::coordination::lease::Revoked;
use crate::coordination::link::{Link, Member};
use crate::coordination::process::Process;
use crate::coordination::queue::{Turn, wait_in_queue};
use crate::coordination::store::Ticket;
use crate::coordination::{Command, Done, Failed, Lease, LeaseId, Lock, Refused, Store};

/// A request for a lock, or for a lease without one.
pub(crate) struct Request {
    pub(crate) ttl: Duration,
    /// The name of the lock, and the value of its key.
    pub(crate) entry: Option<(Bytes, Bytes)>,
    pub(crate) caller: Caller,
}

/// The channel to the caller that waits for a lock or a lease.
pub(crate) type Caller = oneshot::Sender<Result<Lock, Failed>>;

/// The background work of one member or client.
pub(crate) struct Task<T> {
    pub(crate) link: Link,
    pub(crate) timer: T,
    pub(crate) process: Weak<Process>,
    /// Ends with `Ok` when the member stops, and with `Err` when its last handle is dropped.
    pub(crate) stop: Shared<oneshot::Receiver<()>>,
    /// The leases that this process renews.
    pub(crate) trusted: Mutex<BTreeMap<LeaseId, Trust>>,
}

/// The time for which this process may rely on a lease.
pub(crate) struct Trust {
    ttl: Duration,
    /// The time at which the last successful grant or renewal was sent. The ttl counts from here.
    sent_at: Instant,
    /// Dropping it reports that the store no longer has the lease.
    _exists: oneshot::Sender<Infallible>,
}

impl<T: Timer> Task<T> {
    /// Runs until the member stops or is dropped, or its node ends.
    pub(crate) async fn run(&self, requests: mpsc::UnboundedReceiver<Request>) {
        // After `stop`, the leases get some time to be revoked. A dropped member ends at once.
        let ended = async {
            if self.stop.clone().await.is_ok() {
                self.sleep(STOP_TIMEOUT).await;
            }
        };
        select_biased! {
            () = self.do_duties_of_member().fuse() => {}
            () = ended.fuse() => {}
            // `stop` closes the requests, so this ends once all leases are revoked.
            () = requests.for_each_concurrent(None, |request| self.serve(request)).fuse() => {}
            () = self.renew().fuse() => {}
        }
    }

    /// Wakes watches, and ends the leases of failed processes. Ends only with the node.
    async fn do_duties_of_member(&self) {
        let Link::Member(Member { node, waiters, cut_off, ages }) = &self.link else {
            return pending().await;
        };
        let waiters = waiters.clone();
        // The node calls this closure after each change.
        let waking = node.wait_for(move |store| {
            waiters.wake(store);
            None::<Infallible>
        });
        let expiry = Store::expiry().with_ages(ages.clone());
        select_biased! {
            _ = waking.fuse() => {}
            () = expiry.run_with(node.clone(), &self.timer).fuse() => {}
            () = cut_off.check(node, &self.timer).fuse() => {}
        }
    }

    /// Serves one caller, with a new lease each time that one is lost while the caller waits.
    async fn serve(&self, request: Request) {
        let Request { ttl, entry, caller } = request;
        // `None` once the caller has its lock or an error.
        let mut caller = Some(caller);
        while let Some(waiting) = caller.take() {
            if waiting.is_canceled() {
                return;
            }
            let sent_at = self.timer.now();
            let ticket = match self.grant(ttl, entry.clone()).await {
                Ok(ticket) => ticket,
                Err(error) => {
                    _ = waiting.send(Err(error));
                    return;
                }
            };
            caller = Some(waiting);
            let id = ticket.lease;
            let (_exists, ended) = oneshot::channel();
            self.trusted.lock().insert(id, Trust { ttl, sent_at, _exists });

            // The lease lasts until the first of these events: the member stops, a renewal finds
            // the lease ended, no renewal succeeds in time, the caller or the key is gone, or the
            // holder releases it. Only a holder that releases it may wait for the result.
            let (release, mut released) = oneshot::channel();
            let holder = select_biased! {
                _ = self.stop.clone() => None,
                _ = ended.fuse() => None,
                () = self.wait_until_untrusted(id).fuse() => None,
                () = self.hold(&ticket, entry.is_some(), &mut caller, release).fuse() => None,
                holder = (&mut released).fuse() => holder.ok(),
            };

            // A holder that was suspended may have unlocked before this task noticed the loss.
            released.close();
            if let Ok(Some(late_holder)) = released.try_recv() {
                _ = late_holder.send(Err(Refused::NoLease(id).into()));
            }
            self.stop_renewing(id);
            self.revoke_with_retries(id, holder, &mut caller).await;
        }
    }

    /// Revokes the lease `id`, and reports the result of the first attempt to `holder`. A `caller`
    /// that still waits for its lock gets the error of a failed write.
    async fn revoke_with_retries(
        &self,
        id: LeaseId,
        holder: Option<Revoked>,
        caller: &mut Option<Caller>,
    ) {
        let mut result = self.revoke(id).await;
        if let Some(holder) = holder {
            _ = holder.send(result.clone());
        }
        // Without retries, the key of a lost lock would block it for a whole ttl after an outage.
        while let Some(error) = result.err().filter(Failed::is_transient) {
            if let Some(waiting) = caller.take() {
                _ = waiting.send(Err(error));
            }
            self.sleep(PAUSE).await;
            result = self.revoke(id).await;
        }
    }

    /// Makes a lease. For a lease without a lock, only the id in the ticket has a meaning.
    async fn grant(&self, ttl: Duration, entry: Option<(Bytes, Bytes)>) -> Result<Ticket, Failed> {
        if self.stop.clone().now_or_never().is_some() {
            return Err(WriteError::Stopped.into());
        }
        if self.trusted.lock().len() >= LEASES_MAX {
            return Err(WriteError::Full { limit: LEASES_MAX }.into());
        }
        let name = entry.as_ref().map(|(name, _)| name.clone()).unwrap_or_default();
        let applied = self.link.write(Command::Grant { id: None, ttl, entry }).await?;
        let [Done::Lease(Some(lease))] = applied.results[..] else {
            return Err(Failed::unfit_answer());
        };
        Ok(Ticket { name, created: applied.revision, lease })
    }

    /// Waits for the turn of `ticket`, and gives the lock to `caller`. Ends when the caller no
    /// longer waits, or the key is gone. The handle learns of its loss when this future ends.
    async fn hold(
        &self,
        ticket: &Ticket,
        is_lock: bool,
        caller: &mut Option<Caller>,
        release: oneshot::Sender<Revoked>,
    ) {
        if is_lock {
            let Some(waiting) = caller.as_mut() else { return };
            let turn = select_biased! {
                () = waiting.cancellation().fuse() => return,
                turn = wait_in_queue(&self.link, ticket, true).fuse() => turn,
            };
            match turn {
                Ok(Turn::First) => {}
                // Another lease would end in the same way.
                Err(error @ Failed::Client(_)) => {
                    if let Some(waiting) = caller.take() {
                        _ = waiting.send(Err(error));
                    }
                    return;
                }
                Ok(Turn::Removed) | Err(_) => return,
            }
        }
        // The process may have been suspended since it last read the time.
        let id = ticket.lease;
        if self.trusted_until(id).is_none_or(|until| self.timer.now() >= until) {
            return;
        }

        // `_held` is dropped with this future, which ends `lost`.
        let (_held, lost) = oneshot::channel();
        let lease = Lease { id, process: self.process.clone(), lost: lost.shared(), release };
        let Some(waiting) = caller.take() else { return };
        _ = waiting.send(Ok(Lock { lease, ticket: ticket.clone() }));

        if is_lock {
            // A command may delete the key, and so take the lock away.
            _ = wait_in_queue(&self.link, ticket, false).await;
        } else {
            pending::<()>().await;
        }
    }

    /// Waits until the lease `id` may end soon. Each renewal postpones that time.
    async fn wait_until_untrusted(&self, id: LeaseId) {
        loop {
            let Some(until) = self.trusted_until(id) else { return };
            if self.timer.now() >= until {
                return;
            }
            self.timer.sleep_until(until).await;
        }
    }

    /// Returns the end of the trust in the lease `id`, or `None` if it is no longer renewed.
    ///
    /// The last tenth of the ttl allows for clocks that run at different speeds.
    fn trusted_until(&self, id: LeaseId) -> Option<Instant> {
        self.trusted.lock().get(&id).map(|trust| trust.sent_at + trust.ttl / 10 * 9)
    }

    /// Renews all leases with one command, whenever one has used a third of its ttl. Never ends.
    async fn renew(&self) {
        loop {
            let sent_at = self.timer.now();
            let due = self.trusted.lock().values().map(|trust| trust.sent_at + trust.ttl / 3).min();
            if due.is_none_or(|due| sent_at < due) {
                // The sleep is short, because a lease with a shorter ttl may be added meanwhile.
                let next_check = sent_at + PAUSE;
                self.timer.sleep_until(due.map_or(next_check, |due| due.min(next_check))).await;
                continue;
            }
            let ids: Vec<LeaseId> = self.trusted.lock().keys().copied().collect();
            let Ok(applied) = self.link.write(Command::Renew(ids.clone())).await else {
                self.sleep(PAUSE).await;
                continue;
            };
            for (id, result) in ids.into_iter().zip(applied.results) {
                if result == Done::Lease(None) {
                    // The lease has expired, or a command has revoked it.
                    self.stop_renewing(id);
                } else if let Some(trust) = self.trusted.lock().get_mut(&id) {
                    trust.sent_at = sent_at;
                }
            }
        }
    }

    fn stop_renewing(&self, id: LeaseId) {
        // Dropping the trust runs a waker, so drop it after the lock is released.
        let trust = self.trusted.lock().remove(&id);
        drop(trust);
    }

    async fn revoke(&self, id: LeaseId) -> Result<(), Failed> {
        self.link.write(Command::Revoke(id)).await.map(drop)
    }

    async fn sleep(&self, duration: Duration) {
        self.timer.sleep_until(self.timer.now() + duration).await;
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if let Link::Member(member) = &self.link {
            member.waiters.close();
        }
    }
}

/// How long a member that stops tries to revoke its leases: about one election.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after a failed write. It is shorter than a third of the shortest ttl.
const PAUSE: Duration = Duration::from_millis(250);

/// The number of leases of one process. The command that renews them must stay below 1 MiB.
const LEASES_MAX: usize = 65_536;
