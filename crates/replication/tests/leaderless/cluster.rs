//! Stores on a network and disks that a test controls. Messages and syncs take no time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use quorate_core::{
    Bytes, BytesMut, Instant, NodeId, Output, Protocol as _, RequestId, Wire, WriteId,
};
use quorate_replication::Copies;
use quorate_replication::leaderless::{
    Config, Context, Failed, Found, Layout, Message, Placement, Record, Refused, Store,
};

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(super) now: Instant,
    pub(super) config: Config,
    /// The last committed layout.
    pub(super) layout: Layout,
    pub(super) nodes: BTreeMap<u64, Node>,
    /// The directions that lose messages, and those that hold them back.
    pub(super) cut: BTreeSet<(u64, u64)>,
    pub(super) clogged: BTreeSet<(u64, u64)>,
    /// Clogs a direction at its first message with this word.
    pub(super) clog_at: Option<(u64, u64, &'static str)>,
    pub(super) network: VecDeque<Packet>,
    pub(super) sent: Vec<Packet>,
    /// The outputs in the dialect of scripts, if they are wanted.
    pub(super) trace: Option<String>,
    starts: u64,
}

#[derive(Clone, Default)]
pub(super) struct Node {
    pub(super) store: Option<Store>,
    /// The durable records. Those of former runs have the write 0.
    pub(super) log: VecDeque<(WriteId, Record)>,
    pub(super) unsynced: Vec<(WriteId, Record)>,
    pub(super) is_stalled: bool,
    replies: BTreeMap<RequestId, Outcome>,
}

#[derive(Clone)]
pub(super) struct Packet {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) message: Message,
}

pub(super) type Outcome = Result<Found, Failed>;

impl Cluster {
    pub(super) fn new(count: u64) -> Self {
        Self::with(count, |_| {})
    }

    pub(super) fn with(count: u64, tune: impl FnOnce(&mut Config)) -> Self {
        let mut cluster = Self::stopped(count);
        tune(&mut cluster.config);
        for id in 1..=count {
            cluster.start(id);
        }
        cluster
    }

    pub(crate) fn stopped(count: u64) -> Self {
        let mut config = Config::new(NodeId(1), (1..=count).map(NodeId));
        config.tombstone_age = Duration::from_secs(5);
        Self {
            now: Instant::default(),
            layout: Layout::new(config.replicas.clone()),
            config,
            nodes: (1..=count).map(|id| (id, Node::default())).collect(),
            cut: BTreeSet::new(),
            clogged: BTreeSet::new(),
            clog_at: None,
            network: VecDeque::new(),
            sent: Vec::new(),
            trace: None,
            starts: 0,
        }
    }

    /// Starts a node, after a crash if it runs.
    pub(super) fn start(&mut self, id: u64) {
        self.starts += 1;
        self.start_with(id, self.starts, self.now);
    }

    pub(super) fn start_with(&mut self, id: u64, seed: u64, now: Instant) {
        self.crash(id);
        let mut config = self.config.clone();
        config.id = NodeId(id);
        config.is_joining |= !config.replicas.contains(&config.id);
        let records = self.node(id).log.iter().map(|(_, record)| through_wire(record));
        self.node(id).store = Some(Store::new(config, records, seed, now).unwrap());
        self.settle();
    }

    pub(super) fn crash(&mut self, id: u64) {
        let log = self.node(id).log.drain(..).map(|(_, record)| (WriteId(0), record)).collect();
        *self.node(id) = Node { log, ..Node::default() };
    }

    pub(super) fn wipe(&mut self, id: u64) {
        *self.node(id) = Node::default();
    }

    /// Stops a node, and gives it the disk that it has in `backup`.
    pub(super) fn restore(&mut self, id: u64, backup: &Self) {
        self.node(id).log.clone_from(&backup.nodes[&id].log);
        self.crash(id);
    }

    /// Starts a node with the next id, which is no member yet.
    pub(super) fn add_node(&mut self) {
        let id = self.nodes.len() as u64 + 1;
        self.nodes.insert(id, Node::default());
        self.start(id);
    }

    /// Commits a change of the layout, and tells only the node `id`.
    pub(super) fn commit(&mut self, id: u64, change: impl FnOnce(&mut Layout)) {
        change(&mut self.layout);
        let now = self.now;
        let layout = self.layout.clone();
        self.store(id).set_layout(now, layout);
        self.settle();
    }

    pub(super) fn begin_move(&mut self, id: u64, target: Placement) {
        self.commit(id, |layout| layout.move_to(target).unwrap());
    }

    pub(super) fn finish_move(&mut self, id: u64) {
        self.run(2);
        let copied = self.store(id).copied_version().expect("all members have copied");
        self.commit(id, |layout| assert!(layout.finish_move(copied)));
        self.run(1);
    }

    pub(super) fn move_to(&mut self, id: u64, target: Placement) {
        self.begin_move(id, target);
        self.finish_move(id);
    }

    pub(super) fn separate(&mut self, one: u64, other: u64) {
        self.cut.extend([(one, other), (other, one)]);
    }

    pub(super) fn isolate(&mut self, id: u64) {
        for other in 1..=self.nodes.len() as u64 {
            self.separate(id, other);
        }
    }

    /// Ends all faults of the network, and waits for the probes.
    pub(super) fn heal(&mut self) {
        self.cut.clear();
        self.clogged.clear();
        self.run(1);
    }

    /// Runs `writes` while `id` is down. Restarts then drop all hints for it.
    pub(super) fn without(&mut self, id: u64, writes: impl FnOnce(&mut Self)) {
        self.crash(id);
        writes(self);
        for other in (1..=self.nodes.len() as u64).filter(|it| *it != id).chain([id]) {
            self.start(other);
        }
    }

    pub(super) fn get(&mut self, id: u64, key: &str, copies: Copies) -> Outcome {
        self.request(id, |store, now| store.get(now, bytes(key), copies))
    }

    pub(super) fn put(&mut self, id: u64, key: &str, value: &str, copies: Copies) -> Outcome {
        self.request(id, |store, now| store.put(now, bytes(key), bytes(value), copies))
    }

    pub(super) fn delete(&mut self, id: u64, key: &str, copies: Copies) -> Outcome {
        self.request(id, |store, now| store.delete(now, bytes(key), copies))
    }

    /// Replaces values of the key `k`.
    pub(super) fn replace(
        &mut self,
        id: u64,
        value: &str,
        seen: &Context,
        copies: Copies,
    ) -> Outcome {
        let value = Some(bytes(value));
        self.request(id, |store, now| store.replace(now, bytes("k"), value, seen.clone(), copies))
    }

    /// Puts the keys `0` to `count - 1` in one batch.
    pub(super) fn fill(&mut self, id: u64, count: usize, value: &str) {
        let now = self.now;
        for key in 0..count {
            self.store(id).put(now, key.to_string().into(), bytes(value), Copies::One).unwrap();
        }
        self.settle();
    }

    pub(super) fn request(
        &mut self,
        id: u64,
        command: impl FnOnce(&mut Store, Instant) -> Result<RequestId, Refused>,
    ) -> Outcome {
        let now = self.now;
        let request = command(self.store(id), now)?;
        self.wait(id, request)
    }

    pub(super) fn wait(&mut self, id: u64, request: RequestId) -> Outcome {
        self.settle();
        let end = self.now + self.config.request_timeout;
        while !self.node(id).replies.contains_key(&request) {
            assert!(self.advance(end), "the request has no reply");
        }
        self.node(id).replies.remove(&request).unwrap()
    }

    pub(super) fn run(&mut self, seconds: u64) {
        self.settle();
        let end = self.now + Duration::from_secs(seconds);
        while self.advance(end) {}
        self.now = end;
    }

    /// Runs until no message or sync is left.
    pub(super) fn settle(&mut self) {
        for _ in 0..50_000 {
            for id in 1..=self.nodes.len() as u64 {
                self.poll(id);
            }
            let is_free = |it: &Packet| !self.clogged.contains(&(it.from, it.to));
            let Some(index) = self.network.iter().position(is_free) else { return };
            let Packet { from, to, message } = self.network.remove(index).unwrap();
            let now = self.now;
            if let Some(store) = &mut self.node(to).store {
                store.handle_message(now, NodeId(from), through_wire(&message));
            }
        }
        panic!("the stores never rest");
    }

    pub(super) fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(super) fn store(&mut self, id: u64) -> &mut Store {
        self.node(id).store.as_mut().unwrap()
    }

    pub(super) fn stores(&self) -> impl Iterator<Item = &Store> {
        self.nodes.values().filter_map(|node| node.store.as_ref())
    }

    /// Returns the values of `key` at each running node.
    pub(super) fn copies(&self, key: &str) -> Vec<String> {
        self.stores().map(|store| text(&store.peek(key.as_bytes()))).collect()
    }

    pub(super) fn tombstones(&self) -> Vec<usize> {
        self.stores().map(|store| store.status().tombstones).collect()
    }

    pub(super) fn sent_bytes(&self) -> usize {
        self.sent.iter().map(|packet| encode(&packet.message).len()).sum()
    }

    /// Runs the next deadline, unless it is after `end`.
    fn advance(&mut self, end: Instant) -> bool {
        let next = self.stores().filter_map(Store::poll_timeout).min();
        let Some(next) = next.filter(|next| *next <= end) else { return false };
        self.now = self.now.max(next);
        for id in 1..=self.nodes.len() as u64 {
            let now = self.now;
            if let Some(store) = &mut self.node(id).store {
                store.handle_timeout(now);
            }
            self.settle();
        }
        true
    }

    fn poll(&mut self, id: u64) {
        for _ in 0..200_000 {
            let node = self.nodes.get_mut(&id).unwrap();
            let Some(store) = &mut node.store else { return };
            let durable = node.log.back().map(|(write, _)| *write).unwrap_or_default();
            let first_needed = store.first_needed().min(durable);
            node.log.drain(..node.log.partition_point(|(write, _)| *write < first_needed));
            match store.poll_output() {
                Some(Output::Send { to, message }) => {
                    self.note(id, || format!("-> {to} {message}"));
                    self.send(Packet { from: id, to: to.0, message });
                }
                Some(Output::Persist { write, record }) => {
                    self.note(id, || format!("persist {write} {record}"));
                    self.node(id).unsynced.push((write, record));
                }
                Some(Output::Deliver(reply)) => {
                    self.note(id, || match &reply.outcome {
                        Ok(found) => format!("deliver {found}"),
                        Err(failed) => format!("deliver {failed}"),
                    });
                    assert_eq!(self.node(id).replies.insert(reply.request, reply.outcome), None);
                }
                Some(Output::Event(event)) => self.note(id, || format!("event {event}")),
                None if node.is_stalled || node.unsynced.is_empty() => return,
                None => {
                    node.log.extend(node.unsynced.drain(..));
                    store.handle_persisted(self.now, node.log.back().unwrap().0);
                }
            }
        }
        panic!("n{id} never rests");
    }

    fn send(&mut self, packet: Packet) {
        if let Some((from, to, word)) = self.clog_at
            && (from, to) == (packet.from, packet.to)
            && packet.message.to_string().contains(word)
        {
            self.clog_at = None;
            self.clogged.insert((from, to));
        }
        self.sent.push(packet.clone());
        if !self.cut.contains(&(packet.from, packet.to)) {
            self.network.push_back(packet);
        }
    }

    fn note(&mut self, id: u64, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            *trace += &format!("n{id}: {}\n", line());
        }
    }
}

/// Returns ranges from a text such as `":12 m:23"`, where the keys from `m` on are at n2 and n3.
pub(super) fn ranges(text: &str) -> BTreeMap<Bytes, BTreeSet<NodeId>> {
    let ranges = text.split(' ').map(|range| range.split_once(':').unwrap());
    ranges.map(|(first, replicas)| (bytes(first), ids(replicas))).collect()
}

/// Returns a placement of the replicas of these [`ranges`].
pub(super) fn placement(text: &str) -> Placement {
    let mut placement = Placement::new(ranges(text).into_values().flatten());
    placement.insert(Bytes::new(), ranges(text)).unwrap();
    placement
}

pub(super) fn ids(digits: &str) -> BTreeSet<NodeId> {
    digits.bytes().map(|digit| NodeId((digit - b'0').into())).collect()
}

/// Returns the values, sorted.
pub(super) fn text(found: &Found) -> String {
    let mut values: Vec<_> = found.values.iter().map(|it| String::from_utf8_lossy(it)).collect();
    values.sort();
    values.join(" ")
}

pub(super) fn bytes(text: &str) -> Bytes {
    text.to_owned().into()
}

pub(super) fn encode(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

pub(super) fn through_wire<T: Wire>(value: &T) -> T {
    T::decode(&mut encode(value)).unwrap()
}
