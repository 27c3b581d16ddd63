//! The task of a process: grants, renews and revokes its leases, and takes its locks.
//!
//! ```text
//! Grant --> in the queue --> first in the queue --> Revoke
//!             |                |                      ^
//!             +----------------+----------------------+
//!    the caller has gone, the lease is no longer trusted, its key is gone, or the member stops
//! ```

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::{FutureExt as _, Shared, pending, select};
use futures::select_biased;
use futures::stream::StreamExt as _;
use parking_lot::Mutex;
use quorate::{Node, ReadError, WriteError};
use quorate_clocks::Generation;
use quorate_core::{Instant, Timer};

use crate::consistent_core::Member;
use crate::cut_off::CutOff;
use crate::expiry::expire_leases;
use crate::lease::Revoked;
use crate::store::{Ticket, lock_key};
use crate::waiters::Waiters;
use crate::{Command, Done, Failed, Lease, LeaseId, Lock, Refused, Store};

/// A request for a lock, or for a lease without one.
pub(crate) struct Request {
    pub(crate) ttl: Duration,
    /// The name of the lock, and the value of its key.
    pub(crate) entry: Option<(Bytes, Bytes)>,
    pub(crate) caller: oneshot::Sender<Result<Lock, Failed>>,
}

pub(crate) struct Task<T> {
    pub(crate) node: Node<Store>,
    pub(crate) timer: T,
    pub(crate) member: Weak<Member>,
    pub(crate) waiters: Waiters,
    pub(crate) cut_off: CutOff,
    /// Ends with `Ok` when the member stops, and with `Err` when its last handle is dropped.
    pub(crate) stop: Shared<oneshot::Receiver<()>>,
    /// The leases that are renewed.
    pub(crate) trusted: Mutex<BTreeMap<LeaseId, Trust>>,
}

pub(crate) struct Trust {
    ttl: Duration,
    /// When the last grant or renewal was sent that has been answered.
    sent_at: Instant,
    /// Dropping it reports that the store no longer has the lease.
    _exists: oneshot::Sender<Infallible>,
}

impl<T: Timer> Task<T> {
    /// Runs until the member stops or is dropped, or its node ends.
    pub(crate) async fn run(&self, requests: mpsc::UnboundedReceiver<Request>) {
        let waiters = self.waiters.clone();
        let waking = self.node.wait_for(move |store| {
            waiters.wake(store);
            None::<Infallible>
        });
        let ended = async {
            if self.stop.clone().await.is_ok() {
                self.sleep(STOP_TIMEOUT).await;
            }
        };
        select_biased! {
            _ = waking.fuse() => {}
            () = ended.fuse() => {}
            // `stop` closes the requests, so this ends once all leases are revoked.
            () = requests.for_each_concurrent(None, |request| self.serve(request)).fuse() => {}
            () = self.renew().fuse() => {}
            () = expire_leases(&self.node, &self.timer).fuse() => {}
            () = self.cut_off.check(&self.node, &self.timer).fuse() => {}
        }
    }

    /// Serves one caller, with a new lease each time that one is lost while the caller waits.
    async fn serve(&self, Request { ttl, entry, caller }: Request) {
        let mut caller = Some(caller);
        while let Some(waiting) = caller.take().filter(|it| !it.is_canceled()) {
            let sent_at = self.timer.now();
            let ticket = match self.grant(ttl, entry.clone()).await {
                Ok(ticket) => ticket,
                Err(error) => return drop(waiting.send(Err(error))),
            };
            let (id, (_exists, ended)) = (ticket.lease, oneshot::channel());
            self.trusted.lock().insert(id, Trust { ttl, sent_at, _exists });
            caller = Some(waiting);
            let (release, mut released) = oneshot::channel();
            let revoked = select_biased! {
                _ = self.stop.clone() => None,
                _ = ended.fuse() => None,
                () = self.distrust(id).fuse() => None,
                _ = self.hold(&ticket, entry.is_some(), &mut caller, release).fuse() => None,
                revoked = (&mut released).fuse() => revoked.ok(),
            };
            // A holder that was suspended may have unlocked before this task noticed the loss.
            released.close();
            if let Ok(Some(late)) = released.try_recv() {
                _ = late.send(Err(Refused::NoLease(id).into()));
            }
            let trust = self.trusted.lock().remove(&id);
            drop(trust);
            let mut result = self.revoke(id).await;
            revoked.into_iter().for_each(|revoked| _ = revoked.send(result.clone()));
            // Without this, the key of a lost lock would block it for a whole ttl after an outage.
            while let Err(Failed::Write(error)) = result {
                caller.take().into_iter().for_each(|it| _ = it.send(Err(error.clone().into())));
                self.sleep(PAUSE).await;
                result = self.revoke(id).await;
            }
        }
    }

    /// Makes a lease. For a lease without a lock, only the id in the ticket has a meaning.
    async fn grant(&self, ttl: Duration, entry: Option<(Bytes, Bytes)>) -> Result<Ticket, Failed> {
        if self.stop.clone().now_or_never().is_some() {
            return Err(WriteError::Stopped.into());
        }
        if LEASES_MAX <= self.trusted.lock().len() {
            return Err(WriteError::Full { limit: LEASES_MAX }.into());
        }
        let name = entry.as_ref().map(|(name, _)| name.clone()).unwrap_or_default();
        let applied = self.node.write(Command::Grant { id: None, ttl, entry }).await??;
        let [Done::Lease(Some(lease))] = applied.results[..] else {
            unreachable!("a grant returns its lease")
        };
        Ok(Ticket { name, created: applied.revision, lease })
    }

    /// Waits for the turn of `ticket`, and gives the lock to `caller`. Ends when the caller no
    /// longer waits, or the key is gone. The handle learns of its loss when this future ends.
    async fn hold(
        &self,
        ticket: &Ticket,
        is_lock: bool,
        caller: &mut Option<oneshot::Sender<Result<Lock, Failed>>>,
        release: oneshot::Sender<Revoked>,
    ) -> Option<()> {
        if is_lock {
            select_biased! {
                () = caller.as_mut()?.cancellation().fuse() => return None,
                is_first = self.wait_in_queue(ticket, true).fuse() => is_first.ok()?.then_some(())?,
            }
        }
        // The process may have been suspended since it last read the time.
        self.trusted_until(ticket.lease).filter(|until| self.timer.now() < *until)?;
        let (_held, lost) = oneshot::channel();
        let (id, member) = (ticket.lease, self.member.clone());
        let lease = Lease { id, member, lost: lost.shared(), release };
        let (key, token) = (lock_key(&ticket.name, id), Generation(ticket.created.0));
        _ = caller.take()?.send(Ok(Lock { lease, key, token }));
        if is_lock {
            self.wait_in_queue(ticket, false).await.ok().map(drop)
        } else {
            pending().await
        }
    }

    /// Returns `false` once `ticket` is no longer in its queue. With `until_first`, returns `true`
    /// once it is the first one.
    async fn wait_in_queue(&self, ticket: &Ticket, until_first: bool) -> Result<bool, ReadError> {
        loop {
            let (waiters, ticket) = (self.waiters.clone(), ticket.clone());
            let place = move |store: &Store| {
                let wait_for = |it: &Ticket| waiters.add(lock_key(&it.name, it.lease).into());
                // Each caller waits only for the key before its own, so a release wakes one of
                // them.
                let ahead = store.ahead_of(&ticket).filter(|_| until_first).map(wait_for);
                Some(store.is_queued(&ticket).then(|| (wait_for(&ticket), ahead)))
            };
            match self.node.wait_for(place).await? {
                None => return Ok(false),
                Some((_, None)) if until_first => return Ok(true),
                Some((own, None)) => _ = own.changed().await?,
                // An earlier key may still exist, so the loop looks again.
                Some((own, Some(ahead))) => {
                    _ = select(pin!(own.changed()), pin!(ahead.changed())).await;
                }
            }
        }
    }

    /// Waits until the lease `id` may end soon.
    async fn distrust(&self, id: LeaseId) {
        while let Some(until) = self.trusted_until(id).filter(|until| self.timer.now() < *until) {
            self.timer.sleep_until(until).await;
        }
    }

    /// The last tenth of the ttl allows for clocks that run at different speeds.
    fn trusted_until(&self, id: LeaseId) -> Option<Instant> {
        self.trusted.lock().get(&id).map(|trust| trust.sent_at + trust.ttl / 10 * 9)
    }

    /// Renews all leases with one command, whenever one has used a third of its ttl. Never ends.
    async fn renew(&self) {
        loop {
            let sent_at = self.timer.now();
            let due = self.trusted.lock().values().map(|it| it.sent_at + it.ttl / 3).min();
            if due.is_none_or(|due| sent_at < due) {
                // A lease with a shorter ttl may be added meanwhile.
                self.timer.sleep_until(due.into_iter().fold(sent_at + PAUSE, Ord::min)).await;
                continue;
            }
            let ids = Vec::from_iter(self.trusted.lock().keys().copied());
            let Ok(Ok(applied)) = self.node.write(Command::Renew(ids.clone())).await else {
                self.sleep(PAUSE).await;
                continue;
            };
            for (id, result) in ids.into_iter().zip(applied.results) {
                if result == Done::Lease(None) {
                    let ended = self.trusted.lock().remove(&id);
                    drop(ended);
                } else if let Some(trust) = self.trusted.lock().get_mut(&id) {
                    trust.sent_at = sent_at;
                }
            }
        }
    }

    async fn revoke(&self, id: LeaseId) -> Result<(), Failed> {
        let revoked: Result<_, Refused> = self.node.write(Command::Revoke(id)).await?;
        Ok(revoked.map(drop)?)
    }

    async fn sleep(&self, duration: Duration) {
        self.timer.sleep_until(self.timer.now() + duration).await;
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.waiters.close();
    }
}

/// How long a member that stops tries to revoke its leases: about one election.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after a failed write. It is shorter than a third of the shortest ttl.
const PAUSE: Duration = Duration::from_millis(250);

/// The number of leases of one process. The command that renews them must stay below 1 MiB.
const LEASES_MAX: usize = 65_536;
