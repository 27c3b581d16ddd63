//! The handle of one node.

mod part;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use quorate_codec::node::{is_changed_in_echo, try_value};
use quorate_core::{NodeId, RequestError};
use quorate_transactions::ledger::{Ended, Ledger, Notice, Resource, TransactError};
use quorate_transactions::two_phase::{self, CommitError, Event};
use quorate_transactions::{Decision, TransactionId};
use quorate_transport::Application;
use quorate_transport::directory::{StartError, StopError};
use quorate_wal::data_dir::OnRollback;

use crate::running::{Caller, CoreConfig, Environment, Running, Status, Verdict};
use crate::server::{Config, Host};

/// One node of two-phase commit, with its [`Resource`]. It also coordinates the transactions that
/// begin at this node. Cheap to clone. The [module](super) has an example.
///
/// The resource is kept in memory. Its snapshots are written to the log, and the node pauses while
/// it encodes one. For data in a database, use [`xa`](quorate_transactions::xa) or the
/// [core](quorate_transactions::TwoPhaseCommit).
///
/// The resource is not replicated. A node that has lost its directory, or has an old copy of it,
/// serves nothing until the right one is back, or until it is
/// [recovered](crate::host::HostBuilder::recover).
pub struct Participant<R: Resource> {
    running: Running<Ledger<R>, Waiting>,
    max_work_bytes: usize,
}

impl<R: Resource> Participant<R> {
    /// Starts a node, and restores its resource. Does not wait for its peers.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. `Core` names the field if the stored data have other types.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, |_| {}).await
    }

    /// Like [`start`](Self::start), and lets `tune` change the timeouts and the limits.
    ///
    /// # Errors
    ///
    /// See [`StartError`]. Work may have at most 7 MiB.
    pub async fn start_with(
        config: Config,
        tune: impl FnOnce(&mut two_phase::Config),
    ) -> Result<Self, StartError> {
        Host::start_private(config, None, |host, name| async move {
            Self::on_with(&host, name, tune).await
        })
        .await
    }

    async fn launch(
        mut config: CoreConfig,
        mut settings: two_phase::Config,
    ) -> Result<Self, StartError> {
        settings.node = config.node;
        if settings.max_work_bytes > WORK_BYTES_MAX {
            let reason = format!("a message has room for {WORK_BYTES_MAX} bytes");
            return Err(StartError::Invalid { key: "max_work_bytes", reason });
        }

        // No peer has a copy of the resource.
        config.on_rollback = OnRollback::Refuse;
        config.has_trials = true;
        let max_work_bytes = settings.max_work_bytes;
        let running = Running::start_anywhere(config, "two-phase-commit", move |boot| {
            boot.pin_directories()?;
            boot.remember_rejections()?;
            settings.seed = boot.seed;
            let waiting = Waiting {
                callers: BTreeMap::new(),
                incidents: BTreeMap::new(),
                is_disk_full: false,
                environment: boot.environment,
            };
            let (mut ledger, lost) = if boot.has_lost_records {
                Ledger::salvage(settings, boot.records, boot.now)?
            } else {
                (Ledger::new(settings, boot.records, boot.now)?, Vec::new())
            };
            // A peer may ask for a vote before the host has attached the part.
            ledger.set_leaving(waiting.environment.part().is_draining());
            if !lost.is_empty() {
                let warning = format!(
                    "the resource lacks the commits {lost:?} of this node, counted from 1: once \
                     `in_doubt` is empty, compare it with the other nodes, and correct it"
                );
                waiting.environment.set_warning("lost commits", Some(warning));
            }
            Ok((ledger, waiting))
        });

        let running = running.await?;
        running.answer_trials(|_, work| Verdict::of(try_value::<R::Work>(work)));
        Ok(Self { running, max_work_bytes })
    }

    /// Applies one piece of work at each of these nodes, or none. This node may be one of them.
    ///
    /// Returns once all of them have applied their work. If one fails after its vote, the call
    /// still succeeds after `vote_timeout`, and that node applies its work when it is back. If the
    /// future is dropped, the transaction continues.
    ///
    /// # Errors
    ///
    /// See [`TransactError`].
    #[doc(alias = "commit")]
    pub async fn transact(
        &self,
        work: impl IntoIterator<Item = (NodeId, R::Work)>,
    ) -> Result<(), TransactError> {
        let nodes = self.running.environment().part().hosts();
        let mut encoded = Vec::new();
        // One more piece than nodes proves a repeat, and the iterator may be endless.
        for (node, work) in work.into_iter().take(nodes.len() + 1) {
            if !nodes.contains_key(&node) {
                return Err(RequestError::refused(format!("{node} is not among the peers")).into());
            }
            let work = quorate_codec::encode(&work).map_err(RequestError::refused)?;
            encoded.push((node, work));
        }

        // A vote names no field, and does not notice an unknown one that looks empty.
        let trials = self.running.environment().trials();
        for (node, work) in &encoded {
            if work.len() <= self.max_work_bytes {
                trials.check(work, Some(*node), is_changed_in_echo::<R::Work>).await?;
            }
        }

        let bytes = encoded.iter().map(|(_, work)| work.len()).sum();
        let ended = self.running.request_of(bytes, |ledger, waiting, now, caller| {
            if let Err(error) = waiting.environment.check_log() {
                return caller.answer(Err(error));
            }
            if waiting.is_disk_full {
                return caller.answer(Err(RequestError::DiskFull));
            }
            if let Err(error) = waiting.check_directory().and_then(|()| waiting.check_host()) {
                return caller.answer(Err(error));
            }
            match ledger.begin(now, encoded) {
                Ok(id) => {
                    waiting.callers.insert(id, caller);
                }
                Err(CommitError::Full) => caller.answer(Err(RequestError::Full)),
                Err(error) => caller.answer(Err(RequestError::refused(error))),
            }
        });
        ended.await?
    }

    /// Reads the resource of this node, which has only durable commits. Another node may have
    /// applied a running transaction already, or not yet. `read` must not block, and its panic
    /// reaches the caller.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped, or a peer rejects its directory.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&R) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        let guarded = |ledger: &mut Ledger<R>, waiting: &mut Waiting, _| {
            waiting.check_directory()?;
            Ok(catch_unwind(AssertUnwindSafe(|| read(ledger.resource()))))
        };
        Ok(self.running.with(guarded).await??.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Returns the work for which this node has voted yes, and knows no decision. It stays promised
    /// while its coordinator is down. After twice `vote_timeout`, [`Status::warnings`] says so.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn in_doubt(&self) -> Result<BTreeMap<TransactionId, R::Work>, RequestError>
    where
        R::Work: Clone,
    {
        let list = |ledger: &mut Ledger<R>, _: &mut Waiting, _| {
            ledger.promised().map(|(id, work)| (id, work.clone())).collect()
        };
        self.running.with(list).await
    }

    /// Returns up to 1,024 transactions that need an operator, because a node has lost its log or
    /// was resolved wrongly. [`Status::warnings`] has their number.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn incidents(&self) -> Result<Vec<Event>, RequestError> {
        self.running.with(|_, waiting, _| waiting.incidents.values().copied().collect()).await
    }

    /// Decides a transaction whose coordinator is gone for good. This can break atomicity: see
    /// [`TwoPhaseCommit::resolve`](quorate_transactions::TwoPhaseCommit::resolve). The decision is
    /// durable and applied once the transaction has left [`in_doubt`](Self::in_doubt).
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if the transaction is not in doubt.
    pub async fn resolve(&self, id: TransactionId, to: Decision) -> Result<(), RequestError> {
        let resolved = self.running.with(move |ledger, _, now| {
            ledger.command(now, |protocol| protocol.resolve(now, id, to))
        });
        resolved.await?.map_err(RequestError::refused)
    }

    /// Ends an incident after its resolution or repair: see
    /// [`TwoPhaseCommit::forget`](quorate_transactions::TwoPhaseCommit::forget). Call it at the
    /// participant first, and then at the coordinator.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if the transaction is still in doubt, or is no incident.
    pub async fn forget(&self, id: TransactionId) -> Result<(), RequestError> {
        let forgotten = self.running.with(move |ledger, waiting, now| {
            let forgotten = ledger.command(now, |protocol| protocol.forget(now, id));
            if forgotten.is_err() && ledger.promised().any(|(promised, _)| promised == id) {
                return forgotten;
            }
            let was_listed = waiting.incidents.remove(&id).is_some();
            waiting.report_incidents();
            if was_listed { Ok(()) } else { forgotten }
        });
        forgotten.await?.map_err(RequestError::refused)
    }

    /// Returns the state of the network and the disk.
    #[must_use]
    pub fn status(&self) -> Status {
        self.running.status()
    }

    /// Writes a snapshot, stops the node for all clones, and waits until its port and its directory
    /// are free. Dropping the last handle writes no snapshot, and blocks.
    pub async fn stop(&self) {
        // An error means that the node has stopped already.
        if !self.running.is_held() {
            _ = self.running.with(|ledger, _, _| ledger.prepare_stop()).await;
        }
        self.running.stop().await;
    }

    /// Waits until the node has ended.
    ///
    /// # Errors
    ///
    /// [`StopError`] if it has failed.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.running.stopped().await
    }
}

impl<R: Resource> Clone for Participant<R> {
    fn clone(&self) -> Self {
        Self { running: self.running.clone(), ..*self }
    }
}

impl<R: Resource> fmt::Debug for Participant<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Participant").field(&self.running).finish()
    }
}

/// The transactions that wait for their end, or for an operator.
struct Waiting {
    callers: BTreeMap<TransactionId, Caller<Result<(), TransactError>>>,
    incidents: BTreeMap<TransactionId, Event>,
    is_disk_full: bool,
    environment: Environment,
}

impl Waiting {
    fn check_directory(&self) -> Result<(), RequestError> {
        if let Some(rollback) = self.environment.rollback() {
            return Err(RequestError::refused(rollback));
        }
        self.environment.check_original()?;
        let Some(peer) = self.environment.rejected_by() else { return Ok(()) };
        self.environment.save_rejection();
        Err(RequestError::refused(format!(
            "{peer} knows this node with another directory: start it on that one, or accept the \
             loss with `quorate recover --part`"
        )))
    }

    fn report_incidents(&self) {
        let count = self.incidents.len();
        let warning = format!("transactions that need an operator: {count}, see `incidents`");
        self.environment.set_warning("incidents", (count > 0).then_some(warning));
    }
}

impl<R: Resource> Application<Ledger<R>> for Waiting {
    fn deliver(&mut self, Ended { id, outcome }: Ended) {
        if let Some(caller) = self.callers.remove(&id) {
            caller.answer(Ok(outcome));
        }
    }

    fn event(&mut self, notice: Notice) {
        match notice {
            Notice::Problem(problem) => self.environment.set_warning("vote", Some(problem)),
            Notice::Overdue { count } => {
                self.environment.set_warning("overdue", (count > 0).then(|| notice.to_string()));
            }
            Notice::Snapshot { ref error } => {
                self.environment
                    .set_warning("snapshot", error.as_ref().map(|_| notice.to_string()));
            }
            Notice::Incident(event) => {
                let id = event.transaction();
                if self.incidents.len() < INCIDENTS_MAX || self.incidents.contains_key(&id) {
                    self.incidents.insert(id, event);
                }
                self.report_incidents();
            }
            _ => self.environment.set_warning("ledger", Some(notice.to_string())),
        }
    }

    fn storage_full(&mut self, is_full: bool) {
        self.is_disk_full = is_full;
        if is_full {
            let full = "the disk is full, and the transaction ends once there is room";
            let reason = self.environment.impairment().unwrap_or_else(|| full.to_owned());
            for caller in std::mem::take(&mut self.callers).into_values() {
                caller.answer(Err(RequestError::unknown(&reason)));
            }
        }
    }
}

/// A frame has 8 MiB.
const WORK_BYTES_MAX: usize = 7 << 20;

/// Further incidents are reported again after a restart.
const INCIDENTS_MAX: usize = 1024;
