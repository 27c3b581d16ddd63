//! Model-checks two-phase commit with every order of messages, writes, deadlines and crashes.
//!
//! `PARTICIPANTS=3` sets another number of participants than 2.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::{FetchId, Instant, NodeId, Output, OutputOf, Protocol, WriteId};
use quorate_transactions::two_phase::{Config, Delivery, Event, Message, Record};
use quorate_transactions::{Decision, TwoPhaseCommit, Vote};

#[path = "../../crates/sim/tests/exhaustive/adapter.rs"]
mod adapter;

use adapter::{Limits, Scope, explore};

use crate::conformance::blocks;

/// The state of a resource manager in the specification `TwoPhase` of Gray and Lamport, "Consensus
/// on Transaction Commit" (2006). A coordinator that has not decided is `Working`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum State {
    Working,
    Prepared,
    Committed,
    Aborted,
}

/// A state of the specification: that of the coordinator, and for each participant its state,
/// whether it has sent its yes vote, and whether the coordinator has counted it.
type Mapped = (State, Vec<(State, bool, bool)>);

/// A node that votes yes, or no if a deadline comes first, and remembers what it has sent.
#[derive(Clone, Debug)]
struct Noted {
    core: TwoPhaseCommit,
    is_coordinator: bool,
    repeats: bool,
    state: State,
    has_voted: bool,
    has_sent_yes: bool,
    counted: BTreeSet<NodeId>,
}

impl Noted {
    /// Whether the node is a participant that may still abort by itself.
    fn may_refuse(&self) -> bool {
        !self.is_coordinator && !self.has_voted && self.state == State::Working
    }

    fn decide(&mut self, decision: Decision) {
        if self.state < State::Committed {
            self.state =
                if decision == Decision::Commit { State::Committed } else { State::Aborted };
        }
    }
}

impl Protocol for Noted {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        if self.state == State::Working && message.to_string().contains("Yes") {
            self.counted.insert(from);
        }
        self.core.handle_message(now, from, message);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.core.handle_persisted(now, write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_timeout(&mut self, now: Instant) {
        if self.may_refuse() {
            self.state = State::Aborted;
        }
        self.core.handle_timeout(now);
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        let output = self.core.poll_output()?;
        match output {
            Output::Send { ref message, .. } if message.to_string().contains("Yes") => {
                self.has_sent_yes = true;
                self.state = self.state.max(State::Prepared);
            }
            Output::Deliver(Delivery::Prepare { id, .. }) => {
                let vote =
                    if self.state == State::Aborted { Vote::No } else { Vote::Yes("".into()) };
                self.has_voted = true;
                self.core.vote(Instant::default(), id, vote).expect("the vote is due");
            }
            Output::Deliver(Delivery::InDoubt { .. }) => self.has_voted = true,
            Output::Deliver(Delivery::Commit { .. }) => self.decide(Decision::Commit),
            Output::Deliver(Delivery::Abort { .. }) => self.decide(Decision::Abort),
            Output::Deliver(Delivery::Decided { decision, .. }) => self.decide(decision),
            _ => {}
        }
        Some(output)
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let waits_for_votes = self.is_coordinator && self.state == State::Working;
        let own = self.core.poll_timeout().filter(|_| self.repeats || waits_for_votes);
        own.or_else(|| self.may_refuse().then(Instant::default))
    }
}

/// One transaction of n1 with all other nodes.
#[derive(Clone, Debug)]
struct OneTransaction {
    limits: Limits,
    mapped: Arc<Mutex<BTreeSet<Mapped>>>,
}

impl Scope for OneTransaction {
    type Core = Noted;

    const IGNORED: &'static [&'static str] = &["Instant", "Stats", "Config"];

    fn nodes(&self) -> u64 {
        1 + u64::from(participants())
    }

    fn limits(&self) -> Limits {
        self.limits
    }

    fn start(&self, id: NodeId, records: &[Record], _: Instant) -> Noted {
        // Time is not part of a state, so it must not choose the ids of a new log.
        let now = Instant::default();
        // The first deadline of a coordinator is then the end of its wait for votes.
        let mut config = Config::new(id);
        config.min_pause = Duration::from_secs(10);
        let core = TwoPhaseCommit::new(config, records.to_vec(), now).expect("they are its own");
        let (is_coordinator, repeats) = (id == NodeId(1), 0 < self.limits.crashes);
        let (has_voted, has_sent_yes, counted) = Default::default();
        Noted {
            core,
            is_coordinator,
            repeats,
            state: State::Working,
            has_voted,
            has_sent_yes,
            counted,
        }
    }

    fn command(&self, node: &mut Noted) {
        if node.is_coordinator {
            let work = (2..=self.nodes()).map(|id| (NodeId(id), "".into()));
            node.core.commit(Instant::default(), work).expect("the work is valid");
        }
    }

    fn holds(&self, nodes: &[Noted]) -> bool {
        let is_counted = |id| nodes[0].counted.contains(&NodeId(id));
        let participants =
            (2..).zip(&nodes[1..]).map(|(id, it)| (it.state, it.has_sent_yes, is_counted(id)));
        self.mapped.lock().insert((nodes[0].state, participants.collect()));
        let has = |state| nodes.iter().any(|node| node.state == state);
        !(has(State::Committed) && has(State::Aborted))
    }

    fn is_reached(&self, nodes: &[Noted]) -> bool {
        nodes.iter().all(|node| node.state == State::Committed)
    }

    fn is_within(&self, _: &[Noted]) -> bool {
        true
    }
}

fn participants() -> u8 {
    std::env::var("PARTICIPANTS").map_or(2, |text| text.parse().expect("PARTICIPANTS is a number"))
}

/// Returns all states of the specification, if the coordinator may abort with at most `max_counted`
/// yes votes.
fn specification(max_counted: u8) -> BTreeSet<Mapped> {
    let first = (State::Working, vec![(State::Working, false, false); participants().into()]);
    let (mut all, mut open) = (BTreeSet::new(), vec![first]);
    while let Some((coordinator, nodes)) = open.pop() {
        if !all.insert((coordinator, nodes.clone())) {
            continue;
        }
        let counted = nodes.iter().filter(|node| node.2).count();
        let is_open = coordinator == State::Working;
        open.extend((is_open && counted == nodes.len()).then(|| (State::Committed, nodes.clone())));
        open.extend(
            (is_open && counted <= max_counted.into()).then(|| (State::Aborted, nodes.clone())),
        );
        for (at, &(state, has_sent, is_counted)) in nodes.iter().enumerate() {
            let steps = [
                (state == State::Working, (State::Prepared, true, is_counted)),
                (state == State::Working, (State::Aborted, has_sent, is_counted)),
                (is_open && has_sent, (state, has_sent, true)),
                (!is_open, (coordinator, has_sent, is_counted)),
            ];
            for (_, next) in steps.into_iter().filter(|(is_enabled, _)| *is_enabled) {
                open.push((coordinator, [&nodes[..at], &[next], &nodes[at + 1..]].concat()));
            }
        }
    }
    all
}

#[test]
fn the_states_without_crashes_are_those_of_the_specification() {
    let count = participants();
    let expected = specification(count - 1);
    let rows = [
        ("two_phase_states", specification(count).len()),
        ("two_phase_states_without_abort_after_the_last_yes", expected.len()),
    ];
    for (name, states) in rows {
        let published =
            blocks(name).into_iter().filter_map(|it| it.get(count.to_string()).cloned());
        published.for_each(|row| assert_eq!(row["distinct"], states, "{name}"));
    }
    let limits = Limits { timeouts: count + 1, crashes: 0, losses: 0 };
    let scope = OneTransaction { limits, mapped: Arc::default() };
    explore(scope.clone());
    assert_eq!(*scope.mapped.lock(), expected);
}

#[test]
#[ignore = "campaign"]
fn no_two_nodes_decide_differently_with_a_crash() {
    let limits = Limits { timeouts: 1, crashes: 1, losses: 0 };
    let states = explore(OneTransaction { limits, mapped: Arc::default() });
    assert!(10_000 < states, "{states} states");
}
