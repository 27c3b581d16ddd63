//! Connects a sharded node with its server.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::channel::oneshot;
use futures::{FutureExt as _, StreamExt as _};
use quorate_core::{NodeId, Protocol, Storage, Wire};
use quorate_transport::{Application, Driver};

use super::{Buffered, Ranges, Sharded};
use crate::engine::admin::meter::{Stopwatch, Timed};
use crate::engine::config::NodeConfig;
use crate::engine::node::Ending;
use crate::engine::node::dispatcher::Progress;
use crate::engine::node::remote::Backups;
use crate::engine::node::start::SHARDED_PROTOCOL;
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::relay::{Contact, Rival};
use crate::engine::server::files::Files;
use crate::engine::server::part::NodeOperations;
use crate::engine::server::running::Runner;
use crate::engine::server::service::{Authorizer, Backend as _};
use crate::engine::server::{Driven, Server, Sockets};
use crate::engine::state::backlog::Backlogs;
use crate::server::Opening;
use crate::{ClusterId, Reason, StartError, Status, StopError};

/// The connections, the files and the meter of a node.
pub struct Resources {
    pub(super) config: NodeConfig,
    pub(super) authorizer: Authorizer,
    pub(super) backlogs: Backlogs,
    pub(super) backups: Backups,
    pub(super) progress: Arc<Progress>,
    sockets: Sockets,
    files: Arc<Files>,
    /// The last failure of a dial to each peer.
    failures: Mutex<BTreeMap<NodeId, Reason>>,
}

/// A node that runs until its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Running<R> {
    pub backend: Arc<Sharded<R>>,
    pub ending: Ending,
    presence: Arc<oneshot::Sender<()>>,
    /// The handle of a part keeps its host running.
    host: Option<crate::Host>,
}

impl<R: Ranges> Running<R> {
    /// Hands the node to its host.
    pub async fn attach(self, opening: Opening) -> Result<Self, StartError> {
        let operations = NodeOperations {
            backend: Arc::clone(&self.backend),
            ending: self.ending.clone(),
            before_stop: None,
            awaits_copies: self.backend.config().is_restore_unconfirmed().into(),
            _alive: Arc::clone(&self.presence),
        };
        let host = opening.attach(operations).await?;
        Ok(Self { host: Some(host), ..self })
    }

    /// Waits until the node has ended, and with it a host of its own.
    pub async fn stopped(&self) -> Result<(), StopError> {
        let outcome = self.ending.clone().await;
        if let Some(host) = &self.host {
            host.stopped_if_private().await;
        }
        outcome
    }
}

impl<R: Ranges> Server<Sharded<R>> {
    pub fn open_sharded(config: &NodeConfig) -> Result<(Self, Arc<Resources>), StartError> {
        let (server, mut contacts) = Self::open(config, SHARDED_PROTOCOL)?;
        let resources = Arc::new(Resources {
            config: config.clone(),
            authorizer: Authorizer::new(config),
            backlogs: Backlogs::default(),
            backups: Backups::new(config.runtime().clone()),
            progress: Arc::default(),
            sockets: server.sockets.clone(),
            files: Arc::clone(&server.files),
            failures: Mutex::default(),
        });

        let shared = Arc::clone(&resources);
        let backend = Arc::clone(&server.backend);
        let noting = async move {
            while let Some(contact) = contacts.next().await {
                if let (Contact::Cluster(Rival { is_dialed: true, .. }), Some(backend)) =
                    (&contact, backend.get())
                {
                    backend.ranges.note_cluster();
                }
                shared.note(contact);
            }
        };
        server.add_upkeep(noting);
        Ok((server, resources))
    }

    /// Runs `host` until `end`, and then calls `close`, which may block.
    pub fn run_sharded<P, A>(
        self,
        backend: Sharded<R>,
        (driver, storage): (
            Driver<P, A>,
            impl Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static,
        ),
        end: oneshot::Receiver<Result<(), StopError>>,
        close: impl FnOnce() + Send + 'static,
    ) -> Running<R>
    where
        P: Protocol<Message: Wire + Send, Record: Send, Query: Send, Answer: Send> + Send + 'static,
        P: Protocol<Delivery: Send, Event: Send>,
        A: Application<P> + 'static,
    {
        let (presence, dropped) = oneshot::channel();
        let progress = Arc::clone(&backend.resources.progress);
        let runner =
            Runner { id: backend.resources.authorizer.node, driver, end, dropped, progress };
        let backend = Arc::new(backend);
        let (ended, result) = oneshot::channel();
        self.run(Arc::clone(&backend), Driven { runner, storage, ended }, close);

        let ending =
            result.map(|result| result.unwrap_or(Err(StopError::Aborted))).boxed().shared();
        let presence = Arc::new(presence);
        Running { backend, ending, presence, host: None }
    }
}

impl Resources {
    pub fn set_identity(&self, cluster: u64, name: Option<u64>) {
        let identity = self.progress.identity.get_or_init(|| Identity::draw(cluster, name));
        self.failures().clear();
        self.sockets.set_identity(identity.clone());
    }

    /// An empty address ends the dials.
    pub fn set_address(&self, node: NodeId, address: &str) {
        self.sockets.set_address(node, address);
    }

    /// Lets the commits of `buffered` wait for room while the node runs.
    pub fn watch_store(&self, buffered: &Buffered) {
        if self.config.has_threads() {
            self.progress.full_disk.get_or_init(|| Arc::clone(&buffered.store.full_disk));
        }
    }

    /// Lets the host notice a command that hangs on the calling thread.
    pub fn watch_this_thread(&self) {
        self.progress.pulse.watch_this_thread();
    }

    /// Times the applying of entries for the metrics.
    pub fn observe_apply<T>(&self, apply: impl FnOnce() -> T) -> T {
        let stopwatch = Stopwatch::start();
        let result = apply();
        self.progress.meter.time(Timed::Apply, stopwatch);
        result
    }

    /// Logs a change of the nodes, the ranges or the leaders. The text has no key.
    #[cfg_attr(not(feature = "tracing"), expect(clippy::missing_const_for_fn, reason = "it logs"))]
    pub fn log_change(&self, change: &str) {
        #[cfg(feature = "tracing")]
        crate::engine::admin::events::report_sharded_change(self.config.node, change);
        _ = change;
    }

    pub fn end_doubt(&self) {
        self.progress.has_doubt_ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn identity(&self) -> Option<u64> {
        self.progress.identity.get().map(|identity| identity.id)
    }

    pub(super) fn measure(&self, status: &mut Status) {
        self.sockets.measure(status);
        self.files.measure(status);
        self.progress.report_directory(status);
        status.refused_calls = self.authorizer.refused_calls();
        let failures = self.failures();
        for problem in status.peer_problems.iter_mut().filter(|it| it.reason == Reason::Silent) {
            if let Some(reason) = failures.get(&problem.node)
                && !self.sockets.tcp.is_connected(problem.node)
            {
                problem.reason = reason.clone();
            }
        }
    }

    fn note(&self, contact: Contact) {
        let (node, reason) = match contact {
            Contact::Refused { node, is_dialed: true, reason } => (node, reason),
            Contact::Cluster(Rival { node, is_dialed: true, identity, .. }) => {
                match self.identity() {
                    Some(_) => (node, Reason::OtherCluster { identity: ClusterId(identity.id) }),
                    None => (node, Reason::NotAdded { identity: ClusterId(identity.id) }),
                }
            }
            // A caller from another cluster may have the id of a peer.
            Contact::Refused { .. } | Contact::Cluster(_) => return,
        };
        self.failures().insert(node, reason);
    }

    fn failures(&self) -> MutexGuard<'_, BTreeMap<NodeId, Reason>> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resources").finish_non_exhaustive()
    }
}
