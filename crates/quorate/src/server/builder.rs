//! The builder for a host with a custom runtime, transport or storage.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use futures::future::BoxFuture;
use quorate_core::{Bytes, Disk, Runtime, Storage, Transport};
use quorate_transport::Streams;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;
use quorate_wal::data_dir::Place;

use super::context::Context;
use super::storages::Storages;
use super::{Config, Host, start};

/// Builds a [`Host`] with a custom runtime, transport or storage. The options are independent, and
/// change neither the types nor the guarantees of the parts.
///
/// # Examples
///
/// With the runtime and the disks of `quorate-sim`, a whole service runs from a seed:
///
/// ```
/// use quorate::{Host, Config, NodeId};
/// use quorate_sim::{Disk, Knobs, Network, VirtualTime};
///
/// let time = VirtualTime::new();
/// let network = Network::new(&time, 1, 42, &Knobs::calm());
/// let config = Config::new(NodeId(1), "data", [(NodeId(1), "10.0.0.1:7100")]);
///
/// let builder = Host::builder(config).runtime(network.runtime(NodeId(1)));
/// let host = time.run(builder.disks(|_part| Ok(Disk::new())).start())?;
/// time.run(host.init())?;
/// assert!(time.run(host.status()).warnings.is_empty());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "call `start`"]
pub struct HostBuilder {
    pub(super) config: Config,
    pub(super) runtime: Option<AnyRuntime>,
    pub(super) transport: Option<AddTransport>,
    pub(super) open_disk: Option<OpenDisk>,
    pub(super) disk_upkeep: Option<DiskUpkeep>,
}

/// Returns a runtime whose connections use the transport, and the future that serves them.
pub(super) type AddTransport =
    Box<dyn FnOnce(&AnyRuntime) -> (AnyRuntime, BoxFuture<'static, ()>) + Send>;

/// Opens the disk with the given name. The path is used only in error messages.
pub(super) type OpenDisk = Box<dyn FnMut(&str, PathBuf, &AnyRuntime) -> io::Result<Place> + Send>;

/// Returns the background task that maintains the user's storages.
type DiskUpkeep = Box<dyn FnOnce(Arc<Context>) -> BoxFuture<'static, ()> + Send>;

impl HostBuilder {
    pub(super) const fn new(config: Config) -> Self {
        Self { config, runtime: None, transport: None, open_disk: None, disk_upkeep: None }
    }

    /// Uses `runtime` for all tasks, timers and sockets, instead of starting one. With `Tokio`,
    /// call this from inside the tokio runtime. You can test a runtime with
    /// `quorate_sim::kit::runtime`.
    ///
    /// Disk I/O and user code still run on their own threads, so that they cannot delay heartbeats.
    /// On a [simulated](Runtime::simulated_random) runtime, the host starts no threads.
    pub fn runtime(self, runtime: impl Runtime) -> Self {
        Self { runtime: Some(AnyRuntime::new(runtime)), ..self }
    }

    /// Sends everything through `transport`, in frames of at most 32 KiB, and opens no port.
    /// `quorate_sim::kit::transport::check_up_to` checks a transport.
    ///
    /// The transport must reach each host by its id, so the addresses in [`Config::peers`] are
    /// ignored. The host retransmits lost frames to give each part reliable streams, and can run
    /// TLS inside them. Without TLS, the transport must authenticate the peers. Remote clients and
    /// the `quorate` tool still need a port, which [`Config::listen`] opens.
    pub fn transport(self, transport: impl Transport + 'static) -> Self {
        let add: AddTransport = Box::new(|runtime| {
            let (streams, pump) = Streams::over(runtime.clone(), transport, runtime.random());
            (runtime.with_network_of(streams), Box::pin(pump))
        });
        Self { transport: Some(add), ..self }
    }

    /// Like [`disks`](Self::disks), but `open` returns an append-only storage of records. This
    /// works for every kind of part, including Raft. You can test a storage with
    /// `quorate_sim::kit::storage`.
    ///
    /// The files of a part must fit in memory: the host keeps them there, and appends their changes
    /// as records of at most 1 MiB. A storage needs room for three times the size of these files,
    /// and must lock out other processes. In a simulation, its futures must be ready immediately.
    pub fn storage<S: Storage<Bytes, Query = Infallible, Answer = Infallible> + 'static>(
        self,
        mut open: impl FnMut(&str) -> io::Result<S> + Send + 'static,
    ) -> Self {
        let storages = Arc::new(Storages::new());
        let watched = Arc::clone(&storages);
        let open: OpenDisk = Box::new(move |name, path, runtime| {
            Ok(Place::on(storages.add(name, open(name)?, runtime)?, path))
        });
        let upkeep: DiskUpkeep = Box::new(|host| watched.keep_up(host));
        Self { open_disk: Some(open), disk_upkeep: Some(upkeep), ..self }
    }

    /// Keeps all files on the disks that `open` returns, and not in [`Config::data`].
    /// `quorate_sim::kit::disk` checks a disk.
    ///
    /// `open` may block. It is called once for the name of each part, and for `_host`. Each name
    /// needs a disk of its own, and the same one after a restart. The disks are dropped with the
    /// last handle of the host and of its parts.
    pub fn disks<D: Disk + 'static>(
        self,
        mut open: impl FnMut(&str) -> io::Result<D> + Send + 'static,
    ) -> Self {
        let open: OpenDisk = Box::new(move |name, path, _| Ok(Place::on(open(name)?, path)));
        Self { open_disk: Some(open), ..self }
    }

    /// Like [`Host::start`].
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(self) -> Result<Host, StartError> {
        start::start(self).await
    }
}

impl fmt::Debug for HostBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostBuilder").field("config", &self.config).finish_non_exhaustive()
    }
}
