//! Nodes in virtual time, whose messages and writes take no time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate::quorate_consensus::raft::Record;
use quorate::simulated::{
    Application, Delivery, Limits, Message, NodeConfig, OpenStore, Options, Relay,
};
use quorate::{NodeId, OnDisk};
use quorate_core::{Instant, Output, Protocol as _, Storage as _};
use quorate_raft_store::RaftStore;
use quorate_redb::Redb;
use quorate_sim::Disk;

use crate::site::{Command, List, length};
use crate::spy::{Calls, Spy};

#[derive(Default)]
pub(crate) struct Cluster {
    pub(crate) now: Instant,
    /// Messages for which this returns `true` are lost.
    pub(crate) is_lost: Option<fn(&Message) -> bool>,
    nodes: BTreeMap<u64, Running>,
    disks: BTreeMap<u64, Disk>,
    size: u64,
    starts: u64,
}

/// A node, and its outputs since its start.
pub(crate) struct Running {
    pub(crate) relay: Relay,
    pub(crate) application: Application<OnDisk<List>>,
    pub(crate) store: Arc<Mutex<Calls>>,
    pub(crate) sent: Vec<Message>,
    pub(crate) records: Vec<Record>,
    pub(crate) deliveries: Vec<Delivery>,
    log: RaftStore<Disk>,
}

impl Cluster {
    /// Returns the nodes 1 to `size`, with a leader.
    pub(crate) fn of(size: u64) -> Self {
        let mut cluster = Self { size, ..Self::default() };
        for id in 1..=size {
            cluster.start(id, Options::default());
        }
        cluster.run(10);
        cluster
    }

    /// Starts or restarts a node.
    pub(crate) fn start(&mut self, id: u64, options: Options) {
        self.stop(id);
        self.starts += 1;
        let peers = (1..=self.size).map(|id| (NodeId(id), format!("host-{id}")));
        let config = NodeConfig::new(NodeId(id), "", peers);
        let disk = self.disks.entry(id).or_default();
        let (log, _) = RaftStore::inline_marked(disk.clone(), Default::default()).unwrap();
        let store = Arc::default();
        let spy = Spy::new(Redb::on(disk.clone()), &store);
        let (relay, application) = OpenStore::new(config, spy, BUFFER_BYTES)
            .and_then(|store| store.start(options, self.starts, log.replay(), self.now))
            .unwrap();
        let node = Running {
            relay,
            application,
            store,
            sent: Vec::new(),
            records: Vec::new(),
            deliveries: Vec::new(),
            log,
        };
        self.nodes.insert(id, node);
    }

    pub(crate) fn stop(&mut self, id: u64) {
        self.nodes.remove(&id);
    }

    /// Restarts a node so that a marker replaces its log.
    pub(crate) fn compact(&mut self, id: u64) {
        let limits = Limits { min_log_bytes: 0, kept_bytes: 0, ..Limits::default() };
        self.start(id, Options { limits, ..Options::default() });
        self.run(20);
        assert!(self.node(id).relay.raft().unwrap().status().snapshot_index.0 > 0);
    }

    /// Writes a value of this length at a node, and runs all nodes for two seconds.
    pub(crate) fn add(&mut self, id: u64, bytes: usize) {
        let now = self.now;
        let node = self.node(id);
        let mut answer = node.application.write(&mut node.relay, now, &Command::Add(bytes));
        self.run(2);
        answer.try_recv().unwrap().unwrap().unwrap();
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 50 {
            self.now = self.now + Duration::from_millis(20);
            for id in 1..=self.size {
                self.step(id);
            }
        }
    }

    pub(crate) fn node(&mut self, id: u64) -> &mut Running {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(crate) fn length(&self, id: u64) -> u64 {
        length(self.nodes[&id].application.state().1)
    }

    fn step(&mut self, id: u64) {
        let Some(mut node) = self.nodes.remove(&id) else { return };
        node.relay.handle_timeout(self.now);
        while let Some(output) = node.relay.poll_output() {
            match output {
                Output::Send { to, message } => {
                    node.sent.push(message.clone());
                    if let Some(receiver) = self.nodes.get_mut(&to.0)
                        && !self.is_lost.is_some_and(|is_lost| is_lost(&message))
                    {
                        receiver.relay.handle_message(self.now, NodeId(id), message);
                    }
                }
                Output::Persist { write, record } => {
                    node.records.push(record.clone());
                    node.log.append(write, record).unwrap();
                    node.relay.handle_persisted(
                        self.now,
                        node.log.sync().now_or_never().unwrap().unwrap(),
                    );
                }
                Output::Fetch { fetch, query } => {
                    let answer = node.log.fetch(query).now_or_never().unwrap().unwrap();
                    node.relay.handle_fetched(self.now, fetch, answer);
                }
                Output::Deliver(delivery) => {
                    node.deliveries.push(delivery.clone());
                    node.application.deliver(&mut node.relay, self.now, delivery);
                }
                Output::Event(event) => node.application.event(event),
            }
        }
        self.nodes.insert(id, node);
    }
}

/// The cost of the changes at which a commit begins.
pub(crate) const BUFFER_BYTES: usize = 20_000;
