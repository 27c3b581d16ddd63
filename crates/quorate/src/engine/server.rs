//! Runs a node on its host: its connections, its directory, and the task of its driver.

pub(crate) mod directory;
pub(crate) mod files;
pub(crate) mod gate;
pub(crate) mod part;
mod rollback;
pub(crate) mod running;
pub(crate) mod service;
mod sockets;

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use files::Files;
use futures::channel::{mpsc, oneshot};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use quorate_core::{Protocol, Runtime as _, Storage, Wire};
use quorate_transport::Application;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_wal::data_dir::Upkeep;
use rollback::{Checked, OpenLog, open_checked};
use running::Runner;
use service::Backend;

use crate::engine::config::NodeConfig;
use crate::engine::protocol::relay::Contact;
use crate::{StartError, StopError};

pub(crate) use sockets::Sockets;

/// A node whose sockets are open, and that does not run yet.
pub struct Server<B> {
    config: NodeConfig,
    pub(crate) sockets: Sockets,
    pub(crate) files: Arc<Files>,
    /// The ports refuse all requests until this is set.
    pub(crate) backend: Arc<OnceLock<Arc<B>>>,
    /// The connections, and the other work beside the driver.
    upkeep: FuturesUnordered<BoxFuture<'static, ()>>,
    /// `None` until the directory is open.
    checked: Option<Checked>,
}

/// The driver of a node, and its storage.
pub(crate) struct Driven<R, S> {
    pub(crate) runner: R,
    pub(crate) storage: S,
    /// Gets the result once the directory and the ports are free.
    pub(crate) ended: oneshot::Sender<Result<(), StopError>>,
}

impl<B> Server<B> {
    /// Opens the sockets. They come first, so that a node without them changes nothing on the disk.
    /// Also returns the reports of the gate.
    pub(crate) fn open(
        config: &NodeConfig,
        protocol: u64,
    ) -> Result<(Self, mpsc::Receiver<Contact>), StartError>
    where
        B: Backend,
    {
        let backend = Arc::new(OnceLock::new());
        let (sockets, contacts, connections) = Sockets::open(config, protocol, &backend)?;
        let server = Self {
            config: config.clone(),
            sockets,
            files: Arc::new(Files::new(config.clone())),
            backend,
            upkeep: FuturesUnordered::from_iter([connections.boxed()]),
            checked: None,
        };
        Ok((server, contacts))
    }

    /// Polls `work` whenever the connections run, until the driver ends.
    pub fn add_upkeep(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.upkeep.push(work.boxed());
    }

    /// Calls `prepare`, opens the storage with `open_log`, checks the directory with the peers, and
    /// passes the storage to the function from `prepare`. All three may block.
    ///
    /// # Errors
    ///
    /// Returns the first error of these steps, after it has freed the ports.
    pub async fn open_directory<L, T, R>(
        &mut self,
        prepare: impl FnOnce() -> Result<R, StartError> + Send + 'static,
        open_log: OpenLog<L>,
    ) -> Result<T, StartError>
    where
        L: Send + 'static,
        T: Send + 'static,
        R: FnOnce(L, &Upkeep) -> Result<T, StartError> + Send + 'static,
    {
        let runtime = &self.config.runtime().clone();
        let opening = async {
            let config = self.config.clone();
            let read = blocking(runtime, move || {
                directory::prepare(&config)?;
                prepare()
            });
            let read = read.await?;

            let upkeep = Box::pin(run_all(&mut self.upkeep));
            let (storage, checked) =
                open_checked(&self.config, &self.sockets.tcp, upkeep, open_log).await?;

            let files = Arc::clone(&self.files);
            let own_runtime = runtime.clone();
            let opened = blocking(runtime, move || {
                let opened = read(storage, &checked.upkeep)?;
                files.measure_size();
                let rounds = own_runtime.start_upkeep(&checked.upkeep, || {});
                Ok((opened, checked, rounds))
            });
            opened.await
        };

        // The connections run in this future meanwhile, under the executor of the caller.
        match runtime.poll_in_context(opening).await {
            Ok((opened, checked, rounds)) => {
                self.add_upkeep(rounds);
                self.checked = Some(checked);
                Ok(opened)
            }
            Err(error) => {
                // The caller may repair the directory, and start again at once.
                self.sockets.clients.clone().close().await;
                Err(error)
            }
        }
    }

    /// Serves `backend` until its driver ends, and then calls `close`, which may block.
    pub(crate) fn run<P, A, S>(
        self,
        backend: Arc<B>,
        driven: Driven<Runner<P, A>, S>,
        close: impl FnOnce() + Send + 'static,
    ) where
        B: Backend,
        P: Protocol<Message: Wire + Send, Record: Send, Query: Send, Answer: Send> + Send + 'static,
        P: Protocol<Delivery: Send, Event: Send>,
        A: Application<P> + 'static,
        S: Storage<P::Record, Query = P::Query, Answer = P::Answer> + 'static,
    {
        let Driven { runner, storage, ended } = driven;
        if let Some(checked) = &self.checked {
            checked.publish(&self.config, &runner.progress);
        }
        self.backend.get_or_init(|| Arc::clone(&backend));
        self.add_upkeep(keep_up(
            Arc::clone(&backend),
            self.sockets.clone(),
            Arc::clone(&self.files),
        ));

        let runtime = self.config.runtime().clone();
        let Self { sockets: Sockets { tcp, clients, .. }, files, mut upkeep, checked, .. } = self;
        runtime.clone().spawn(async move {
            // The first poll of the node gives the gate its identity, before any connection.
            let running = async {
                tokio::select! {
                    biased;
                    result = runner.run(storage, tcp, runtime.clone()) => result,
                    () = run_all(&mut upkeep) => Err(StopError::Aborted),
                }
            };
            // After a panic, the ports and the directory must become free as well.
            let outcome = AssertUnwindSafe(running).catch_unwind().await;
            let result = outcome.unwrap_or(Err(StopError::Aborted));
            // This frees the port for peers.
            drop(upkeep);

            let reason = result.clone().err();
            let close_directory = move || {
                files.close();
                backend.note_end(&files, reason.as_ref());
                drop(checked);
                close();
            };
            _ = AssertUnwindSafe(runtime.blocking(close_directory)).catch_unwind().await;
            clients.close().await;
            _ = ended.send(result);
        });
    }
}

impl<B> fmt::Debug for Server<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

async fn run_all(upkeep: &mut FuturesUnordered<BoxFuture<'static, ()>>) {
    while upkeep.next().await.is_some() {}
}

/// Does the work that each running node needs beside its driver. Never ends.
async fn keep_up<B: Backend>(backend: Arc<B>, sockets: Sockets, files: Arc<Files>) {
    let config = backend.config();
    let report_changes = async {
        #[cfg(feature = "tracing")]
        crate::engine::admin::events::report_changes(&*backend).await;
    };
    let stop_for_rebuild = async {
        sockets.tcp.until_rebuild(config.runtime()).await;
        backend.fail(StopError::WentBack);
    };
    let release = part::report_release(&*backend);
    futures::join!(report_changes, stop_for_rebuild, files.keep_measuring(), release);
}

pub(crate) async fn blocking<T: Send + 'static>(
    runtime: &AnyRuntime,
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    runtime.blocking(work).await.map_err(StartError::Thread)?
}
