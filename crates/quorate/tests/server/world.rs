//! Hosts in virtual time, with disks that outlive them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::host::{HostBuilder, PartStatus, StartError};
use quorate::{Config, Host, NodeId};
use quorate_core::{Runtime as _, Timer as _};
use quorate_sim::{Disk, Knobs, Network, VirtualTime, VirtualTimer};

use crate::server::notes::{self, Node};

pub(crate) struct World {
    pub(crate) time: VirtualTime,
    pub(crate) network: Network,
    disks: Arc<Mutex<BTreeMap<(u64, String), Disk>>>,
    /// Whether the operator is done with `init`.
    pub(crate) is_founded: Arc<AtomicBool>,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self::with_knobs(seed, &Knobs::calm())
    }

    pub(crate) fn with_knobs(seed: u64, knobs: &Knobs) -> Self {
        Self::build(5, seed, knobs)
    }

    pub(crate) fn with_machines(count: usize, seed: u64) -> Self {
        Self::build(count, seed, &Knobs::calm())
    }

    fn build(machines: usize, seed: u64, knobs: &Knobs) -> Self {
        let time = VirtualTime::new();
        let network = Network::new(&time, machines, seed, knobs);
        Self { time, network, disks: Arc::default(), is_founded: Arc::default() }
    }

    pub(crate) fn builder(&self, config: Config) -> HostBuilder {
        self.builder_on(config.node.0, config)
    }

    /// Like `builder`, with the address and the disks of `machine`.
    pub(crate) fn builder_on(&self, machine: u64, config: Config) -> HostBuilder {
        let node = NodeId(machine);
        let disks = Arc::clone(&self.disks);
        let open =
            move |name: &str| Ok(disks.lock().entry((node.0, name.into())).or_default().clone());
        Host::builder(config).runtime(self.network.runtime(node)).disks(open)
    }

    pub(crate) fn start(&self, config: Config) -> Host {
        self.start_with(self.builder(config))
    }

    pub(crate) fn start_with(&self, builder: HostBuilder) -> Host {
        let host = self.time.run(builder.start()).unwrap();
        self.network.runtime(host.node()).spawn(self.operator().found(host.clone()));
        host
    }

    pub(crate) fn operator(&self) -> Operator {
        Operator { is_done: Arc::clone(&self.is_founded), timer: self.time.timer() }
    }

    /// Starts a host with the part `notes`.
    pub(crate) fn start_notes(&self, config: Config) -> (Host, Node) {
        let host = self.start(config);
        let notes = self.open(&host, "notes").unwrap();
        (host, notes)
    }

    /// Bootstraps the hosts 1 to 3 with the part `notes`.
    pub(crate) fn bootstrap(&self) -> [(Host, Node); 3] {
        let hosts = [1, 2, 3].map(|id| self.start_notes(config(id)));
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

/// Founds the cluster once in its life.
pub(crate) struct Operator {
    is_done: Arc<AtomicBool>,
    timer: VirtualTimer,
}

impl Operator {
    /// Repeats `init` at `host` until it has succeeded at any host.
    pub(crate) async fn found(self, host: Host) {
        while !self.is_done.load(Ordering::Relaxed) && host.init().await.is_err() {
            self.timer.sleep_until(self.timer.now() + Duration::from_millis(100)).await;
        }
        self.is_done.store(true, Ordering::Relaxed);
    }
}

pub(crate) fn config_among(id: u64, hosts: &[u64]) -> Config {
    let peers = hosts.iter().map(|host| (NodeId(*host), format!("10.0.0.{host}:7100")));
    Config::new(NodeId(id), "data", peers)
}

pub(crate) fn config(id: u64) -> Config {
    config_among(id, &[1, 2, 3])
}
