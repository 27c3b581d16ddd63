//! Gathers the keep-alives of all clients of a member, so that one commit renews many leases.

use std::time::Duration;

use quorate::Node;
use quorate::coordination::{Command, Done, Failed, LeaseId, Store};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::errors::{Result, STOPPED, TIMED_OUT, status_of};
use crate::member::REQUEST_TIMEOUT;

pub(crate) struct Renewals(mpsc::Sender<Renewal>);

struct Renewal {
    lease: LeaseId,
    caller: oneshot::Sender<Result<Option<Duration>>>,
}

impl Renewals {
    pub(crate) fn start(node: Node<Store>, tasks: &mut JoinSet<()>) -> Self {
        let (sender, queue) = mpsc::channel(BATCH_LEASES);
        tasks.spawn(run(node, queue));
        Self(sender)
    }

    /// Returns the ttl of the renewed lease, or `None` if it has ended.
    pub(super) async fn renew(&self, lease: LeaseId) -> Result<Option<Duration>> {
        let (caller, ttl) = oneshot::channel();
        self.0.send(Renewal { lease, caller }).await.map_err(|_| STOPPED)?;
        timeout(REQUEST_TIMEOUT, ttl).await.map_err(|_| TIMED_OUT)?.map_err(|_| STOPPED)?
    }
}

async fn run(node: Node<Store>, mut queue: mpsc::Receiver<Renewal>) {
    loop {
        let mut batch = Vec::new();
        queue.recv_many(&mut batch, BATCH_LEASES).await;
        if batch.is_empty() {
            return;
        }
        let leases = batch.iter().map(|renewal| renewal.lease).collect();
        let outcome = renew_all(&node, leases).await.map_err(status_of);
        for (position, renewal) in batch.into_iter().enumerate() {
            let ttl = outcome.as_ref().map(|ttls| ttls[position]).map_err(Clone::clone);
            _ = renewal.caller.send(ttl);
        }
    }
}

async fn renew_all(
    node: &Node<Store>,
    leases: Vec<LeaseId>,
) -> std::result::Result<Vec<Option<Duration>>, Failed> {
    let applied = node.write(Command::Renew(leases)).await??;
    let ttls = move |store: &Store| {
        let ttl =
            |done: &Done| if let Done::Lease(Some(id)) = done { store.ttl(*id) } else { None };
        Some(applied.results.iter().map(ttl).collect())
    };
    Ok(node.wait_for(ttls).await?)
}

const BATCH_LEASES: usize = 8192;
