//! Hosts in virtual time, with disks that outlive them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::host::{HostBuilder, PartStatus, StartError};
use quorate::{Host, HostConfig, NodeId};
use quorate_core::Timer as _;
use quorate_sim::{Disk, Knobs, Network, VirtualTime};

use crate::server::notes::{self, Node};

pub(crate) struct World {
    pub(crate) time: VirtualTime,
    pub(crate) network: Network,
    disks: Arc<Mutex<BTreeMap<(u64, String), Disk>>>,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self::with_knobs(seed, &Knobs::calm())
    }

    pub(crate) fn with_knobs(seed: u64, knobs: &Knobs) -> Self {
        let time = VirtualTime::new();
        let network = Network::new(&time, 5, seed, knobs);
        Self { time, network, disks: Arc::default() }
    }

    pub(crate) fn builder(&self, config: HostConfig) -> HostBuilder {
        let node = config.node;
        let disks = Arc::clone(&self.disks);
        let open =
            move |name: &str| Ok(disks.lock().entry((node.0, name.into())).or_default().clone());
        Host::builder(config).runtime(self.network.runtime(node)).disks(open)
    }

    pub(crate) fn start(&self, config: HostConfig) -> Host {
        self.time.run(self.builder(config).start()).unwrap()
    }

    /// Starts a host with the part `notes`.
    pub(crate) fn start_notes(&self, config: HostConfig) -> (Host, Node) {
        let host = self.start(config);
        let notes = self.open(&host, "notes").unwrap();
        (host, notes)
    }

    /// Bootstraps the hosts 1 to 3 with the part `notes`.
    pub(crate) fn bootstrap(&self) -> [(Host, Node); 3] {
        let hosts = [1, 2, 3].map(|id| self.start_notes(first_config(id)));
        self.pass(10);
        hosts
    }

    pub(crate) fn open(&self, host: &Host, name: &str) -> Result<Node, StartError> {
        self.time.run(notes::open(host, name))
    }

    pub(crate) fn part(&self, host: &Host, name: &str) -> PartStatus {
        self.time.run(host.status()).parts.into_iter().find(|part| part.name == name).unwrap()
    }

    /// Cuts the power of a machine.
    pub(crate) fn crash(&self, id: u64) {
        // The disks fail first, so that no destructor reaches them.
        for (_, disk) in self.disks.lock().iter().filter(|((node, _), _)| *node == id) {
            disk.crash_losing_unsynced();
        }
        self.network.runtime(NodeId(id)).crash();
    }

    /// Crashes a machine, and takes some of its disks away.
    pub(crate) fn lose(&self, id: u64, names: &[&str]) {
        self.crash(id);
        self.disks.lock().retain(|(node, name), _| *node != id || !names.contains(&&**name));
    }

    /// Gives a machine that is down another disk.
    pub(crate) fn mount(&self, id: u64, name: &str, disk: Disk) {
        self.disks.lock().insert((id, name.to_owned()), disk);
    }

    pub(crate) fn disk(&self, id: u64, name: &str) -> Disk {
        self.disks.lock().entry((id, name.to_owned())).or_default().clone()
    }

    pub(crate) fn pass(&self, seconds: u64) {
        let until = self.time.now() + Duration::from_secs(seconds);
        self.time.run(self.time.timer().sleep_until(until));
    }
}

pub(crate) fn config_among(id: u64, hosts: &[u64]) -> HostConfig {
    let peers = hosts.iter().map(|host| (NodeId(*host), format!("10.0.0.{host}:7100")));
    HostConfig::new(NodeId(id), "data", peers)
}

pub(crate) fn config(id: u64) -> HostConfig {
    config_among(id, &[1, 2, 3])
}

pub(crate) fn first_config(id: u64) -> HostConfig {
    let mut config = config(id);
    config.bootstrap = true;
    config
}
