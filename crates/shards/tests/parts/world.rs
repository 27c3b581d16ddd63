//! Hosts in virtual time, with disks that outlive them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::host::{HostBuilder, PartConfig};
use quorate::{Bytes, Config, Host, NodeId};
use quorate_core::{Runtime as _, Timer as _};
use quorate_sim::{Disk, Knobs, Network, VirtualTime};
use quorate_wal::RecordStore;

pub(crate) struct World {
    pub(crate) time: VirtualTime,
    pub(crate) network: Network,
    pub(crate) parts: BTreeMap<String, PartConfig>,
    /// Whether the hosts get a plain `Transport` and a plain `Storage`.
    pub(crate) is_plain: bool,
    /// The number of hosts that found the cluster.
    pub(crate) founders: u64,
    /// Until this is set, the start of the last founder calls `init`.
    pub(crate) is_founded: Cell<bool>,
    disks: Arc<Mutex<BTreeMap<(u64, String), Disk>>>,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self::with_founders(3, seed)
    }

    pub(crate) fn with_founders(founders: u64, seed: u64) -> Self {
        let time = VirtualTime::new();
        let network = Network::new(&time, (founders + 2).try_into().unwrap(), seed, &Knobs::calm());
        Self {
            time,
            network,
            parts: BTreeMap::new(),
            is_plain: false,
            founders,
            is_founded: Cell::new(false),
            disks: Arc::default(),
        }
    }

    pub(crate) fn start(&self, id: u64) -> Host {
        let host = self.run(self.builder(id).start()).unwrap();
        if id == self.founders && !self.is_founded.replace(true) {
            let host = host.clone();
            self.network.runtime(NodeId(id)).spawn(async move { _ = host.init().await.unwrap() });
        }
        host
    }

    pub(crate) fn builder(&self, id: u64) -> HostBuilder {
        // Only a further host has itself in its settings.
        let peers = (1..=id.max(self.founders)).map(|id| (NodeId(id), address(id)));
        self.builder_of(Config::new(NodeId(id), NO_PATH, peers))
    }

    pub(crate) fn builder_of(&self, mut config: Config) -> HostBuilder {
        let id = config.node.0;
        config.parts = self.parts.clone();

        let disks = Arc::clone(&self.disks);
        let disk = move |name: &str| disks.lock().entry((id, name.into())).or_default().clone();
        let builder = Host::builder(config).runtime(self.network.runtime(NodeId(id)));
        if self.is_plain {
            builder
                .transport(self.network.join(NodeId(id)))
                .storage(move |name| records(disk(name)))
        } else {
            builder.disks(move |name| Ok(disk(name)))
        }
    }

    /// Cuts the power of a machine, whose `handles` can write nothing more.
    pub(crate) fn crash(&self, id: u64, handles: impl Sized) {
        let mut disks = self.disks.lock().clone();
        disks.retain(|(node, _), _| *node == id);
        for disk in disks.values() {
            disk.cut_power_after(0);
        }
        self.network.runtime(NodeId(id)).crash();
        drop(handles);
        for disk in disks.values() {
            disk.crash_losing_unsynced();
        }
    }

    pub(crate) fn lose_disk(&self, id: u64, name: &str) {
        self.disks.lock().remove(&(id, name.to_owned()));
    }

    pub(crate) fn lose_all_disks(&self, id: u64) {
        self.disks.lock().retain(|(node, _), _| *node != id);
    }

    pub(crate) fn disk(&self, id: u64, name: &str) -> Disk {
        self.disks.lock()[&(id, name.to_owned())].clone()
    }

    pub(crate) fn disks_of(&self, id: u64) -> Vec<Disk> {
        let disks = self.disks.lock();
        disks.iter().filter(|((node, _), _)| *node == id).map(|(_, disk)| disk.clone()).collect()
    }

    pub(crate) fn isolate(&self, id: u64) {
        for other in (1..=3).filter(|other| *other != id) {
            self.network.cut(NodeId(id), NodeId(other));
            self.network.cut(NodeId(other), NodeId(id));
        }
    }

    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let timer = self.time.timer();
        let limit = async {
            timer.sleep_until(timer.now() + Duration::from_secs(300)).await;
            panic!("the test hangs");
        };
        self.time.run(smol::future::or(future, limit))
    }

    pub(crate) fn pass(&self, seconds: u64) {
        self.run(self.time.timer().sleep_until(self.time.now() + Duration::from_secs(seconds)));
    }
}

pub(crate) fn address(id: u64) -> String {
    format!("10.0.0.{id}:7100")
}

fn records(disk: Disk) -> io::Result<RecordStore<Bytes, Disk>> {
    let mut config = quorate_wal::Config::default();
    config.seed = Some(1);
    Ok(RecordStore::open_inline(disk, config).map_err(io::Error::other)?.0)
}

/// No file system accepts this path, so a part fails if it bypasses its disk.
pub(crate) const NO_PATH: &str = "da\0ta";
