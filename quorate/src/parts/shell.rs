//! The sockets and the task of a sharded node.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use futures::channel::oneshot;
use futures::future::{self, BoxFuture};
use futures::{FutureExt as _, StreamExt as _};
use quorate_core::{NodeId, Protocol, Storage, Wire};
use quorate_transport::{Application, Host, Tokio};
use tokio::task::spawn_blocking;

use super::{Backend, Buffered, Front};
use crate::backlog::Backlogs;
use crate::dispatcher::Progress;
use crate::files::Files;
use crate::identity::Identity;
use crate::node::Ending;
use crate::relay::{Contact, Rival};
use crate::running::Runner;
use crate::service::Door;
use crate::start::{Checked, OpenLog, SHARDED_PROTOCOL, Sockets, blocking, open_checked};
use crate::{ClusterId, Config, Reason, StartError, Status, StopError, closing, directory};

/// A node whose sockets are open, and that does not run yet.
pub struct Shell<B> {
    pub surroundings: Arc<Surroundings>,
    served: Arc<OnceLock<Front<B>>>,
    upkeep: BoxFuture<'static, ()>,
    /// `None` until the log is open.
    checked: Option<Checked>,
}

/// The connections, the files and the meter of a node.
pub struct Surroundings {
    pub(super) door: Door,
    pub(super) backlogs: Backlogs,
    pub(super) progress: Arc<Progress>,
    sockets: Sockets,
    files: Arc<Files>,
    /// The last failure of a dial to each peer.
    failures: Mutex<BTreeMap<NodeId, Reason>>,
}

/// A node that runs until its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Running<B> {
    pub front: Front<B>,
    pub ending: Ending,
    _presence: Arc<oneshot::Sender<()>>,
}

impl<B: Backend> Shell<B> {
    pub async fn open(config: &Config) -> Result<Self, StartError> {
        let served = Arc::new(OnceLock::<Front<B>>::new());
        let (sockets, mut contacts, connections) =
            Sockets::open(config, SHARDED_PROTOCOL, &served).await?;
        let reloading = sockets.security.clone().keep_reloading();
        let files = Arc::new(Files::new(config.clone()));
        let measuring = Arc::clone(&files).keep_measuring();
        let surroundings = Arc::new(Surroundings {
            door: Door::new(config),
            backlogs: Backlogs::default(),
            progress: Arc::default(),
            sockets,
            files,
            failures: Mutex::default(),
        });
        let shared = Arc::clone(&surroundings);
        let front = Arc::clone(&served);
        let noting = async move {
            while let Some(contact) = contacts.next().await {
                if let (Contact::Cluster(Rival { is_dialed: true, .. }), Some(front)) =
                    (&contact, front.get())
                {
                    front.backend.note_cluster();
                }
                shared.note(contact);
            }
        };
        let upkeep = future::join4(connections, reloading, measuring, noting).map(drop).boxed();
        Ok(Self { surroundings, served, upkeep, checked: None })
    }

    /// Opens the storage with `open_log`, checks the directory with the peers, and passes the
    /// storage to `read`. Both functions may block.
    pub async fn open_directory<L: Send + 'static, T: Send + 'static>(
        &mut self,
        config: &Config,
        open_log: OpenLog<L>,
        read: impl FnOnce(L) -> Result<T, StartError> + Send + 'static,
    ) -> Result<T, StartError> {
        let own_config = config.clone();
        blocking(move || directory::prepare(&own_config)).await?;
        let tcp = &self.surroundings.sockets.tcp;
        let (storage, mut checked) = open_checked(config, tcp, &mut self.upkeep, open_log).await?;

        let opened = blocking(move || {
            let opened = read(storage)?;
            checked.upkeep.start().map_err(StartError::Thread)?;
            Ok((opened, checked))
        });
        let (opened, checked) = opened.await?;
        checked.publish(config, &self.surroundings.progress);
        self.checked = Some(checked);
        Ok(opened)
    }

    /// Frees the ports after a failed start.
    pub async fn close(self) {
        self.surroundings.sockets.ports.clone().close().await;
    }

    /// Runs `host` on the clock of [`Tokio`] until `end`, and then calls `close`, which may block.
    pub fn run<P, A>(
        self,
        backend: B,
        (host, storage): (
            Host<P, A>,
            impl Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static,
        ),
        end: oneshot::Receiver<Result<(), StopError>>,
        close: impl FnOnce() + Send + 'static,
    ) -> Running<B>
    where
        P: Protocol<Message: Wire + Send, Record: Send, Query: Send, Answer: Send> + Send + 'static,
        P: Protocol<Delivery: Send, Event: Send>,
        A: Application<P> + 'static,
    {
        let Self { surroundings, served, upkeep, checked } = self;
        let (presence, dropped) = oneshot::channel();
        let progress = Arc::clone(&surroundings.progress);
        let runner = Runner { id: surroundings.door.node, host, end, dropped, progress };
        let Sockets { tcp, ports, .. } = surroundings.sockets.clone();
        let front = served.get_or_init(|| Front { backend, surroundings }).clone();
        let task = tokio::spawn(async move {
            // The first poll of the node gives the gate its identity, before any connection.
            let result = tokio::select! {
                biased;
                result = runner.run(storage, tcp.clone(), Tokio) => result,
                () = tcp.until_rebuild(&Tokio) => Err(StopError::WentBack),
                () = upkeep => Err(StopError::Aborted),
            };
            let close_all = move || {
                drop(checked);
                close();
            };
            _ = spawn_blocking(close_all).await;
            ports.close().await;
            result
        });
        let ending = task.map(|result| result.unwrap_or(Err(StopError::Aborted))).boxed().shared();
        let presence = Arc::new(presence);
        closing::register(Arc::downgrade(&presence), ending.clone());
        Running { front, ending, _presence: presence }
    }
}

impl Surroundings {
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
        self.progress.full_disk.get_or_init(|| Arc::clone(&buffered.store.full_disk));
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
        status.refused_calls = self.door.refused_calls();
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

impl<B> fmt::Debug for Shell<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shell").finish_non_exhaustive()
    }
}

impl fmt::Debug for Surroundings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Surroundings").finish_non_exhaustive()
    }
}
