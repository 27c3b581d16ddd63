//! Nodes that lose a part of their log.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::{Instant, NodeId, Output, Protocol as _, WriteId};
use quorate_crdt::{Config, Crdt as _, Event, Message, Record, Replicator, RwSet, WriteError};

type Set = RwSet<u64>;

/// A node whose disk takes no time.
struct Node {
    replicator: Replicator<Set>,
    log: Vec<Record<Set>>,
    events: Vec<Event>,
}

/// Two nodes, and the messages between them. A message is a node and what it hears.
struct Pair {
    nodes: [Node; 2],
    messages: VecDeque<(usize, Message)>,
    now: Instant,
    starts: u64,
    /// Whether all messages are lost.
    is_cut: bool,
}

impl Pair {
    fn new() -> Self {
        let node = |at| Node {
            replicator: start(at, Vec::new(), at as u64, Instant::default()),
            log: Vec::new(),
            events: Vec::new(),
        };
        let nodes = [node(0), node(1)];
        Self { nodes, messages: VecDeque::new(), now: Instant::default(), starts: 2, is_cut: false }
    }

    /// Starts a node again, with the first `count` records of its log.
    fn restart(&mut self, at: usize, count: usize) {
        self.starts += 1;
        self.nodes[at].log.truncate(count);
        let log = self.nodes[at].log.clone();
        self.nodes[at].replicator = start(at, log, self.starts, self.now);
    }

    fn add(&mut self, at: usize, element: u64) {
        let written = self.nodes[at].replicator.write(self.now, |set| set.add(element));
        written.expect("there is room");
        self.poll(at);
    }

    /// Carries out the outputs of a node, except messages.
    fn poll(&mut self, at: usize) {
        let Node { replicator, log, events } = &mut self.nodes[at];
        while let Some(output) = replicator.poll_output() {
            match output {
                Output::Send { message, .. } => self.messages.push_back((1 - at, message)),
                Output::Persist { write, record } => {
                    log.push(record);
                    replicator.handle_persisted(self.now, write);
                }
                Output::Event(event) => events.push(event),
                Output::Fetch { query, .. } => match query {},
                Output::Deliver(_) => {}
            }
        }
    }

    /// Runs both nodes for two seconds.
    fn run(&mut self) {
        self.run_for(2);
    }

    fn run_for(&mut self, seconds: u64) {
        for _ in 0..100 * seconds {
            self.now = self.now + Duration::from_millis(10);
            for at in 0..2 {
                self.nodes[at].replicator.handle_timeout(self.now);
                self.poll(at);
            }
            while let Some((at, message)) = self.messages.pop_front() {
                if self.is_cut {
                    continue;
                }
                let from = NodeId(1 - at as u64);
                self.nodes[at].replicator.handle_message(self.now, from, message);
                self.poll(at);
            }
        }
    }

    fn elements(&self, at: usize) -> Vec<u64> {
        self.nodes[at].replicator.value().iter().copied().collect()
    }
}

fn start(at: usize, log: Vec<Record<Set>>, seed: u64, now: Instant) -> Replicator<Set> {
    let config = Config::new(NodeId(at as u64), [NodeId(0), NodeId(1)]);
    Replicator::new(config, log, seed, now)
}

#[test]
fn a_late_message_of_a_lost_change_does_no_harm() {
    let mut pair = Pair::new();
    pair.add(0, 1);
    pair.run();
    let backup = pair.nodes[0].log.len();
    pair.add(0, 2);
    pair.run();
    // The message with this change is on its way for long.
    pair.add(0, 3);
    pair.now = pair.now + Duration::from_secs(1);
    pair.nodes[0].replicator.handle_timeout(pair.now);
    pair.poll(0);
    let late = std::mem::take(&mut pair.messages);
    assert!(!late.is_empty());
    pair.restart(0, backup);
    pair.run();
    assert_eq!(pair.elements(0), [1, 2]);
    pair.add(0, 4);
    pair.messages.extend(late);
    // The second node believes that the first one has the late change, until both compare.
    pair.run_for(65);
    assert_eq!(pair.elements(0), [1, 2, 3, 4]);
    assert_eq!(pair.elements(1), [1, 2, 3, 4]);
}

#[test]
fn a_node_returns_to_its_id_if_its_log_is_complete() {
    let mut pair = Pair::new();
    pair.run();
    let id = pair.nodes[0].replicator.replica_of(NodeId(0));
    pair.add(0, 1);
    pair.run();
    pair.restart(0, usize::MAX);
    // The first write after a start has a new id.
    pair.add(0, 2);
    assert_ne!(pair.nodes[0].replicator.replica_of(NodeId(0)), id);
    pair.run();
    assert_eq!(pair.nodes[0].replicator.replica_of(NodeId(0)), id);
    assert_eq!(pair.nodes[1].replicator.replica_of(NodeId(0)), id);
    pair.add(0, 3);
    let change = pair.nodes[0].replicator.last_change().expect("there was a write");
    assert_eq!(pair.nodes[0].replicator.holders(change).count(), 0);
    pair.run();
    assert!(pair.nodes[0].replicator.holders(change).eq([NodeId(1)]));
}

#[test]
fn a_node_with_an_old_log_keeps_a_new_id() {
    let mut pair = Pair::new();
    pair.run();
    let id = pair.nodes[0].replicator.replica_of(NodeId(0));
    let backup = pair.nodes[0].log.len();
    pair.add(0, 1);
    pair.run();
    pair.restart(0, backup);
    pair.run();
    assert_eq!(pair.elements(0), [1]);
    assert_ne!(pair.nodes[0].replicator.replica_of(NodeId(0)), id);
}

/// A second process writes with a copy of the log.
#[test]
fn two_processes_with_one_log_are_noticed() {
    let mut pair = Pair::new();
    pair.add(0, 1);
    pair.run();
    let copy = pair.nodes[0].log.clone();
    // The second process talks to the peer, and returns to the id of both.
    let mut other = Pair::new();
    std::mem::swap(&mut other.nodes[1], &mut pair.nodes[1]);
    other.nodes[0].log = copy;
    other.now = pair.now;
    other.starts = 100;
    other.restart(0, usize::MAX);
    other.run();
    other.add(0, 2);
    other.run();
    // The first process hears of it from the peer.
    std::mem::swap(&mut other.nodes[1], &mut pair.nodes[1]);
    pair.now = other.now;
    pair.add(1, 3);
    pair.run();
    assert!(pair.nodes[0].events.contains(&Event::IdentityLost));
    let refused = pair.nodes[0].replicator.write(pair.now, |set| set.add(4));
    assert_eq!(refused, Err(WriteError::IdentityLost));
    assert!(pair.nodes[0].replicator.value().contains(&1));
}

#[test]
fn a_peer_hears_only_of_durable_changes() {
    let mut pair = Pair::new();
    pair.run();
    pair.add(0, 1);
    pair.run();
    // The disk of the first node hangs.
    let now = pair.now;
    let Node { replicator, .. } = &mut pair.nodes[0];
    replicator.write(now, |set| set.add(2)).expect("there is room");
    let later = now + Duration::from_secs(70);
    replicator.handle_timeout(later);
    let mut last = WriteId(0);
    while let Some(output) = replicator.poll_output() {
        match output {
            Output::Persist { write, .. } => last = write,
            Output::Send { message, .. } => panic!("{message} is sent"),
            _ => {}
        }
    }
    replicator.handle_persisted(later, last);
    assert!(matches!(replicator.poll_output(), Some(Output::Deliver((2, true)))));
    assert!(matches!(replicator.poll_output(), Some(Output::Send { .. })));
}

#[test]
fn strangers_and_full_queues_are_counted() {
    let mut pair = Pair::new();
    pair.add(1, 1);
    pair.run();
    let mut config = Config::new(NodeId(0), [NodeId(1)]);
    config.max_outputs = 3;
    let mut replicator: Replicator<Set> = Replicator::new(config, [], 7, pair.now);
    let written = (0..9).map(|element| replicator.write(pair.now, |set| set.add(element)));
    let written: Vec<_> = written.collect();
    assert_eq!(written.last(), Some(&Err(WriteError::Full { limit: 3 })));
    pair.nodes[1].replicator.handle_timeout(pair.now + Duration::from_secs(100));
    let message =
        std::iter::from_fn(|| pair.nodes[1].replicator.poll_output()).find_map(|it| match it {
            Output::Send { message, .. } => Some(message),
            _ => None,
        });
    let message = message.expect("the node asks after long silence");
    replicator.handle_message(pair.now, NodeId(1), message.clone());
    replicator.handle_message(pair.now, NodeId(9), message);
    let stats = replicator.stats();
    assert_eq!((stats.dropped, stats.strangers), (1, 1));
}

/// Without peers, nobody can say whether the log is an old copy.
#[test]
fn a_node_that_starts_alone_uses_a_new_id() {
    let mut pair = Pair::new();
    pair.add(0, 1);
    pair.run();
    let backup = pair.nodes[0].log.len();
    pair.add(0, 2);
    pair.run();
    pair.restart(0, backup);
    let log = pair.nodes[0].log.clone();
    pair.nodes[0].replicator = Replicator::new(Config::new(NodeId(0), []), log, 9, pair.now);
    pair.add(0, 3);
    pair.nodes[0].replicator.set_members(pair.now, [NodeId(0), NodeId(1)]);
    pair.run();
    assert_eq!(pair.elements(0), [1, 2, 3]);
    assert_eq!(pair.elements(1), [1, 2, 3]);
}

#[test]
fn garbage_goes_when_an_absent_node_returns() {
    let mut pair = Pair::new();
    pair.add(0, 1);
    pair.run();
    pair.is_cut = true;
    let removed = pair.nodes[0].replicator.write(pair.now, |set| set.remove(&1));
    assert_eq!(removed, Ok(true));
    pair.run_for(5);
    let has_marks = |pair: &Pair| {
        let whole = pair.nodes[0].replicator.value().diff(&Digest::default());
        !format!("{whole:?}").contains("entries: 0")
    };
    assert!(has_marks(&pair));
    pair.is_cut = false;
    pair.run_for(70);
    assert!(!has_marks(&pair));
    assert!(pair.nodes[0].replicator.value() == pair.nodes[1].replicator.value());
}
