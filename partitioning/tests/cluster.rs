//! A mover and its hosts in one process, with messages that are delivered at once or lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::{Display, Write as _};
use std::time::Duration;

use quorate_partitioning::host;
use quorate_partitioning::mover::{self, Message, Order, Task};
use quorate_partitioning::quorate_core::{Instant, Output, Protocol};
use quorate_partitioning::{Mover, NodeId, PartitionHost};

/// A cluster of hosts and movers. The mover of term 1 is at node 101, that of term 2 at node 102,
/// and so on. Only the last one can write to the store.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) now: Instant,
    config: mover::Config,
    pub(crate) movers: BTreeMap<NodeId, Mover>,
    pub(crate) hosts: BTreeMap<NodeId, PartitionHost>,
    /// The durable records of each host.
    disks: BTreeMap<NodeId, Vec<host::Record>>,
    /// The durable records of the movers.
    store: Vec<mover::Record>,
    /// Replaced movers whose writes still succeed, but in a store that no other mover reads.
    pub(crate) forked: BTreeSet<NodeId>,
    /// Nodes that neither send nor receive messages.
    pub(crate) cut: BTreeSet<NodeId>,
    /// Nodes that never complete a copy.
    pub(crate) stuck: BTreeSet<NodeId>,
    /// The lag that every copy reports.
    pub(crate) lag: u64,
    /// Hosts whose next write fails.
    pub(crate) broken: BTreeSet<NodeId>,
    messages: VecDeque<(NodeId, NodeId, Message)>,
    /// All events, one in a line.
    pub(crate) trace: String,
}

impl Cluster {
    pub(crate) fn new(config: mover::Config, hosts: u64) -> Self {
        let mut cluster = Self {
            now: Instant::default(),
            config,
            movers: BTreeMap::new(),
            hosts: BTreeMap::new(),
            disks: BTreeMap::new(),
            store: Vec::new(),
            forked: BTreeSet::new(),
            cut: BTreeSet::new(),
            stuck: BTreeSet::new(),
            lag: 0,
            broken: BTreeSet::new(),
            messages: VecDeque::new(),
            trace: String::new(),
        };
        (1..=hosts).for_each(|id| cluster.boot(NodeId(id)));
        cluster.take_over();
        cluster
    }

    /// Starts a host from the records on its disk.
    pub(crate) fn boot(&mut self, id: NodeId) {
        let config = host::Config {
            serve_lease: self.config.serve_lease,
            ..host::Config::new(self.config.partitions)
        };
        let records = self.disks.entry(id).or_default().clone();
        self.hosts.insert(id, PartitionHost::new(config, records, self.now.as_nanos(), self.now));
        self.run();
    }

    /// Starts a mover with the next term. The previous one continues to run.
    pub(crate) fn take_over(&mut self) {
        let term = self.movers.len() as u64 + 1;
        let hosts = self.hosts.keys().copied();
        let store = self.store.clone();
        let mover = Mover::new(self.config, term, hosts, store, self.now)
            .expect("the terms are increasing");
        self.movers.insert(NodeId(100 + term), mover);
        self.run();
    }

    /// Returns the mover that has the store.
    pub(crate) fn mover(&mut self) -> &mut Mover {
        self.movers.last_entry().expect("there is one from the beginning").into_mut()
    }

    /// Advances the time, and runs all deadlines on the way.
    pub(crate) fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let movers = self.movers.values().filter_map(Protocol::poll_timeout);
            let next = movers.chain(self.hosts.values().filter_map(Protocol::poll_timeout)).min();
            self.now = next.map_or(end, |at| at.max(self.now).min(end));
            self.movers.values_mut().for_each(|it| it.handle_timeout(self.now));
            self.hosts.values_mut().for_each(|it| it.handle_timeout(self.now));
            self.run();
            if self.now == end {
                return;
            }
        }
    }

    /// Carries out all outputs and delivers all messages, until none are left.
    pub(crate) fn run(&mut self) {
        loop {
            let ids: Vec<NodeId> = self.movers.keys().copied().collect();
            ids.into_iter().for_each(|id| self.run_mover(id));
            let ids: Vec<NodeId> = self.hosts.keys().copied().collect();
            ids.into_iter().for_each(|id| self.run_host(id));
            let Some((from, to, message)) = self.messages.pop_front() else { return };
            if self.cut.contains(&from) || self.cut.contains(&to) {
                self.record(to, format!("misses a message from {from}"));
                continue;
            }
            if let Some(mover) = self.movers.get_mut(&to) {
                mover.handle_message(self.now, from, message);
            } else if let Some(host) = self.hosts.get_mut(&to) {
                host.handle_message(self.now, from, message);
            }
        }
    }

    fn run_mover(&mut self, id: NodeId) {
        let has_store = self.movers.last_key_value().is_some_and(|(last, _)| *last == id);
        while let Some(output) = self.movers.get_mut(&id).and_then(Protocol::poll_output) {
            self.record(id, &output);
            match output {
                Output::Send { to, message } => self.send(id, to, message),
                Output::Persist { write, record } => {
                    if has_store {
                        self.store.push(record);
                    }
                    let mover = self.movers.get_mut(&id).expect("the output is from this node");
                    if has_store || self.forked.contains(&id) {
                        mover.handle_persisted(self.now, write);
                    }
                }
                Output::Deliver(_) | Output::Event(_) => {}
            }
        }
    }

    fn run_host(&mut self, id: NodeId) {
        while let Some(output) = self.hosts.get_mut(&id).and_then(Protocol::poll_output) {
            self.record(id, &output);
            match output {
                Output::Send { to, message } => self.send(id, to, message),
                Output::Persist { .. } if self.broken.remove(&id) => {
                    self.hosts
                        .get_mut(&id)
                        .expect("the output is from this node")
                        .writes_failed(self.now);
                }
                Output::Persist { write, record } => {
                    self.disks.entry(id).or_default().push(record);
                    let host = self.hosts.get_mut(&id).expect("the output is from this node");
                    host.handle_persisted(self.now, write);
                }
                Output::Deliver(delivery) => self.obey(id, delivery),
            }
        }
    }

    /// Carries out a task like an application whose partitions have seven writes.
    fn obey(&mut self, id: NodeId, Task { partition, epoch, order }: Task) {
        let host = self.hosts.get_mut(&id).expect("the output is from this node");
        let now = self.now;
        match order {
            Order::Copy { .. } => host.copied(now, partition, epoch, self.lag),
            Order::Finish { .. } if self.stuck.contains(&id) => {}
            Order::Finish { .. } => host.reached(now, partition, epoch),
            Order::Fence { .. } => host.drained(now, partition, epoch, 7),
            Order::Serve | Order::Drop { .. } => {}
        }
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        self.messages.push_back((from, to, message));
    }

    fn record(&mut self, id: NodeId, what: impl Display) {
        writeln!(self.trace, "{id} {what}").expect("writing to a string cannot fail");
    }
}
