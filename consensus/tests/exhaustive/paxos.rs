//! All runs of a register with three voters, in which two nodes write with up to two ballots each.
//!
//! A message arrives in any order, or never. Writes are durable at once. `paxos/schedule.rs` also
//! repeats messages, delays writes and crashes nodes.
//!
//! The search computes each step of a node once, and drops answers that their receiver ignores.
//! With the adapter for `stateright`, this scope would take too long.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consensus::paxos::{Failed, Message, Register, State, Version};
use quorate_consensus::{Instant, NodeId, Protocol as _};
use quorate_core::Output;

use crate::paxos::cluster::{Cluster, Outcome};
use crate::paxos::shape::Shape;

/// A node, and what it has done so far.
#[derive(Clone, Debug)]
struct Local {
    core: Register<Shape>,
    /// The ballots that the node has begun.
    ballots: usize,
    outcome: Option<Outcome>,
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
    locals: Vec<Local>,
    /// The positions in `locals`, by the text of the node.
    positions: BTreeMap<String, usize>,
    /// For each of `locals`, the known results of its deadline, and then of each message.
    steps: Vec<Vec<Option<Step>>>,
}

impl Search {
    /// Returns the cluster after `node` has handled the `message`, or its deadline.
    fn next(&mut self, state: &Global, node: usize, message: Option<usize>) -> Global {
        let mut next = state.clone();
        let step = self.step(node, state.locals[node], message);
        next.locals[node] = step.local;
        next.network.retain(|it| Some(*it) != message);
        next.network.extend(&step.sent);
        next.network.retain(|it| self.has_effect(next.locals, *it));
        next.network.sort_unstable();
        next
    }

    /// Returns whether `message` changes its receiver, or causes an answer that does. Otherwise it
    /// never will, because promises and the numbers of questions only grow.
    fn has_effect(&mut self, locals: [usize; 3], message: usize) -> bool {
        let node = self.messages[message].1;
        let step = self.step(node, locals[node], Some(message));
        step.local != locals[node]
            || step.sent.clone().iter().any(|it| self.has_effect(locals, *it))
    }

    fn step(&mut self, node: usize, from: usize, message: Option<usize>) -> &Step {
        let slot = message.map_or(0, |message| message + 1);
        if self.steps[from].len() <= slot {
            self.steps[from].resize(slot + 1, None);
        }
        if self.steps[from][slot].is_none() {
            let mut local = self.locals[from].clone();
            match message.map(|message| self.messages[message].clone()) {
                Some((sender, _, it)) => {
                    local.core.handle_message(Instant::default(), id(sender), it)
                }
                None => local
                    .core
                    .poll_timeout()
                    .into_iter()
                    .for_each(|at| local.core.handle_timeout(at)),
            }
            let sent = self.drain(node, &mut local);
            // A repeat is the same as a late arrival of the first message.
            let only_repeats = message.is_none() && local.ballots == self.locals[from].ballots;
            self.steps[from][slot] = Some(if only_repeats || BALLOTS < local.ballots {
                Step { local: from, sent: Vec::new() }
            } else {
                Step { local: self.add(local), sent }
            });
        }
        self.steps[from][slot].as_ref().expect("the step is known by now")
    }

    fn drain(&mut self, node: usize, local: &mut Local) -> Vec<usize> {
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
                Output::Persist { write, .. } => {
                    local.core.handle_persisted(Instant::default(), write)
                }
                Output::Deliver(reply) => {
                    assert_eq!(local.outcome.replace(reply.outcome), None, "a second reply");
                }
            }
        }
        local.ballots += usize::from(prepares);
        sent
    }

    fn add(&mut self, local: Local) -> usize {
        let mut text = format!("{local:?}");
        // Times, random numbers, counters and numbers of durable writes do not change what may happen next.
        for name in [
            "Instant {",
            "SplitMix64 {",
            "Stats {",
            "Outputs {",
            "first_needed: WriteId(",
            "own_write: WriteId(",
        ] {
            while let Some(start) = text.find(name) {
                let length = text[start..]
                    .find(if name.ends_with('{') { '}' } else { ')' })
                    .expect("it ends");
                text.replace_range(start..=start + length, "");
            }
        }
        *self.positions.entry(text).or_insert_with(|| {
            self.locals.push(local);
            self.steps.push(Vec::new());
            self.locals.len() - 1
        })
    }
}

/// Explores all runs in which n1 writes `a` and n2 writes `b`, if the version is `expected`.
/// Returns the number of states, and all pairs of outcomes.
fn explore(expected: Option<Version>) -> (usize, BTreeSet<String>) {
    let mut cluster = Cluster::founded(Shape::majority(3), |_| {});
    let mut search = Search::default();
    let mut network = Vec::new();
    let locals = [0, 1, 2].map(|node| {
        let mut core = cluster.core(id(node)).clone();
        if let Some(value) = ["a", "b"].get(node).copied().map(Bytes::from) {
            let request = match expected {
                Some(version) => core.compare_and_set(Instant::default(), version, value),
                None => core.write(Instant::default(), value),
            };
            request.expect("the node has room");
        }
        let mut local = Local { core, ballots: 0, outcome: None };
        network.extend(search.drain(node, &mut local));
        search.add(local)
    });
    let start = Global { locals, network };
    let mut states = BTreeSet::from([start.clone()]);
    let mut open = vec![start];
    while let Some(state) = open.pop() {
        for node in 0..3 {
            for message in state.network.iter().copied().map(Some).chain([None]) {
                if message.is_some_and(|it| search.messages[it].1 != node) {
                    continue;
                }
                let next = search.next(&state, node, message);
                if next != state && states.insert(next.clone()) {
                    open.push(next);
                }
            }
        }
    }
    let writers: BTreeSet<_> = states.iter().map(|it| [it.locals[0], it.locals[1]]).collect();
    let show = |local: usize| match &search.locals[local].outcome {
        Some(Ok(state)) => text(state),
        Some(Err(Failed::Differs(state))) => format!("not:{}", text(state)),
        Some(Err(Failed::Unknown)) => "unknown".into(),
        None => "-".into(),
    };
    (states.len(), writers.into_iter().map(|pair| pair.map(show).join(" ")).collect())
}

fn text(state: &State) -> String {
    format!("{}{}", state.value.escape_ascii(), state.version.0)
}

const fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

#[test]
fn each_of_two_writes_happens_once() {
    let (states, outcomes) = explore(None);
    let possible = ["- -", "- b1", "- b2", "a1 -", "a1 b2", "a2 -", "a2 b1"];
    assert_eq!(Vec::from_iter(outcomes), possible);
    assert_eq!(states, 23_885);
}

#[test]
fn exactly_one_of_two_compare_and_sets_wins() {
    let (states, outcomes) = explore(Some(Version(0)));
    let possible = ["- -", "- b1", "- not:a1", "a1 -", "a1 not:a1", "not:b1 -", "not:b1 b1"];
    assert_eq!(Vec::from_iter(outcomes), possible);
    assert_eq!(states, 23_035);
}

/// The most ballots of each writer.
const BALLOTS: usize = 2;
