//! Nodes whose messages and writes take no time.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::quorate_consensus::raft::{Record, StoredLog};
use quorate::quorate_core::{Instant, Output, Protocol as _};
use quorate::simulated::{
    Application, Delivery, DirectoryNumbers, Event, NodeConfig, Options, Relay, start,
};
use quorate::{NodeId, StateMachine, StopError};

/// A state without commands.
#[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
pub(crate) struct Empty;

impl StateMachine for Empty {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): ()) {}
}

/// The nodes of a cluster, and the time.
#[derive(Default)]
pub(crate) struct Cluster<S: StateMachine = Empty> {
    pub(crate) now: Instant,
    pub(crate) nodes: BTreeMap<NodeId, (Relay, Application<S>)>,
    pub(crate) disks: BTreeMap<NodeId, Disk>,
    /// The program of the nodes that are started next.
    pub(crate) program: Option<u64>,
    /// While this is set, deliveries wait in `backlog`.
    pub(crate) is_state_slow: bool,
    backlog: BTreeMap<NodeId, Vec<Delivery>>,
    starts: u64,
}

/// The records of a node. Those that it no longer needs are dropped at once.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) records: Vec<Record>,
    /// The number of records of this generation.
    writes: u64,
    /// The numbers that the node wants to store. The test decides when they are durable.
    pub(crate) due_numbers: Option<DirectoryNumbers>,
}

impl<S: StateMachine> Cluster<S> {
    /// Returns a cluster with a leader.
    pub(crate) fn of(founders: &[u64]) -> Self {
        let mut cluster = Self::default();
        for id in founders {
            cluster.start(*id, founders);
        }
        cluster.run();
        cluster
    }

    /// Starts a node with an empty disk.
    pub(crate) fn start(&mut self, id: u64, founders: &[u64]) {
        self.start_with(id, founders, Options::default());
    }

    pub(crate) fn start_with(&mut self, id: u64, founders: &[u64], options: Options) {
        self.disks.insert(NodeId(id), Disk::default());
        self.boot(id, founders, options);
    }

    /// Starts a node with the records on its disk.
    pub(crate) fn restart_with(&mut self, id: u64, options: Options) {
        self.boot(id, &[], options);
    }

    /// Restarts all nodes with another state.
    pub(crate) fn restart_as<T: StateMachine>(self) -> Cluster<T> {
        let Self { now, nodes, disks, program, starts, .. } = self;
        let mut cluster = Cluster { now, disks, program, starts, ..Cluster::default() };
        for id in nodes.keys() {
            cluster.restart_with(id.0, Options::default());
        }
        cluster
    }

    fn boot(&mut self, id: u64, founders: &[u64], options: Options) {
        let peers = (1..=5).map(|id| (NodeId(id), format!("host-{id}")));
        let mut config = NodeConfig::new(NodeId(id), "", peers);
        config.founders = founders.iter().copied().map(NodeId).collect();
        config.program = self.program;
        self.starts += 1;
        let disk = self.disks.entry(NodeId(id)).or_default();
        disk.writes = 0;
        let records = disk.records.iter().cloned().map(Ok);
        let relay = start(&config, options, self.starts, records, self.now);
        let relay = relay.expect("the configuration is valid");
        self.nodes.insert(NodeId(id), (relay, Application::default()));
    }

    /// Writes `command` at a node, and runs all nodes for a fifth of a second.
    pub(crate) fn write(&mut self, id: u64, command: &S::Command) {
        let (relay, application) = self.nodes.get_mut(&NodeId(id)).expect("it runs");
        drop(application.write(relay, self.now, command));
        for _ in 0..20 {
            self.run_once();
        }
    }

    pub(crate) fn state(&self, id: u64) -> &S {
        self.nodes[&NodeId(id)].1.state().1
    }

    pub(crate) fn ended(&mut self, id: u64) -> Option<Result<(), StopError>> {
        self.nodes.get_mut(&NodeId(id))?.1.ended()
    }

    /// Runs all nodes for ten seconds.
    pub(crate) fn run(&mut self) {
        for _ in 0..1000 {
            self.run_once();
        }
    }

    /// Runs all nodes for ten milliseconds.
    pub(crate) fn run_once(&mut self) {
        self.run_after(Duration::from_millis(10));
    }

    /// Lets `time` pass, and gives each node one turn.
    pub(crate) fn run_after(&mut self, time: Duration) {
        self.now = self.now + time;
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for id in ids {
            let (mut relay, mut application) = self.nodes.remove(&id).expect("it is there");
            let disk = self.disks.entry(id).or_default();
            if !self.is_state_slow {
                for delivery in self.backlog.remove(&id).unwrap_or_default() {
                    application.deliver(&mut relay, self.now, delivery);
                }
            }

            relay.handle_timeout(self.now);
            while let Some(output) = relay.poll_output() {
                match output {
                    Output::Send { to, message } => {
                        if let Some((receiver, _)) = self.nodes.get_mut(&to) {
                            receiver.handle_message(self.now, id, message);
                        }
                    }
                    Output::Persist { write, record } => {
                        disk.records.push(record);
                        disk.writes += 1;
                        relay.handle_persisted(self.now, write);
                    }
                    Output::Fetch { fetch, query } => {
                        let answer = StoredLog::answer_from(&disk.records, &query);
                        relay.handle_fetched(self.now, fetch, answer);
                    }
                    Output::Deliver(delivery) if self.is_state_slow => {
                        self.backlog.entry(id).or_default().push(delivery);
                    }
                    Output::Deliver(delivery) => {
                        application.deliver(&mut relay, self.now, delivery);
                    }
                    Output::Event(Event::DirectoriesDue(numbers)) => {
                        disk.due_numbers = Some(numbers);
                    }
                    Output::Event(event) => application.event(event),
                }
            }
            if relay.first_needed().0 > 0 {
                let kept = usize::try_from(disk.writes + 1 - relay.first_needed().0);
                disk.records.drain(..disk.records.len() - kept.expect("it is small"));
            }
            self.nodes.insert(id, (relay, application));
        }
    }

    pub(crate) fn relay(&self, id: u64) -> &Relay {
        &self.nodes[&NodeId(id)].0
    }

    pub(crate) fn has_started(&self, id: u64) -> bool {
        self.relay(id).raft().is_some()
    }

    pub(crate) fn leader(&self, id: u64) -> Option<NodeId> {
        self.relay(id).raft()?.status().leader
    }
}
