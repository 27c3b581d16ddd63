//! Nodes whose messages and writes take no time.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::quorate_consensus::raft::{Answer, Record};
use quorate::quorate_core::{Instant, Output, Protocol as _};
use quorate::simulated::{Application, Options, Relay, start};
use quorate::{Config, NodeId, StateMachine};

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
pub(crate) struct Cluster {
    pub(crate) now: Instant,
    pub(crate) nodes: BTreeMap<NodeId, (Relay, Application<Empty>)>,
    starts: u64,
}

impl Cluster {
    /// Returns a cluster with a leader.
    pub(crate) fn of(founders: &[u64]) -> Self {
        let mut cluster = Self::default();
        founders.iter().for_each(|id| cluster.start(*id, founders));
        cluster.run();
        cluster
    }

    pub(crate) fn start(&mut self, id: u64, founders: &[u64]) {
        let peers = (1..=5).map(|id| (NodeId(id), format!("host-{id}")));
        let mut config = Config::new(NodeId(id), "", peers);
        config.founders = founders.iter().copied().map(NodeId).collect();
        self.starts += 1;
        let records = std::iter::empty::<Result<Record, _>>();
        let relay = start(&config, Options::default(), self.starts, records, self.now);
        let relay = relay.expect("the configuration is valid");
        self.nodes.insert(NodeId(id), (relay, Application::default()));
    }

    /// Runs all nodes for ten seconds.
    pub(crate) fn run(&mut self) {
        (0..1000).for_each(|_| self.run_once());
    }

    /// Runs all nodes for ten milliseconds.
    pub(crate) fn run_once(&mut self) {
        self.now = self.now + Duration::from_millis(10);
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for id in ids {
            let (mut relay, mut application) = self.nodes.remove(&id).expect("it is there");
            relay.handle_timeout(self.now);
            while let Some(output) = relay.poll_output() {
                match output {
                    Output::Send { to, message } => {
                        if let Some((receiver, _)) = self.nodes.get_mut(&to) {
                            receiver.handle_message(self.now, id, message);
                        }
                    }
                    Output::Persist { write, .. } => relay.handle_persisted(self.now, write),
                    Output::Fetch { fetch, .. } => {
                        relay.handle_fetched(self.now, fetch, Answer::Unavailable);
                    }
                    Output::Deliver(delivery) => {
                        application.deliver(&mut relay, self.now, delivery);
                    }
                    Output::Event(event) => application.event(event),
                }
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
