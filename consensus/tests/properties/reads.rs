//! Reads start rounds as fast as a quorum answers. Replication must not depend on the number of
//! rounds.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_consensus::raft::{Appended, Body, Config, Message, Output, Raft, ReadPolicy, Role};
use quorate_consensus::{Entry, Index, Instant, LogId, Membership, NodeId, Protocol as _};

type Mail = Vec<(NodeId, Message)>;

/// A cluster led by node 1. Node 2 answers at once; each test decides how node 3 answers.
struct Cluster {
    raft: Raft,
    now: Instant,
}

impl Cluster {
    fn new() -> Self {
        let founders = Membership::of((1..=3).map(NodeId));
        let raft = Raft::new(Config::new(NodeId(1)), founders, 1, Instant::default());
        let mut cluster =
            Self { raft: raft.expect("the configuration is good"), now: Instant::default() };
        cluster.wait(cluster.raft.poll_timeout().expect("a follower waits for its leader"));
        for is_pre_vote in [true, false] {
            cluster.drain();
            cluster.receive(NodeId(2), Body::Vote { is_pre_vote, granted: true });
        }
        assert_eq!(cluster.raft.status().role, Role::Leader);
        cluster
    }

    fn wait(&mut self, until: Instant) {
        self.now = until;
        self.raft.handle_timeout(until);
    }

    fn receive(&mut self, from: NodeId, body: Body) {
        let term = self.raft.status().term;
        self.raft.handle_message(self.now, from, Message { term, body });
    }

    fn drain(&mut self) -> Mail {
        let mut sent = Vec::new();
        while let Some(output) = self.raft.poll_output() {
            match output {
                Output::Persist { write, .. } => self.raft.handle_persisted(self.now, write),
                Output::Send { to, message } => sent.push((to, message)),
                Output::Fetch { .. } | Output::Deliver(_) | Output::Event(_) => {}
            }
        }
        sent
    }

    /// Lets node 2 answer until no more messages are sent, and returns the messages for node 3.
    fn settle(&mut self) -> Vec<Body> {
        let mut far = Vec::new();
        loop {
            let sent = self.drain();
            if sent.is_empty() {
                return far;
            }
            for (to, message) in sent {
                if to != NodeId(2) {
                    far.push(message.body);
                } else if let Some(body) = answer(message.body, self.raft.status().last_index) {
                    self.receive(to, body);
                }
            }
        }
    }
}

/// Returns the reply of a follower that has the log up to `held`.
fn answer(body: Body, held: Index) -> Option<Body> {
    match body {
        Body::Heartbeat { round, .. } => Some(Body::HeartbeatReply { round, received: held }),
        Body::Append { round, previous, entries, .. } if previous.index <= held => {
            let last = entries.last().map_or(previous.index, |last| last.index);
            Some(Body::AppendReply { round, result: Appended::Matched(last) })
        }
        Body::Append { round, previous, .. } => {
            let hint = LogId { index: held, term: previous.term };
            let result = Appended::Rejected { previous: previous.index, hint };
            Some(Body::AppendReply { round, result })
        }
        _ => None,
    }
}

#[test]
fn reads_do_not_repeat_appends_to_an_absent_follower() {
    let mut cluster = Cluster::new();
    cluster.settle();
    for _ in 0..40 {
        cluster.raft.propose(cluster.now, vec![7; 100_000].into()).expect("there is room");
    }
    cluster.settle();
    assert_eq!(cluster.raft.status().commit_index, Index(41), "node 2 has it all");
    let mut appends = 0;
    for _ in 0..100 {
        cluster.raft.read(cluster.now, ReadPolicy::Index).expect("the node is the leader");
        let sent = cluster.settle();
        appends += sent.iter().filter(|body| matches!(body, Body::Append { .. })).count();
    }
    assert!(appends <= 1, "100 reads, no time has passed, and {appends} appends");
}

#[test]
fn a_lost_append_is_detected_during_concurrent_reads() {
    let mut cluster = Cluster::new();
    let mut far: VecDeque<(u64, Body)> = VecDeque::new();
    let mut held = Index::ZERO;
    for step in 0..4000 {
        if step == 1000 {
            cluster.raft.propose(cluster.now, "x".into()).expect("there is room");
        }
        cluster.raft.read(cluster.now, ReadPolicy::Index).expect("the node is the leader");
        for body in cluster.settle() {
            let is_lost = step == 1000 && matches!(body, Body::Append { .. });
            if !is_lost {
                far.push_back((step + 100, body));
            }
        }
        while far.front().is_some_and(|(at, _)| *at <= step)
            && let Some((_, body)) = far.pop_front()
        {
            if let Body::Append { previous, entries, .. } = &body
                && previous.index <= held
            {
                held = entries.last().map_or(held, |last: &Entry| last.index.max(held));
            }
            answer(body, held).into_iter().for_each(|body| cluster.receive(NodeId(3), body));
        }
        cluster.wait(cluster.now + Duration::from_millis(1));
    }
    assert_eq!(held, cluster.raft.status().last_index, "3 s after the loss");
}
