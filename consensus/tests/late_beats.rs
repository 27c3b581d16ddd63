//! Heartbeats that have waited long must not make the state of a follower seem recent.

use std::time::Duration;

use quorate_consensus::raft::{Body, Config, Message, Raft, ReadPolicy, Recovered};
use quorate_consensus::{Index, Instant, LogId, Membership, NodeId, Protocol as _, Term};
use quorate_core::Output;

#[test]
fn late_beats_give_no_freshness_after_a_timeout() {
    let mut raft = follower();
    raft.handle_timeout(later());
    assert_eq!(raft.status().leader, None);
    check_late_beats(raft);
}

#[test]
fn late_beats_give_no_freshness_after_a_restart() {
    let mut former = follower();
    let mut records = Vec::new();
    while let Some(output) = former.poll_output() {
        if let Output::Persist { record, .. } = output {
            records.push(record);
        }
    }
    let recovered = Recovered { applied: Index::ZERO, damaged: None };
    let raft = Raft::restore(Config::new(NodeId(1)), records, recovered, 2, later());
    check_late_beats(raft.expect("the records are whole"));
}

/// Returns a follower that has answered the round 15.
fn follower() -> Raft {
    let members = Membership::of([1, 2, 3].map(NodeId));
    let raft = Raft::new(Config::new(NodeId(1)), members, 1, Instant::default());
    let mut raft = raft.expect("the configuration is valid");
    raft.handle_message(Instant::default(), NodeId(2), beat(15, 14));
    raft
}

fn check_late_beats(mut raft: Raft) {
    let policy = ReadPolicy::Stale { max_age: Duration::from_secs(1), max_lag: u64::MAX };
    // The leader has sent these long ago. They echo the first reply to the round 15.
    for message in [beat(15, 14), beat(16, 15), beat(17, 15)] {
        raft.handle_message(later(), NodeId(2), message);
    }
    assert!(raft.read(later(), policy).is_err());
    for message in [beat(18, 17), beat(19, 18)] {
        raft.handle_message(later(), NodeId(2), message);
    }
    assert!(raft.read(later(), policy).is_ok());
}

fn beat(round: u64, echo: u64) -> Message {
    let body = Body::Heartbeat {
        round,
        commit_index: Index::ZERO,
        matched: LogId::default(),
        echo,
        confirmed: round - 1,
    };
    Message { term: Term(5), body }
}

fn later() -> Instant {
    Instant::default() + Duration::from_secs(10)
}
