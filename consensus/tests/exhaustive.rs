//! All orders of messages, writes and deadlines in a cluster of three nodes, for elections and for
//! replication.

use bytes::Bytes;
use quorate_consensus::raft::{
    Answer, Body, Config, Delivery, Event, HardState, Message, Output, Query, Raft, Record,
    Recovered, Role,
};
use quorate_consensus::{LogId, Membership, Term};
use quorate_core::{FetchId, Instant, NodeId, Protocol, WriteId};

#[path = "../../crates/sim/tests/exhaustive/adapter.rs"]
mod adapter;
mod paxos;

use adapter::{Limits, Scope, explore};

/// Times, random numbers and counters.
const IGNORED: &[&str] = &["Instant", "SplitMix64", "Stats"];

/// Elections in at most two terms.
#[derive(Clone, Debug)]
struct Elections(Limits);

impl Scope for Elections {
    type Core = Raft;

    const IGNORED: &'static [&'static str] = IGNORED;

    fn nodes(&self) -> u64 {
        3
    }

    fn limits(&self) -> Limits {
        self.0
    }

    fn start(&self, id: NodeId, records: &[Record], now: Instant) -> Raft {
        let mut config = Config::new(id);
        // Elections must be safe without pre-votes.
        config.pre_vote = false;
        if records.is_empty() {
            let founders = Membership::of((1..=3).map(NodeId));
            return Raft::new(config, founders, 7, now).expect("three are a quorum");
        }
        Raft::restore(config, records.to_vec(), Recovered::default(), 7, now)
            .expect("a node accepts its own records")
    }

    fn is_symmetric(&self) -> bool {
        true
    }

    /// Messages of a leader do not affect elections here, and are dropped.
    fn carries(&self, message: &Message) -> bool {
        matches!(message.body, Body::VoteRequest { .. } | Body::Vote { .. })
    }

    /// Election safety: a term has at most one leader.
    fn holds(&self, cores: &[Raft]) -> bool {
        let leaders = cores.iter().map(Raft::status).filter(|it| it.role == Role::Leader);
        let mut terms: Vec<_> = leaders.map(|it| it.term).collect();
        let count = terms.len();
        terms.sort();
        terms.dedup();
        terms.len() == count
    }

    fn is_reached(&self, cores: &[Raft]) -> bool {
        let terms: Vec<_> = cores.iter().map(Raft::status).collect();
        terms.iter().any(|it| it.role == Role::Leader)
    }

    fn is_within(&self, cores: &[Raft]) -> bool {
        cores.iter().all(|core| core.status().term.0 <= 2)
    }
}

/// Node 1 is the leader, with two entries to replicate. Every node may campaign.
#[derive(Clone, Debug)]
struct Entries(Limits);

/// A node that records the entries that it delivered.
#[derive(Clone, Debug)]
struct Recorder {
    raft: Raft,
    delivered: Vec<LogId>,
}

impl Protocol for Recorder {
    type Message = Message;
    type Record = Record;
    type Query = Query;
    type Answer = Answer;
    type Delivery = Delivery;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.raft.handle_message(now, from, message);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.raft.handle_persisted(now, write);
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: Answer) {
        self.raft.handle_fetched(now, fetch, answer);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.raft.handle_timeout(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        let output = self.raft.poll_output();
        if let Some(Output::Deliver(Delivery::Committed(entries))) = &output {
            self.delivered.extend(entries.iter().map(quorate_consensus::Entry::id));
        }
        output
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.raft.poll_timeout()
    }
}

impl Scope for Entries {
    type Core = Recorder;

    const IGNORED: &'static [&'static str] = IGNORED;

    fn nodes(&self) -> u64 {
        3
    }

    fn limits(&self) -> Limits {
        self.0
    }

    /// All nodes have voted for node 1 in the first term.
    fn start(&self, id: NodeId, _: &[Record], now: Instant) -> Recorder {
        let mut config = Config::new(id);
        (config.pre_vote, config.check_quorum) = (false, false);
        let founders = Membership::of((1..=3).map(NodeId));
        let mut first = Raft::new(config.clone(), founders, 7, now).expect("three are a quorum");
        let mut records = persist_all(&mut first, now);
        if id != NodeId(1) {
            let vote = Some(NodeId(1));
            records.push(Record::HardState(HardState {
                term: Term(1),
                vote,
                ..Default::default()
            }));
        }
        let raft = Raft::restore(config, records, Recovered::default(), 7, now);
        Recorder { raft: raft.expect("a node accepts its own records"), delivered: Vec::new() }
    }

    fn command(&self, core: &mut Recorder) {
        let raft = &mut core.raft;
        let now = Instant::default();
        persist_all(raft, now);
        if raft.status().id != NodeId(1) {
            return;
        }
        raft.campaign(now);
        persist_all(raft, now);
        let body = Body::Vote { is_pre_vote: false, granted: true };
        raft.handle_message(now, NodeId(2), Message { term: Term(1), body });
        for data in ["a", "b"] {
            raft.propose(now, Bytes::from(data)).expect("the node is the leader");
        }
    }

    fn carries(&self, message: &Message) -> bool {
        !matches!(message.body, Body::Heartbeat { .. } | Body::HeartbeatReply { .. })
    }

    /// State machine safety: no two nodes deliver different entries at the same index.
    fn holds(&self, cores: &[Recorder]) -> bool {
        let agree = |one: &[LogId], other: &[LogId]| one.iter().zip(other).all(|(a, b)| a == b);
        cores.iter().all(|one| cores.iter().all(|it| agree(&one.delivered, &it.delivered)))
    }

    /// Another node leads, and has delivered the entries of the first leader.
    fn is_reached(&self, cores: &[Recorder]) -> bool {
        let leads = |core: &&Recorder| core.raft.status().role == Role::Leader;
        cores[1..].iter().filter(leads).any(|core| 4 <= core.delivered.len())
    }

    fn is_within(&self, cores: &[Recorder]) -> bool {
        cores.iter().all(|core| core.raft.status().term.0 <= 2)
    }
}

/// Makes all records durable, and returns them. Messages are lost.
fn persist_all(raft: &mut Raft, now: Instant) -> Vec<Record> {
    let mut records = Vec::new();
    while let Some(output) = raft.poll_output() {
        if let Output::Persist { write, record } = output {
            records.push(record);
            raft.handle_persisted(now, write);
        }
    }
    records
}

#[test]
#[ignore = "campaign"]
fn each_of_two_terms_has_at_most_one_leader() {
    let states = explore(Elections(Limits { timeouts: 2, crashes: 1, losses: 0 }));
    assert_eq!(states, 33_355);
}

#[test]
#[ignore = "campaign"]
fn all_nodes_deliver_entries_in_the_same_order() {
    let states = explore(Entries(Limits { timeouts: 1, crashes: 0, losses: 1 }));
    assert_eq!(states, 17_244);
}
