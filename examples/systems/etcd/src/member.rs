//! One member: its `ConsistentCore`, and the rules that all calls share.

mod metrics;
mod upkeep;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::coordination::{Applied, Command, ConsistentCore, Failed, Refused, Revision, Store};
use quorate::{Host, Node, NodeId, StartError, Status, Tuning};
use quorate_systems::run_blocking;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;

use self::metrics::Metrics;
use crate::errors::{NO_LEADER, Result, STOPPED, TIMED_OUT, TOO_MANY_REQUESTS, status_of};
use crate::proto::{Acknowledgement, ResponseHeader, signed};
use crate::services::alarms;
use crate::services::pages::PageCounts;
use crate::services::renewals::Renewals;

pub(crate) struct Member {
    pub(crate) id: NodeId,
    pub(crate) host: Host,
    pub(crate) core: ConsistentCore,
    pub(crate) settings: Settings,
    pub(crate) renewals: Renewals,
    pub(crate) page_counts: PageCounts,
    pub(crate) metrics: Metrics,
    /// Limits the long reads and encodings, each of which takes a thread and much memory.
    threads: Arc<Semaphore>,
    /// Limits the snapshots for clients, each of which holds the encoded store.
    pub(crate) snapshots: Arc<Semaphore>,
    /// Fires repeatedly while this member is cut off from the leader.
    pub(crate) cut_off: Arc<Notify>,
    facts: Mutex<Facts>,
    /// Whether the store has the limits, the name and the URL from the settings.
    is_registered: watch::Sender<bool>,
    is_cut_off: AtomicBool,
}

pub(crate) struct Settings {
    pub(crate) name: String,
    /// Separated by commas.
    pub(crate) client_urls: String,
    pub(crate) has_peer_tls: bool,
    /// False if administrators need a certificate, and some port for clients demands none.
    pub(crate) may_clients_change_members: bool,
    pub(crate) quota_bytes: Option<u64>,
    pub(crate) history_bytes: Option<u64>,
    pub(crate) max_client_requests: usize,
    pub(crate) progress_interval: Duration,
}

/// Facts about the local store, for calls that do not read it. All are 0 until it has caught up.
#[derive(Clone, Copy, Default)]
pub(crate) struct Facts {
    pub(crate) revision: Revision,
    pub(crate) bytes: u64,
    pub(crate) quota_bytes: u64,
    pub(crate) leases: usize,
    pub(crate) has_alarm: bool,
}

/// The writes that a read must include.
#[derive(Clone, Copy)]
pub(crate) enum Consistency {
    /// All writes that were acknowledged before. This needs a majority.
    Linearizable,
    /// The writes that this member has applied.
    Serializable,
}

impl Member {
    /// Starts the node, and adds the background work of the member to `tasks`.
    pub(crate) async fn start(
        host: Host,
        settings: Settings,
        tasks: &mut JoinSet<()>,
    ) -> std::result::Result<Arc<Self>, StartError> {
        let core = ConsistentCore::on_keeping_leases(&host, PART, |_| {}).await?;

        let member = Arc::new(Self {
            id: host.node(),
            host,
            renewals: Renewals::start(core.node().clone(), tasks),
            core,
            settings,
            page_counts: PageCounts::default(),
            metrics: Metrics::default(),
            threads: Arc::new(Semaphore::new(4)),
            snapshots: Arc::new(Semaphore::new(2)),
            cut_off: Arc::default(),
            facts: Mutex::default(),
            is_registered: watch::Sender::new(false),
            is_cut_off: AtomicBool::new(false),
        });
        tasks.spawn(upkeep::run(Arc::clone(&member)));
        Ok(member)
    }

    pub(crate) const fn node(&self) -> &Node<Store> {
        self.core.node()
    }

    /// Writes a command of a client, once. After a timeout it may have been applied, so only the
    /// client may decide to repeat it.
    pub(crate) async fn write(&self, command: Command) -> Result<Applied> {
        let answer = self.propose(command).await;
        if answer.is_err() {
            self.metrics.failed_proposals.inc();
        }
        self.settle(answer?.map_err(Failed::from)).await
    }

    async fn propose(&self, command: Command) -> Result<std::result::Result<Applied, Refused>> {
        self.wait_until_registered().await?;
        self.admit()?;
        self.node().write(command).await.map_err(status_of)
    }

    /// Translates the outcome of a write. A full store raises the alarm first.
    pub(crate) async fn settle<T>(&self, outcome: std::result::Result<T, Failed>) -> Result<T> {
        if matches!(outcome, Err(Failed::Refused(Refused::NoSpace { .. }))) {
            // Boxed, so that this rare step does not enlarge the future of every write.
            Box::pin(alarms::raise(self)).await;
        }
        outcome.map_err(status_of)
    }

    /// Runs `read` between two commands. Writes wait for it, so it must be short.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Result<T> {
        self.admit()?;
        let result = match consistency {
            Consistency::Linearizable => self.node().read(read).await,
            Consistency::Serializable => self.node().read_stale(Duration::MAX, read).await,
        };
        result.map_err(status_of)
    }

    /// Runs a long read on a clone of the store and on another thread, so that it delays no write.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        consistency: Consistency,
        scan: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = self.read(consistency, Store::clone).await?;
        self.offload(move || scan(&store)).await?
    }

    /// Runs long work on another thread, because this one also sends heartbeats.
    pub(crate) async fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        run_blocking(&self.threads, work).await.map_err(|_| STOPPED.into())
    }

    /// Refuses a request of a client while the node is nearly full.
    pub(crate) fn admit(&self) -> Result<()> {
        if self.node().summary().open_requests >= self.settings.max_client_requests {
            return Err(TOO_MANY_REQUESTS.into());
        }
        Ok(())
    }

    /// Waits for the settings, so that no early write meets the limits of a plain store.
    pub(crate) async fn wait_until_registered(&self) -> Result<()> {
        if *self.is_registered.borrow() {
            return Ok(());
        }
        let mut is_registered = self.is_registered.subscribe();
        let registered = tokio::time::timeout(REQUEST_TIMEOUT, is_registered.wait_for(|it| *it));
        Box::pin(registered).await.map(drop).map_err(|_| NO_LEADER.into())
    }

    /// Waits out an election or a start. `no leader` ends the watches of the Go client for good, so
    /// only a member that is cut off says it.
    pub(crate) async fn wait_for_leader(&self) -> Result<()> {
        let elected = async {
            while !self.has_leader() {
                if self.is_cut_off() {
                    return Err(NO_LEADER.into());
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Ok(())
        };
        tokio::time::timeout(REQUEST_TIMEOUT, elected).await.map_err(|_| TIMED_OUT)?
    }

    pub(crate) async fn status(&self) -> Result<Status> {
        self.node().status().await.map_err(status_of)
    }

    pub(crate) async fn has_full_disk(&self) -> bool {
        self.status().await.is_ok_and(|status| status.is_disk_full)
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.node().summary().leader.is_some()
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
    }

    pub(crate) fn facts(&self) -> Facts {
        *self.facts.lock()
    }

    pub(crate) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        let summary = self.node().summary();
        Some(ResponseHeader {
            cluster_id: summary.identity.map_or(0, |identity| identity.0),
            member_id: self.id.0,
            revision: signed(revision.0),
            raft_term: summary.term.0,
        })
    }

    /// Returns a header with the newest revision of this member.
    pub(crate) fn present_header(&self) -> Option<ResponseHeader> {
        self.header(self.facts().revision)
    }

    pub(crate) fn acknowledge(&self, applied: &Applied) -> Acknowledgement {
        Acknowledgement { header: self.header(applied.revision) }
    }
}

pub(crate) fn tune(tuning: &mut Tuning, max_client_requests: usize) {
    tuning.max_command_bytes = COMMAND_BYTES_MAX;
    tuning.max_requests = max_client_requests + RESERVED_REQUESTS;
    tuning.request_timeout = REQUEST_TIMEOUT;
    tuning.revisions_from_one = true;
}

pub(crate) const PART: &str = "keys";

/// The oldest version that kubeadm 1.34 accepts. From 3.5.13 on, Kubernetes serves consistent lists
/// from its cache, and so relies on progress requests of watches. It assumes nothing else.
pub(crate) const ETCD_VERSION: &str = "3.5.24";

/// Longer than two election timeouts, and shorter than the 5 s of `etcdctl`.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_millis(4500);

/// A request has up to 1.5 MiB, and its command may name a key several times.
const COMMAND_BYTES_MAX: usize = 2 << 20;

/// Clients cannot take these, so leases are renewed and ended under any load.
const RESERVED_REQUESTS: usize = 1000;
