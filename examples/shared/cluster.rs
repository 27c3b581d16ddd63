//! A Raft cluster in one thread. Its network delivers every message at once and in order, and its
//! disks take no time. Its nodes keep their records, so they can take snapshots and restart.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_consensus::raft::{
    Config, Delivery, Message, Output, Raft, Record, Recovered, Role, StoredLog,
};
use quorate_consensus::{Instant, Membership, NodeId, Protocol as _};

/// The nodes of a cluster, with the messages between them.
#[derive(Debug, Default)]
pub struct Cluster {
    nodes: BTreeMap<NodeId, Node>,
    messages: VecDeque<(NodeId, NodeId, Message)>,
    now: Instant,
    /// Deliveries of all nodes, in order. The caller removes those that it has handled.
    pub delivered: VecDeque<(NodeId, Delivery)>,
}

#[derive(Debug)]
struct Node {
    raft: Raft,
    records: Vec<Record>,
    config: Config,
}

impl Cluster {
    /// Starts a node. `founders` are the first members of the cluster. Without any, the node waits
    /// until the cluster adds it.
    ///
    /// # Panics
    ///
    /// If the configuration is invalid.
    pub fn start(&mut self, config: Config, founders: &Membership) {
        let id = config.id;
        let raft = Raft::new(config.clone(), founders.clone(), id.0, self.now);
        let raft = raft.expect("the configuration is valid");
        self.nodes.insert(id, Node { raft, records: Vec::new(), config });
    }

    /// Crashes a node, and starts it again from its records.
    ///
    /// # Panics
    ///
    /// If there is no such node.
    pub fn restart(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).expect("it was started");
        let config = node.config.clone();
        let records = node.records.clone();
        let raft = Raft::restore(config, records, Recovered::default(), id.0, self.now);
        node.raft = raft.expect("a node can read its own records");
    }

    /// Runs `command` on the core of a node.
    ///
    /// # Panics
    ///
    /// If there is no such node.
    pub fn with<R>(&mut self, id: NodeId, command: impl FnOnce(&mut Raft, Instant) -> R) -> R {
        let node = self.nodes.get_mut(&id).expect("it was started");
        command(&mut node.raft, self.now)
    }

    /// Returns the leader with the highest term, or `None` if there is no leader.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let leads = |node: &&Node| node.raft.status().role == Role::Leader;
        let leaders = self.nodes.values().filter(leads);
        leaders.max_by_key(|node| node.raft.status().term).map(|node| node.config.id)
    }

    /// Advances the clock of all nodes by `time`, in steps of 10 ms.
    pub fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        self.settle();
        while self.now < end {
            self.now = self.now + Duration::from_millis(10);
            for node in self.nodes.values_mut() {
                node.raft.handle_timeout(self.now);
            }
            self.settle();
        }
    }

    /// Delivers messages until no node has any output left.
    pub fn settle(&mut self) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for id in ids {
            self.drain(id);
        }
        while let Some((from, to, message)) = self.messages.pop_front() {
            if let Some(node) = self.nodes.get_mut(&to) {
                node.raft.handle_message(self.now, from, message);
                self.drain(to);
            }
        }
    }

    fn drain(&mut self, id: NodeId) {
        let Some(Node { raft, records, .. }) = self.nodes.get_mut(&id) else { return };
        while let Some(output) = raft.poll_output() {
            match output {
                Output::Send { to, message } => self.messages.push_back((id, to, message)),
                Output::Persist { write, record } => {
                    records.push(record);
                    raft.handle_persisted(self.now, write);
                }
                Output::Fetch { fetch, query } => {
                    let answer = StoredLog::answer_from(records, &query);
                    raft.handle_fetched(self.now, fetch, answer);
                }
                Output::Deliver(delivery) => self.delivered.push_back((id, delivery)),
                Output::Event(_) => {}
            }
        }
    }
}
