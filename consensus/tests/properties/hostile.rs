//! Sends random messages to a node, which must never panic.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::raft::{
    Answer, Appended, Body, Change, Config, Delivery, Message, Output, Query, Raft, ReadPolicy,
    ReadRequest, Record, SnapshotMeta, StoredLog, VoteKind,
};
use quorate_consensus::{
    Entry, Index, Instant, LogId, Membership, NodeId, Payload, Protocol as _, Term, WriteId,
};
use quorate_core::{FetchId, SplitMix64};

/// A node whose peers send random messages.
struct Victim {
    raft: Raft,
    random: SplitMix64,
    now: Instant,
    records: Vec<Record>,
    fetches: Vec<(FetchId, Query)>,
    last_write: Option<WriteId>,
    last_delivered: Index,
    /// Whether most messages are those of `paxos_elections`.
    has_paxos_elections: bool,
    /// The number of `Pull` messages that the node has sent.
    pulls: u32,
}

/// Runs one seed. Panics if the node does, or if a delivery leaves a gap.
pub(crate) fn run(seed: u64) {
    play(seed, false);
}

/// Like [`run`], with `paxos_elections`. Returns how often the node asked for entries.
pub(crate) fn run_paxos_elections(seed: u64) -> u32 {
    play(seed, true)
}

fn play(seed: u64, has_paxos_elections: bool) -> u32 {
    let mut config = Config::new(NodeId(1));
    config.paxos_elections = has_paxos_elections;
    if seed.is_multiple_of(2) {
        config.cached_bytes = 0;
        config.trailing_entries = 0;
    }
    config.lease_reads = seed.is_multiple_of(3);
    config.check_quorum = config.lease_reads || !seed.is_multiple_of(5);
    let founders = Membership::of((1..=3).map(NodeId));
    let raft = Raft::new(config, founders, seed, Instant::default());
    let raft = raft.expect("the configuration is good");
    let mut victim = Victim {
        raft,
        random: SplitMix64::new(seed),
        now: Instant::default(),
        records: Vec::new(),
        fetches: Vec::new(),
        last_write: None,
        last_delivered: Index::ZERO,
        has_paxos_elections,
        pulls: 0,
    };
    for _ in 0..STEPS {
        victim.step();
        victim.drain();
    }
    victim.pulls
}

impl Victim {
    fn step(&mut self) {
        match self.random.below(16) {
            0 => {
                self.now = self.now + Duration::from_millis(self.random.below(2500));
                self.raft.handle_timeout(self.now);
            }
            1 | 2 => {
                if let Some(write) = self.last_write {
                    self.raft.handle_persisted(self.now, write);
                }
            }
            3 => _ = self.raft.propose(self.now, Bytes::from_static(b"x")),
            4 => {
                let policy = [ReadPolicy::Index, ReadPolicy::Lease, ReadPolicy::AtLeast(Index(9))];
                let policy = policy[self.below(3)];
                _ = self.raft.read(self.now, policy);
            }
            5 => self.answer(),
            6 => self.command(),
            _ => {
                let message = self.message();
                let from = NodeId(2 + self.random.below(3));
                self.raft.handle_message(self.now, from, message);
            }
        }
    }

    /// Calls a random command.
    fn command(&mut self) {
        let now = self.now;
        let node = NodeId(1 + self.random.below(4));
        match self.random.below(10) {
            0 => _ = self.raft.change_membership(now, Change::Add(node)),
            1 => _ = self.raft.change_membership(now, Change::Remove(node)),
            2 => _ = self.raft.change_membership(now, Change::Demote(node).explicit()),
            3 => _ = self.raft.leave_joint(now),
            4 => _ = self.raft.transfer_leadership(now, Some(node)),
            5 => self.raft.step_down(now),
            6 => self.raft.handle_unreachable(now, node),
            7 => self.raft.handle_storage_full(now, self.random.below(3) == 0),
            _ => {
                _ = self.raft.begin_snapshot(self.last_delivered);
                let is_last = self.coin();
                _ = self.raft.write_snapshot(now, Bytes::from_static(b"state"), is_last);
            }
        }
    }

    fn answer(&mut self) {
        let Some((fetch, query)) = self.fetches.pop() else { return };
        let answer = match self.random.below(6) {
            0 => Answer::Unavailable,
            1 => Answer::Gone,
            _ => StoredLog::answer_from(&self.records, &query),
        };
        self.raft.handle_fetched(self.now, fetch, answer);
    }

    fn drain(&mut self) {
        while let Some(output) = self.raft.poll_output() {
            match output {
                Output::Persist { write, record } => {
                    self.last_write = Some(write);
                    self.records.push(record);
                }
                Output::Fetch { fetch, query } => self.fetches.push((fetch, query)),
                Output::Deliver(Delivery::Committed(entries)) => {
                    for entry in entries {
                        assert_eq!(entry.index, self.last_delivered.next(), "a gap");
                        self.last_delivered = entry.index;
                    }
                }
                Output::Deliver(Delivery::Snapshot { meta, last: true, .. }) => {
                    assert!(
                        self.last_delivered < meta.last.index,
                        "the application has these entries already"
                    );
                    self.last_delivered = meta.last.index;
                }
                Output::Send { message: Message { body: Body::Pull { .. }, .. }, .. } => {
                    self.pulls += 1;
                }
                Output::Deliver(_) | Output::Send { .. } | Output::Event(_) => {}
            }
        }
    }

    /// Returns a message that is plausible in most cases, so that it is not ignored at once.
    fn message(&mut self) -> Message {
        let now = self.raft.status().term.0;
        let term = match self.random.below(20) {
            0 => now.saturating_add(1),
            1 => now.saturating_sub(1),
            _ => now,
        };
        // Frequent messages of leaders would end every campaign before its second pre-vote.
        if self.has_paxos_elections && self.random.below(16) != 0 {
            let term = if self.random.below(4) == 0 { term } else { now };
            return Message { term: Term(term), body: self.paxos_body(term) };
        }
        let body = match self.random.below(16) {
            0 => {
                let kinds = [VoteKind::PreVote, VoteKind::Vote, VoteKind::Forced];
                Body::VoteRequest { last: self.log_id(term), kind: kinds[self.below(3)] }
            }
            1 | 2 => Body::Vote { is_pre_vote: self.coin(), granted: self.random.below(4) != 0 },
            3 => Body::Heartbeat {
                round: self.number(),
                commit_index: Index(self.number()),
                matched: self.log_id(term),
                echo: self.number(),
                confirmed: self.number(),
            },
            4 => Body::HeartbeatReply { round: self.number(), received: Index(self.number()) },
            5..=7 => self.append(term),
            8 | 9 => self.install(term),
            10 => Body::InstallReply { last: self.log_id(term), next_offset: self.number() },
            11 => Body::ReadRequest(self.request()),
            12 => Body::ReadReply { request: self.request(), index: Some(Index(self.number())) },
            13 => match self.random.below(3) {
                0 => Body::TimeoutNow,
                1 => Body::LogLost { from: Index(self.number()) },
                _ => Body::Refill { to: Index(self.number()) },
            },
            _ => {
                let result = if self.coin() {
                    Appended::Matched(Index(self.number()))
                } else {
                    let previous = Index(self.number());
                    Appended::Rejected { previous, hint: self.log_id(term) }
                };
                Body::AppendReply { round: self.number(), result }
            }
        };
        Message { term: Term(term), body }
    }

    fn paxos_body(&mut self, term: u64) -> Body {
        match self.random.below(8) {
            0 => Body::Prepare,
            1 => Body::Pull { after: self.log_id(term) },
            2 | 3 => Body::Promise { last: self.log_id(term) },
            4 | 5 => Body::Vote { is_pre_vote: true, granted: false },
            _ => {
                let (previous, entries) = self.entries(term);
                Body::Pulled { previous, entries }
            }
        }
    }

    fn request(&mut self) -> ReadRequest {
        ReadRequest { generation: self.random.below(2), counter: self.number() }
    }

    fn install(&mut self, term: u64) -> Body {
        let membership = Arc::new(Membership::of((0..self.random.below(4)).map(NodeId)));
        Body::Install {
            meta: SnapshotMeta { last: self.log_id(term), membership, writer: NodeId(2) },
            offset: if self.coin() { 0 } else { self.number() },
            data: Bytes::from_static(b"12345678"),
            is_last: self.coin(),
        }
    }

    fn append(&mut self, term: u64) -> Body {
        let (previous, entries) = self.entries(term);
        let round = self.number();
        let commit_index = Index(self.number());
        Body::Append { round, previous, commit_index, entries }
    }

    /// Returns an entry, and entries that follow it.
    fn entries(&mut self, term: u64) -> (LogId, Vec<Entry>) {
        let mut previous = self.log_id(term);
        if self.coin() {
            let index = Index(self.random.below(6));
            previous = LogId { index, term: self.raft.term_at(index).unwrap_or_default() };
        }
        let mut last = previous;
        let mut entries = Vec::new();
        for _ in 0..self.random.below(4) {
            let term = Term(last.term.0 + u64::from(self.random.below(3) == 0));
            last = LogId { index: Index(last.index.0.wrapping_add(1)), term };
            let members = Membership::of((0..self.random.below(5)).map(NodeId));
            let is_change = self.random.below(8) == 0;
            let payload =
                if is_change { Payload::Membership(members.into()) } else { Payload::Blank };
            entries.push(Entry { index: last.index, term, payload });
        }
        (previous, entries)
    }

    fn log_id(&mut self, term: u64) -> LogId {
        LogId { index: Index(self.number()), term: Term(self.random.below(term.saturating_add(1))) }
    }

    /// Returns mostly small numbers, and sometimes one near the maximum.
    fn number(&mut self) -> u64 {
        if self.random.below(40) == 0 {
            u64::MAX - self.random.below(2)
        } else {
            self.random.below(8)
        }
    }

    fn below(&mut self, end: u64) -> usize {
        usize::try_from(self.random.below(end)).expect("the number is small")
    }

    fn coin(&mut self) -> bool {
        self.random.below(2) == 0
    }
}

const STEPS: u32 = 300;
