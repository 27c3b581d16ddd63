//! All runs of a register with three voters, in which n1 and n2 write with a few ballots each.
//!
//! A message arrives in any order, or never. Writes are durable at once. `paxos/schedule.rs` also
//! repeats messages and delays writes.
//!
//! The search computes each step of a node once, and drops messages that can have no effect. With
//! the adapter for `stateright`, these scopes would take too long.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consensus::paxos::{Config, Failed, Message, Record, Register, Version};
use quorate_consensus::{Instant, NodeId, Protocol as _};
use quorate_core::Output;

use crate::paxos::cluster::Cluster;
use crate::paxos::shape::Shape;

/// The steps that the nodes may take. Nodes are named by their positions, from 0.
#[derive(Clone, Copy, Debug)]
struct Scope {
    /// The version that both writes expect.
    expected: Option<Version>,
    /// The most ballots of each node.
    ballots: [usize; 3],
    /// The node that loses its disk, at any time.
    wiped: Option<usize>,
    /// The node that restarts and reads, at any time.
    reader: Option<usize>,
}

#[derive(Clone, Copy)]
enum Event {
    Deadline,
    Wipe,
    Read,
    /// A position in [`Search::messages`].
    Message(usize),
}

/// A node, what it may still do, and its replies so far.
#[derive(Clone, Debug)]
struct Local {
    core: Register<Shape>,
    ballots: usize,
    may_wipe: bool,
    may_read: bool,
    replies: String,
}

/// A node after a step, and the messages that it has sent: positions in the lists of [`Search`].
#[derive(Clone)]
struct Step {
    local: usize,
    sent: Vec<usize>,
}

/// The three nodes, and the sorted messages in transit.
#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
struct Global {
    locals: [usize; 3],
    network: Vec<usize>,
}

#[derive(Default)]
struct Search {
    /// The sender, the receiver and the message.
    messages: Vec<(usize, usize, Message)>,
    locals: Vec<(Local, Vec<Record>)>,
    /// The positions in `locals`, by the text of the node.
    positions: BTreeMap<String, usize>,
    /// For each of `locals`, the results of the events that were tried. The inner value is `None`
    /// if the scope does not allow the event.
    steps: Vec<Vec<Option<Option<Step>>>>,
}

impl Search {
    fn next(&mut self, state: &Global, node: usize, event: Event) -> Option<Global> {
        let step = self.step(node, state.locals[node], event)?;
        let mut next = state.clone();
        next.locals[node] = step.local;
        next.network.retain(|it| !matches!(event, Event::Message(message) if message == *it));
        next.network.extend(&step.sent);
        next.network.retain(|it| self.may_matter(next.locals, *it));
        next.network.sort_unstable();
        Some(next)
    }

    /// Returns whether `message` changes its receiver, or causes an answer that does. Otherwise it
    /// never will, because promises and the numbers of questions only grow while a node has a disk.
    fn may_matter(&mut self, locals: [usize; 3], message: usize) -> bool {
        let node = self.messages[message].1;
        let (local, records) = &self.locals[locals[node]];
        let has_no_disk = records.is_empty();
        let may_wipe = local.may_wipe;
        let Some(step) = self.step(node, locals[node], Event::Message(message)).cloned() else {
            return true;
        };
        // A node that votes answers every question.
        let is_question = !step.sent.is_empty();
        step.local != locals[node]
            || has_no_disk
            || may_wipe && is_question
            || step.sent.iter().any(|it| self.may_matter(locals, *it))
    }

    fn step(&mut self, node: usize, from: usize, event: Event) -> Option<&Step> {
        let slot = match event {
            Event::Deadline => 0,
            Event::Wipe => 1,
            Event::Read => 2,
            Event::Message(message) => 3 + message,
        };
        if self.steps[from].len() <= slot {
            self.steps[from].resize(slot + 1, None);
        }
        if self.steps[from][slot].is_none() {
            self.steps[from][slot] = Some(self.compute(node, from, event));
        }
        self.steps[from][slot].as_ref()?.as_ref()
    }

    fn compute(&mut self, node: usize, from: usize, event: Event) -> Option<Step> {
        let (mut local, mut records) = self.locals[from].clone();
        let restart = |records: &[Record], seed| {
            let config = Config::new(id(node));
            Register::new(config, Shape::majority(3), records.to_vec(), seed, NOW)
                .expect("the records are its own")
        };
        match event {
            Event::Deadline => local.core.handle_timeout(local.core.poll_timeout()?),
            Event::Wipe if local.may_wipe => {
                local.may_wipe = false;
                records.clear();
                local.core = restart(&records, 100);
            }
            Event::Read if local.may_read && !records.is_empty() => {
                local.may_read = false;
                local.core = restart(&records, 200);
                local.core.read(NOW).expect("no request waits");
            }
            Event::Wipe | Event::Read => return None,
            Event::Message(message) => {
                let (sender, _, message) = self.messages[message].clone();
                local.core.handle_message(NOW, id(sender), message);
            }
        }
        let step = self.drain(node, local, records)?;
        // A repeat is the same as a late arrival of the first message.
        let only_repeats = self.locals[step.local].0.ballots == self.locals[from].0.ballots;
        (!matches!(event, Event::Deadline) || !only_repeats).then_some(step)
    }

    /// Carries out the outputs of a node. Returns `None` if it begins too many ballots.
    fn drain(&mut self, node: usize, mut local: Local, mut records: Vec<Record>) -> Option<Step> {
        let mut sent = Vec::new();
        let mut prepares = false;
        while let Some(output) = local.core.poll_output() {
            match output {
                Output::Send { to, message } => {
                    prepares |= message.to_string().starts_with("Prepare");
                    let new = (node, usize::try_from(to.0 - 1).expect("the id is small"), message);
                    let known = self.messages.iter().position(|it| *it == new);
                    sent.push(known.unwrap_or(self.messages.len()));
                    self.messages.extend(known.is_none().then_some(new));
                }
                Output::Persist { write, record } => {
                    records.push(record);
                    local.core.handle_persisted(NOW, write);
                }
                Output::Deliver(reply) => {
                    let prefix = if reply.outcome.is_ok() { "" } else { "not:" };
                    let (Ok(state) | Err(Failed::Differs(state))) = reply.outcome else {
                        panic!("no request times out");
                    };
                    local.replies +=
                        &format!("{prefix}{}{}", state.value.escape_ascii(), state.version.0);
                }
            }
        }
        local.ballots = local.ballots.checked_sub(usize::from(prepares))?;
        Some(Step { local: self.add(local, records), sent })
    }

    fn add(&mut self, local: Local, records: Vec<Record>) -> usize {
        let mut text = format!("{local:?}");
        // Times, random numbers, counters and numbers of durable writes do not change what may
        // happen next. The turns of rivals only delay it, and no operator accepts a loss.
        for name in [
            "Rivals(",
            "LostDisks {",
            "Instant {",
            "SplitMix64 {",
            "Stats {",
            "Outputs {",
            "WriteId(",
        ] {
            let end = if name.ends_with('{') { '}' } else { ')' };
            while let Some(start) = text.find(name) {
                let length = text[start..].find(end).expect("the value ends");
                text.replace_range(start..=start + length, "");
            }
        }
        *self.positions.entry(text).or_insert_with(|| {
            self.locals.push((local, records));
            self.steps.push(Vec::new());
            self.locals.len() - 1
        })
    }

    /// Returns a cluster in which n1 has begun to write `a`, and n2 `b`.
    fn start(&mut self, scope: Scope) -> Global {
        let mut cluster = Cluster::founded(Shape::majority(3), |_| {});
        let mut network = Vec::new();
        let locals = [0, 1, 2].map(|node| {
            let mut core = cluster.core(id(node)).clone();
            if let Some(value) = ["a", "b"].get(node).copied().map(Bytes::from) {
                let request = match scope.expected {
                    Some(version) => core.compare_and_set(NOW, version, value),
                    None => core.write(NOW, value),
                };
                request.expect("no request waits");
            }
            let may_wipe = scope.wiped == Some(node);
            let may_read = scope.reader == Some(node);
            let ballots = scope.ballots[node];
            let local = Local { core, ballots, may_wipe, may_read, replies: String::new() };
            let step = self.drain(node, local, cluster.node(id(node)).durable.clone());
            let step = step.expect("a writer has a ballot");
            network.extend(step.sent);
            step.local
        });
        Global { locals, network }
    }
}

/// Explores all runs. Returns the number of states, and the replies of the nodes in each of them.
fn explore(scope: Scope) -> (usize, BTreeSet<String>) {
    let mut search = Search::default();
    let start = search.start(scope);
    let mut states = BTreeSet::from([start.clone()]);
    let mut open = vec![start];
    while let Some(state) = open.pop() {
        let own = |node| [Event::Deadline, Event::Wipe, Event::Read].map(|event| (node, event));
        let arrivals = state.network.iter().map(|at| (search.messages[*at].1, Event::Message(*at)));
        let events: Vec<_> = (0..3).flat_map(own).chain(arrivals).collect();
        for (node, event) in events {
            let next = search.next(&state, node, event);
            open.extend(next.filter(|next| states.insert(next.clone())));
        }
    }
    let nodes: BTreeSet<_> = states.iter().map(|state| state.locals).collect();
    let replies =
        |locals: [usize; 3]| locals.map(|at| search.locals[at].0.replies.as_str()).join(",");
    (states.len(), nodes.into_iter().map(replies).collect())
}

const fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

#[test]
fn each_of_two_writes_happens_once() {
    let (states, replies) = explore(Scope { expected: None, ..TWO_BALLOTS });
    assert_eq!(Vec::from_iter(replies), [",,", ",b1,", ",b2,", "a1,,", "a1,b2,", "a2,,", "a2,b1,"]);
    assert_eq!(states, 23_885);
}

#[test]
fn exactly_one_of_two_compare_and_sets_wins() {
    let (states, replies) = explore(TWO_BALLOTS);
    let possible = [",,", ",b1,", ",not:a1,", "a1,,", "a1,not:a1,", "not:b1,,", "not:b1,b1,"];
    assert_eq!(Vec::from_iter(replies), possible);
    assert_eq!(states, 23_035);
}

/// Checks that all replies name the same first write. Returns the number of states.
fn check_agreement(scope: Scope) -> usize {
    let (states, replies) = explore(scope);
    let is_wrong = |it: &&String| it.contains('2') || it.contains("a1") && it.contains("b1");
    assert_eq!(replies.iter().find(is_wrong), None);
    for write in ["a1", "b1"] {
        assert!(replies.iter().any(|it| it.matches(write).count() == 2), "{write} is never read");
    }
    states
}

#[test]
#[ignore = "campaign"]
fn a_reader_and_two_writers_agree_although_a_writer_loses_its_disk() {
    let scope = Scope { ballots: [1, 1, 0], wiped: Some(0), reader: Some(2), ..TWO_BALLOTS };
    assert_eq!(check_agreement(scope), 868_670);
}

#[test]
#[ignore = "campaign"]
fn a_reader_and_two_writers_agree_although_the_third_node_loses_its_disk() {
    let scope = Scope { ballots: [1, 2, 0], wiped: Some(2), reader: Some(0), ..TWO_BALLOTS };
    assert_eq!(check_agreement(scope), 1_117_113);
}

const TWO_BALLOTS: Scope =
    Scope { expected: Some(Version(0)), ballots: [2, 2, 0], wiped: None, reader: None };

const NOW: Instant = Instant::from_nanos(0);
