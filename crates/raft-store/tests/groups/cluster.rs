//! Three nodes with one clock, whose messages and syncs take no time.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::executor::block_on;
use quorate_consensus::groups::{self, Groups, Message, OfReplica, ReplicaId};
use quorate_consensus::raft::{Config, Delivery, Raft, ReadPolicy, Status};
use quorate_consensus::{Index, Instant, Membership, NodeId, Protocol as _};
use quorate_core::{Output, SplitMix64, Storage as _};
use quorate_raft_store::GroupStore;
use quorate_wal::Memory;

use crate::group_store::open;

/// Methods without a number concern group 0.
pub(super) struct Cluster {
    pub(super) now: Instant,
    /// The running nodes.
    pub(super) nodes: BTreeMap<u32, (Groups, GroupStore<Memory>)>,
    pub(super) disks: BTreeMap<u32, Memory>,
    /// Gets the sender, the receiver and the text of a frame.
    pub(super) is_lost: fn(u32, u32, &str) -> bool,
    /// The node whose syncs do not end.
    pub(super) stalled: Option<u32>,
    /// All frames, including the lost ones.
    pub(super) sent: Vec<(u32, u32, Message)>,
    reads: usize,
    setup: Setup,
    seeds: SplitMix64,
}

#[derive(Clone, Copy)]
pub(super) struct Setup {
    pub(super) groups: u32,
    /// The later nodes are learners.
    pub(super) voters: u32,
    pub(super) tune: fn(&mut groups::Config),
}

impl Default for Setup {
    fn default() -> Self {
        Self { groups: 1, voters: 3, tune: |_| {} }
    }
}

impl Cluster {
    pub(super) fn asleep() -> Self {
        Self::asleep_with(Setup::default())
    }

    /// Node 1 leads all groups, which have slept for longer than any timeout.
    pub(super) fn asleep_with(setup: Setup) -> Self {
        let mut cluster = Self {
            now: Instant::default(),
            nodes: BTreeMap::new(),
            disks: (1..=3).map(|node| (node, Memory::new())).collect(),
            is_lost: |_, _, _| false,
            stalled: None,
            sent: Vec::new(),
            reads: 0,
            setup,
            seeds: SplitMix64::new(1),
        };
        (1..=3).for_each(|node| cluster.start(node));
        let now = cluster.now;
        for number in 0..setup.groups {
            let raft = cluster.groups(1).get_mut(now, ReplicaId { node: 1, number });
            raft.expect("it runs").campaign(now);
        }
        cluster.run(5_000);
        assert_eq!(cluster.sleepers(), [1, 2, 3]);
        cluster
    }

    pub(super) fn start(&mut self, node: u32) {
        self.nodes.remove(&node);
        let store = open(&self.disks[&node]);
        let mut config = groups::Config::new(node);
        (self.setup.tune)(&mut config);
        let mut groups = Groups::new(config, self.seeds.next_u64(), self.now);
        for number in 0..self.setup.groups {
            let member = |node| ReplicaId { node, number }.member();
            let mut members = Membership::of((1..=self.setup.voters).map(member));
            members.learners.extend((self.setup.voters + 1..=3).map(member));
            let mut config = Config::new(member(node));
            config.lease_reads = true;
            let seed = self.seeds.next_u64();
            let restored = store.restore(config.clone(), Index::ZERO, seed, self.now);
            let found = || Raft::new(config, members, seed, self.now).expect("it is valid");
            groups.insert(self.now, restored.expect("it is intact").unwrap_or_else(found));
        }
        self.nodes.insert(node, (groups, store));
    }

    pub(super) fn run(&mut self, millis: u64) {
        self.settle();
        for _ in 0..millis / 10 {
            self.now = self.now + Duration::from_millis(10);
            for (groups, _) in self.nodes.values_mut() {
                if groups.poll_timeout().is_some_and(|at| at <= self.now) {
                    groups.handle_timeout(self.now);
                }
            }
            self.settle();
        }
    }

    pub(super) fn groups(&mut self, node: u32) -> &mut Groups {
        &mut self.nodes.get_mut(&node).expect("it runs").0
    }

    pub(super) fn raft(&mut self, node: u32) -> &mut Raft {
        let now = self.now;
        self.groups(node).get_mut(now, ReplicaId { node, number: 0 }).expect("it runs")
    }

    pub(super) fn write(&mut self, node: u32) -> Index {
        let now = self.now;
        let index = self.raft(node).propose(now, "x".into()).expect("it leads").index;
        self.settle();
        index
    }

    /// Returns whether the read succeeds before any time passes.
    pub(super) fn read(&mut self, node: u32, policy: ReadPolicy) -> bool {
        let now = self.now;
        let before = self.reads;
        _ = self.raft(node).read(now, policy);
        self.settle();
        before < self.reads
    }

    pub(super) fn deliver(&mut self, from: u32, to: u32, message: Message) {
        if let Some((groups, _)) = self.nodes.get_mut(&to) {
            groups.handle_message(self.now, NodeId(from.into()), message);
        }
    }

    pub(super) fn status(&self, node: u32) -> Status {
        self.nodes[&node].0.get(ReplicaId { node, number: 0 }).expect("it runs").status()
    }

    /// Returns the nodes on which all replicas sleep.
    pub(super) fn sleepers(&self) -> Vec<u32> {
        let stats = self.nodes.iter().map(|(node, (groups, _))| (*node, groups.stats()));
        stats.filter(|(_, it)| it.sleeping == it.replicas).map(|(node, _)| node).collect()
    }

    /// Returns the frames on one link whose text contains `word`.
    pub(super) fn frames(&self, from: u32, to: u32, word: &str) -> Vec<Message> {
        let on_link = self.sent.iter().filter(|it| it.0 == from && it.1 == to);
        on_link.map(|it| it.2.clone()).filter(|it| it.to_string().contains(word)).collect()
    }

    fn settle(&mut self) {
        loop {
            let first = self.sent.len();
            (1..=3).for_each(|node| self.drain(node));
            let frames = self.sent[first..].to_vec();
            if frames.is_empty() {
                return;
            }
            for (from, to, message) in frames {
                if !(self.is_lost)(from, to, &message.to_string()) {
                    self.deliver(from, to, message);
                }
            }
        }
    }

    fn drain(&mut self, node: u32) {
        let Some((groups, store)) = self.nodes.get_mut(&node) else { return };
        while let Some(output) = groups.poll_output() {
            match output {
                Output::Send { to, message } => {
                    self.sent.push((node, ReplicaId::of(to).node, message));
                }
                Output::Persist { write, record } => {
                    store.append(write, record).expect("the log is open");
                    if self.stalled != Some(node) {
                        let durable = block_on(store.sync()).expect("the disk works");
                        groups.handle_persisted(self.now, durable);
                    }
                }
                Output::Fetch { fetch, query } => {
                    let answer = block_on(store.fetch(query)).expect("the disk works");
                    groups.handle_fetched(self.now, fetch, answer);
                }
                Output::Deliver(OfReplica {
                    output: Delivery::Read { outcome: Ok(_), .. },
                    ..
                }) => self.reads += 1,
                Output::Deliver(_) | Output::Event(_) => {}
            }
        }
    }
}
