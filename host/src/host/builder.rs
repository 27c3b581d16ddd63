//! The choice of a runtime, a transport and a storage.

use std::path::PathBuf;
use std::{fmt, io};

use futures::future::BoxFuture;
use quorate_core::{Disk, Runtime};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_wal::data_dir::Place;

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
}

/// Returns a runtime whose connections use the transport, and the future that serves them.
type AddTransport = Box<dyn FnOnce(&AnyRuntime) -> (AnyRuntime, BoxFuture<'static, ()>) + Send>;

/// Opens the disk with a name. Messages call it by the path.
pub(super) type OpenDisk = Box<dyn FnMut(&str, PathBuf, &AnyRuntime) -> io::Result<Place> + Send>;

impl HostBuilder {
    pub(super) const fn new(config: HostConfig) -> Self {
        Self { config, runtime: None, transport: None, open_disk: None }
    }

    /// Takes the tasks, the timers and the sockets from `runtime`, and starts no other runtime.
    /// For `Tokio`, call this inside that runtime. `quorate_sim::kit::runtime` checks a runtime.
    ///
    /// Disks and the code of the user still have threads, so that they delay no heartbeat. On a
    /// [simulated](Runtime::simulated_random) runtime, the host starts none.
    pub fn runtime(self, runtime: impl Runtime) -> Self {
        Self { runtime: Some(AnyRuntime::new(runtime)), ..self }
    }

    /// Keeps all files on the disks that `open` returns, and not in [`HostConfig::data`].
    /// `quorate_sim::kit::disk` checks a disk.
    ///
    /// `open` may block. It is called once for the name of each part, and for `_host`. Each name
    /// needs a disk of its own, and the same one after a restart.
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
