//! The choice of a runtime, a transport and a storage.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use futures::future::BoxFuture;
use quorate_core::{Bytes, Disk, Runtime, Storage, Transport};
use quorate_transport::Streams;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_wal::data_dir::Place;

use super::context::Context;
use super::storages::Storages;
use super::{Host, HostConfig, start};
use crate::StartError;

/// A host that has not started yet. Each method replaces one default, independently of the others.
/// All parts keep their types and their safeguards.
///
/// # Examples
///
/// With the runtime and the disks of `quorate-sim`, a whole service runs from a seed:
///
/// ```
/// use quorate_host::{Host, HostConfig, NodeId};
/// use quorate_sim::{Disk, Knobs, Network, VirtualTime};
///
/// let time = VirtualTime::new();
/// let network = Network::new(&time, 1, 42, &Knobs::calm());
/// let mut config = HostConfig::new(NodeId(1), "data", [(NodeId(1), "10.0.0.1:7100")]);
/// config.bootstrap = true;
///
/// let builder = Host::builder(config).runtime(network.runtime(NodeId(1)));
/// let host = time.run(builder.disks(|_part| Ok(Disk::new())).start())?;
/// assert!(time.run(host.status()).warnings.is_empty());
/// # Ok::<(), quorate_host::StartError>(())
/// ```
#[must_use = "call `start`"]
pub struct HostBuilder {
    pub(super) config: HostConfig,
    pub(super) runtime: Option<AnyRuntime>,
    pub(super) transport: Option<AddTransport>,
    pub(super) open_disk: Option<OpenDisk>,
    pub(super) disk_upkeep: Option<DiskUpkeep>,
}

/// Returns a runtime whose connections use the transport, and the future that serves them.
type AddTransport = Box<dyn FnOnce(&AnyRuntime) -> (AnyRuntime, BoxFuture<'static, ()>) + Send>;

/// Opens the disk with a name. Messages call it by the path.
pub(super) type OpenDisk = Box<dyn FnMut(&str, PathBuf, &AnyRuntime) -> io::Result<Place> + Send>;

type DiskUpkeep = Box<dyn FnOnce(Arc<Context>) -> BoxFuture<'static, ()> + Send>;

impl HostBuilder {
    pub(super) const fn new(config: HostConfig) -> Self {
        Self { config, runtime: None, transport: None, open_disk: None, disk_upkeep: None }
    }

    /// Takes the tasks, the timers and the sockets from `runtime`, and starts no other runtime.
    /// For `Tokio`, call this inside that runtime. `quorate_sim::kit::runtime` checks a runtime.
    ///
    /// Disks and the code of the user still have threads, so that they delay no heartbeat. On a
    /// [simulated](Runtime::simulated_random) runtime, the host starts none.
    pub fn runtime(self, runtime: impl Runtime) -> Self {
        Self { runtime: Some(AnyRuntime::new(runtime)), ..self }
    }

    /// Sends everything through `transport`, in frames of at most 32 KiB, and opens no port.
    /// `quorate_sim::kit::transport::check_up_to` checks a transport.
    ///
    /// The transport must reach each host by its id, so the addresses in [`HostConfig::peers`] are
    /// ignored. The host repeats lost frames, and gives each part reliable streams. TLS works
    /// inside these. Without it, the transport must keep strangers out. Remote clients and the tool
    /// `quorate` need [`HostConfig::listen`].
    pub fn transport(self, transport: impl Transport + 'static) -> Self {
        let add: AddTransport = Box::new(|runtime| {
            let (streams, pump) = Streams::over(runtime.clone(), transport, runtime.random());
            (runtime.with_network_of(streams), Box::pin(pump))
        });
        Self { transport: Some(add), ..self }
    }

    /// Like [`disks`](Self::disks), with a plain storage of records for each name. It serves every
    /// kind of part, including Raft. `quorate_sim::kit::storage` checks a storage.
    ///
    /// The host keeps the files of a part in memory, and appends their changes as records of at
    /// most 1 MiB. A storage needs room for three times these files, and must keep other processes
    /// out. In a simulation, its futures must be ready at once.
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

    /// Keeps all files on the disks that `open` returns, and not in [`HostConfig::data`].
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
