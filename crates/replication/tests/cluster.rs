//! Replicas with an authority in a variable. A test decides about each link, disk and answer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use quorate_core::{Disk as _, Output, Storage as _};
use quorate_replication::primary::{
    Answer, AppendError, Config, Delivery, Index, LogStore, Message, Replica, Role, Roles, Status,
    Unfinished,
};
use quorate_replication::{Copies, Instant, NodeId, Protocol as _};
use quorate_sim::{Disk, ready};

pub(crate) struct Cluster {
    pub(crate) roles: Roles,
    pub(crate) authority: Authority,
    pub(crate) config: Config,
    /// Messages on these links are lost.
    pub(crate) cut: BTreeSet<(u64, u64)>,
    /// The disks of these nodes do not sync.
    pub(crate) stalled: BTreeSet<u64>,
    /// Messages with this text are lost.
    pub(crate) dropped_text: Option<&'static str>,
    /// All messages so far, including the lost ones.
    pub(crate) sent: Vec<Sent>,
    /// One line for each output.
    pub(crate) trace: String,
    pub(crate) disks: BTreeMap<u64, Disk>,
    nodes: BTreeMap<u64, Node>,
    network: VecDeque<Sent>,
    starts: u64,
    now: Instant,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Authority {
    Working,
    Unreachable,
    /// Accepts proposals, but its answers are lost.
    Mute,
}

#[derive(Clone)]
pub(crate) struct Sent {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) message: Message,
}

struct Node {
    replica: Replica,
    store: LogStore<Disk>,
    has_unsynced: bool,
    deliveries: Vec<Delivery>,
}

impl Cluster {
    /// Returns a new log whose primary is n1.
    pub(crate) fn new(count: u64) -> Self {
        Self::with(count, |_| {})
    }

    /// Returns a cluster whose in-sync set may shrink to the primary alone.
    pub(crate) fn without_hold(count: u64) -> Self {
        Self::with(count, |config| config.holds_commits = false)
    }

    pub(crate) fn with(count: u64, tune: impl FnOnce(&mut Config)) -> Self {
        let mut cluster = Self::stopped(count);
        tune(&mut cluster.config);
        for id in (1..=count).rev() {
            cluster.start(id);
        }
        cluster
    }

    pub(crate) fn stopped(count: u64) -> Self {
        // Time passes in whole seconds here.
        let mut config = Config::new(NodeId(0));
        config.commit_notice_interval = Duration::ZERO;
        Self {
            roles: Roles::new(NodeId(1), (1..=count).map(NodeId)),
            authority: Authority::Working,
            config,
            cut: BTreeSet::new(),
            stalled: BTreeSet::new(),
            dropped_text: None,
            sent: Vec::new(),
            trace: String::new(),
            disks: BTreeMap::new(),
            nodes: BTreeMap::new(),
            network: VecDeque::new(),
            starts: 0,
            now: Instant::default(),
        }
    }

    /// Starts a node, after a crash if it runs.
    pub(crate) fn start(&mut self, id: u64) {
        self.crash(id);
        let disk = self.disks.entry(id).or_default().clone();
        let store = LogStore::open_inline(disk, LogStore::config()).unwrap();
        self.config.id = NodeId(id);
        self.starts += 1;
        let records = store.replay().map(Result::unwrap);
        let mut replica =
            Replica::new(self.config, records, Index(0), self.starts, self.now).unwrap();
        store.protect(&mut replica);
        replica.assign(self.now, self.roles.clone());
        self.nodes.insert(id, Node { replica, store, has_unsynced: false, deliveries: Vec::new() });
        self.settle();
    }

    pub(crate) fn crash(&mut self, id: u64) {
        self.nodes.remove(&id);
        self.stalled.remove(&id);
    }

    pub(crate) fn wipe(&mut self, id: u64) {
        self.crash(id);
        self.disks.remove(&id);
    }

    pub(crate) fn isolate(&mut self, id: u64) {
        for other in &self.roles.replicas {
            self.cut.extend([(id, other.0), (other.0, id)]);
        }
    }

    pub(crate) fn command<T>(
        &mut self,
        id: u64,
        command: impl FnOnce(&mut Replica, Instant) -> T,
    ) -> T {
        let result = command(&mut self.nodes.get_mut(&id).unwrap().replica, self.now);
        self.settle();
        result
    }

    pub(crate) fn append(&mut self, id: u64, text: &str, copies: Copies) -> Index {
        self.try_append(id, text, copies).unwrap()
    }

    pub(crate) fn try_append(
        &mut self,
        id: u64,
        text: &str,
        copies: Copies,
    ) -> Result<Index, AppendError> {
        self.command(id, |replica, now| replica.append(now, text.to_owned().into(), copies))
    }

    /// Delivers a message, whatever the state of its link.
    pub(crate) fn inject(&mut self, Sent { from, to, message }: Sent) {
        self.command(to, |replica, now| replica.handle_message(now, NodeId(from), message));
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.jump(1);
        }
    }

    /// Lets time pass while all nodes are paused.
    pub(crate) fn jump(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
        for node in self.nodes.values_mut() {
            node.replica.handle_timeout(self.now);
        }
        self.settle();
    }

    /// Delivers all messages, then syncs the disks, until nothing is left to do.
    pub(crate) fn settle(&mut self) {
        for _ in 0..100_000 {
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                self.poll(id);
            }
            if let Some(Sent { from, to, message }) = self.network.pop_front() {
                if let Some(node) = self.nodes.get_mut(&to) {
                    node.replica.handle_message(self.now, NodeId(from), message);
                }
                continue;
            }
            let mut working = self.nodes.iter_mut().filter(|(id, _)| !self.stalled.contains(id));
            let Some((_, node)) = working.find(|(_, node)| node.has_unsynced) else { return };
            node.has_unsynced = false;
            node.replica.handle_persisted(self.now, ready(node.store.sync()).unwrap());
        }
        panic!("the replicas never come to rest");
    }

    pub(crate) fn status(&self, id: u64) -> Status {
        self.nodes[&id].replica.status()
    }

    pub(crate) fn store(&self, id: u64) -> &LogStore<Disk> {
        &self.nodes[&id].store
    }

    /// Returns a copy of the present files of a node.
    pub(crate) fn snapshot(&self, id: u64) -> Disk {
        let copy = Disk::new();
        for name in self.disks[&id].list().unwrap() {
            copy.install(&name, &self.disks[&id].content(&name).unwrap());
        }
        copy
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = u64> {
        self.nodes.keys().copied()
    }

    pub(crate) fn primaries(&self) -> Vec<u64> {
        self.running().filter(|id| self.status(*id).role == Role::Primary).collect()
    }

    pub(crate) fn in_sync(&self) -> Vec<u64> {
        self.roles.in_sync.iter().map(|node| node.0).collect()
    }

    /// Returns the durable entries of a node, separated by spaces.
    pub(crate) fn log(&self, id: u64) -> String {
        let store = &self.nodes[&id].store;
        let Ok(Answer::Entries(entries)) = store.read(store.range(), usize::MAX) else {
            panic!("the log of n{id} is unreadable");
        };
        entries.iter().map(|it| String::from_utf8_lossy(&it.data)).collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn deliveries(&self, id: u64) -> &[Delivery] {
        &self.nodes[&id].deliveries
    }

    pub(crate) fn outcome(&self, id: u64, wanted: Index) -> Option<Result<usize, Unfinished>> {
        self.deliveries(id).iter().find_map(|delivery| match delivery {
            Delivery::Appended { index, outcome } if *index == wanted => Some(*outcome),
            _ => None,
        })
    }

    /// Returns the last message on a link that contains `text`.
    pub(crate) fn last_sent(&self, from: u64, to: u64, text: &str) -> Sent {
        let mut on_link = self.sent.iter().filter(|it| it.from == from && it.to == to);
        on_link.rfind(|it| it.message.to_string().contains(text)).expect("it was sent").clone()
    }

    fn poll(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        while let Some(output) = node.replica.poll_output() {
            let line = format!("n{id}: {output}\n");
            self.trace += &line;
            assert!(self.trace.len() < 10 << 20, "the outputs of n{id} never end");
            match output {
                Output::Send { to, message } => {
                    let sent = Sent { from: id, to: to.0, message };
                    let is_dropped = self.dropped_text.is_some_and(|text| line.contains(text));
                    if !is_dropped && !self.cut.contains(&(id, to.0)) {
                        self.network.push_back(sent.clone());
                    }
                    self.sent.push(sent);
                }
                Output::Persist { write, record } => {
                    node.store.append(write, record).unwrap();
                    node.has_unsynced = true;
                }
                Output::Fetch { fetch, query } => {
                    let answer = ready(node.store.fetch(query)).unwrap();
                    node.replica.handle_fetched(self.now, fetch, answer);
                }
                // An isolated node has lost the link to itself, which stands for the authority.
                Output::Deliver(Delivery::Propose(roles))
                    if self.authority != Authority::Unreachable
                        && !self.cut.contains(&(id, id)) =>
                {
                    self.roles.compare_and_set(roles);
                    if self.authority == Authority::Working {
                        node.replica.assign(self.now, self.roles.clone());
                    }
                }
                Output::Deliver(delivery) => node.deliveries.push(delivery),
                Output::Event(_) => {}
            }
        }
        node.store.protect(&mut node.replica);
    }
}
