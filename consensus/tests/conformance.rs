//! Test cases of other implementations, and encodings that must never change.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::{
    Appended, Body, Config, ConfigError, HardState, Message, Output, Raft, ReadRequest, Record,
    Recovered, RestoreError, Role, SnapshotMeta, Stats, VoteKind,
};
use quorate_consensus::{
    Entry, Index, Instant, Joint, LogId, Majority, Membership, NodeId, Payload, Protocol as _,
    Quorum as _, Rule, Tally, Term,
};
use quorate_core::{DecodeError, Wire};

type AnyError = Box<dyn std::error::Error>;

/// Source: etcd-io/raft, `quorum/testdata/majority_commit.txt`. `None` is a voter that has not
/// answered.
#[test]
fn majority_commit() -> Result<(), AnyError> {
    let cases: [(&[Option<u64>], u64); 6] = [
        (&[Some(12), Some(5)], 5),
        (&[Some(100), Some(101), Some(99)], 100),
        (&[Some(12), Some(5), None], 5),
        (&[Some(101), Some(104), Some(103), Some(103), None], 103),
        (&[Some(7)], 7),
        (&[None, None], 0),
    ];
    for (reached, expect) in cases {
        let voters = Majority::new((0..reached.len() as u64).map(NodeId))?;
        let found = voters.committed(&|node| Index(reached[at(node)].unwrap_or(0)));
        assert_eq!(found, Index(expect), "{reached:?}");
    }
    Ok(())
}

/// Source: etcd-io/raft, `quorum/testdata/majority_vote.txt`.
#[test]
fn majority_vote() -> Result<(), AnyError> {
    let cases: [(&[Option<bool>], Tally); 3] = [
        (&[Some(false), None], Tally::Lost),
        (&[Some(true), None], Tally::Pending),
        (&[Some(true), Some(true), Some(false)], Tally::Won),
    ];
    for (votes, expect) in cases {
        let voters = Majority::new((0..votes.len() as u64).map(NodeId))?;
        assert_eq!(voters.tally(&|node| votes[at(node)]), expect, "{votes:?}");
    }
    Ok(())
}

/// Source: etcd-io/raft, `quorum/testdata/joint_commit.txt`.
#[test]
fn joint_commit() -> Result<(), AnyError> {
    let voters = Joint::new(Majority::new([NodeId(1)])?, Majority::new([NodeId(2)])?)?;
    let reached = |node| Index(if node == NodeId(1) { 13 } else { 100 });
    assert_eq!(voters.committed(&reached), Index(13));
    assert_eq!(voters.tally(&|node| (node == NodeId(1)).then_some(true)), Tally::Pending);
    Ok(())
}

/// Source: etcd-io/raft, `raft_paper_test.go`, `TestFollowerVote`.
#[test]
fn a_follower_votes_for_the_first_candidate() -> Result<(), AnyError> {
    let cases = [
        (None, 1, true),
        (None, 2, true),
        (Some(1), 1, true),
        (Some(2), 2, true),
        (Some(1), 2, false),
        (Some(2), 1, false),
    ];
    for (vote, asker, expect) in cases {
        let state = HardState { term: Term(1), vote: vote.map(NodeId), ..HardState::default() };
        let mut raft = restore([Record::HardState(state)])?;
        let body = Body::VoteRequest { last: LogId::default(), kind: VoteKind::Vote };
        let answers = replies(&mut raft, NodeId(asker), Message { term: Term(1), body });
        let granted = Body::Vote { is_pre_vote: false, granted: expect };
        assert_eq!(answers, [granted], "voted for {vote:?}, asked by {asker}");
    }
    Ok(())
}

/// Source: etcd-io/raft, `raft_paper_test.go`, `TestFollowerAppendEntries`.
#[test]
fn a_follower_replaces_only_conflicting_entries() -> Result<(), AnyError> {
    // The previous entry, the appended entries as (index, term), and the terms of the resulting
    // log.
    type Case<'a> = ((u64, u64), &'a [(u64, u64)], &'a [u64]);
    let cases: [Case<'_>; 4] = [
        ((2, 2), &[(3, 3)], &[1, 2, 3]),
        ((1, 1), &[(2, 3), (3, 4)], &[1, 3, 4]),
        ((0, 0), &[(1, 1)], &[1, 2]),
        ((0, 0), &[(1, 3)], &[3]),
    ];
    for (previous, appended, expect) in cases {
        let state = HardState { term: Term(2), ..HardState::default() };
        let before = Record::Entries(vec![entry(1, 1), entry(2, 2)]);
        let mut raft = restore([Record::HardState(state), before])?;
        let body = Body::Append {
            round: 1,
            previous: LogId { index: Index(previous.0), term: Term(previous.1) },
            commit_index: Index::ZERO,
            entries: appended.iter().map(|&(index, term)| entry(index, term)).collect(),
        };
        replies(&mut raft, NodeId(2), Message { term: Term(4), body });
        let last = raft.status().last_index.0;
        let found: Vec<_> = (1..=last).filter_map(|index| raft.term_at(Index(index))).collect();
        assert_eq!(found, expect.iter().copied().map(Term).collect::<Vec<_>>(), "{previous:?}");
    }
    Ok(())
}

/// Source: etcd-io/raft, `raft_test.go`, `TestCommit`.
#[test]
fn a_leader_counts_replicas_only_for_entries_of_its_term() -> Result<(), AnyError> {
    // A new leader of term 3 whose log has terms 1 and 2 appends a blank entry at 3.
    let state = HardState { term: Term(2), ..HardState::default() };
    let before = Record::Entries(vec![entry(1, 1), entry(2, 2)]);
    let mut raft = restore([Record::HardState(state), before])?;
    let now = raft.poll_timeout().ok_or("no deadline")?;
    raft.handle_timeout(now);
    drain(&mut raft);
    let vote = |is_pre_vote| Body::Vote { is_pre_vote, granted: true };
    replies(&mut raft, NodeId(2), Message { term: Term(2), body: vote(true) });
    replies(&mut raft, NodeId(2), Message { term: Term(3), body: vote(false) });
    assert_eq!(raft.status().role, Role::Leader);

    for (matched, committed) in [(1, 0), (2, 0), (3, 3)] {
        let result = Appended::Matched(Index(matched));
        let body = Body::AppendReply { round: 1, result };
        replies(&mut raft, NodeId(2), Message { term: Term(3), body });
        assert_eq!(raft.status().commit_index, Index(committed), "matched to {matched}");
    }
    Ok(())
}

#[test]
fn a_node_without_paxos_elections_ignores_and_counts_their_messages() -> Result<(), AnyError> {
    let mut raft = restore([])?;
    let id = LogId::default();
    let pulled = Body::Pulled { previous: id, entries: vec![entry(1, 1)] };
    for body in [Body::Prepare, Body::Promise { last: id }, Body::Pull { after: id }, pulled] {
        assert_eq!(replies(&mut raft, NodeId(2), Message { term: Term(2), body }), []);
    }
    assert_eq!(raft.status().term, Term(0));
    assert_eq!(raft.stats().ignored_candidates, 4);
    Ok(())
}

#[test]
fn a_candidate_ignores_and_counts_invalid_promises_and_entries() -> Result<(), AnyError> {
    let mut config = Config::new(NodeId(3));
    config.paxos_elections = true;
    let now = Instant::default();
    let mut raft = Raft::new(config, Membership::of((1..=3).map(NodeId)), 1, now)?;
    let refusal = Message { term: Term(1), body: Body::Vote { is_pre_vote: true, granted: false } };
    // The first refusal only tells the term.
    for _ in 0..3 {
        raft.campaign(now);
        replies(&mut raft, NodeId(2), refusal.clone());
    }
    let term = Term(2);
    let promise = |index, term| Body::Promise { last: entry(index, term).id() };
    let pulled = |entry| Body::Pulled { previous: LogId::default(), entries: vec![entry] };
    let sent = replies(&mut raft, NodeId(2), Message { term, body: promise(1, 1) });
    assert_eq!(sent, [Body::Pull { after: LogId::default() }]);

    let cases = [
        (4, promise(0, 0), "a promise of a node that was not asked"),
        (1, promise(1, 2), "a promise of a log with the term of the candidate"),
        (1, pulled(entry(1, 1)), "entries from a node that was not asked for them"),
        (2, pulled(entry(2, 1)), "entries after a gap"),
        (2, pulled(entry(1, 2)), "entries with the term of the candidate"),
        (2, Body::Pull { after: LogId::default() }, "a request of another candidate"),
    ];
    let ignored = |it: Stats| it.ignored_nonsense + it.ignored_stale + it.ignored_candidates;
    for (from, body, case) in cases {
        let before = raft.clone();
        raft.handle_message(now, NodeId(from), Message { term, body });
        assert_eq!(drain(&mut raft), [], "{case}");
        assert_eq!(raft.status(), before.status(), "{case}");
        assert_eq!(ignored(raft.stats()), ignored(before.stats()) + 1, "{case}");
    }
    replies(&mut raft, NodeId(2), Message { term, body: pulled(entry(1, 1)) });
    assert_eq!(raft.status().role, Role::Leader);
    Ok(())
}

/// Each case is rejected before the node starts.
#[test]
fn contradictory_records_and_settings_are_an_error() -> Result<(), AnyError> {
    let now = Instant::default();
    let config = || Config::new(NodeId(1));
    let founding = |nodes: &[u64]| {
        let membership = Arc::new(Membership::of(nodes.iter().copied().map(NodeId)));
        let meta = SnapshotMeta { last: LogId::default(), membership, writer: NodeId(0) };
        Record::SnapshotChunk { meta, offset: 0, data: Bytes::new(), last: true }
    };
    let restore =
        |records: Vec<Record>, recovered| Raft::restore(config(), records, recovered, 1, now).err();
    let applied = Recovered { applied: Index(10), damaged: None };
    let expect = RestoreError::AppliedBeyondLog { applied: Index(10), last: Index::ZERO };
    assert_eq!(restore(vec![founding(&[1])], applied), Some(expect));
    assert_eq!(restore(vec![founding(&[1, 2, 3])], applied), None, "other voters have the rest");

    let damaged = Recovered { applied: Index::ZERO, damaged: Some(Index(1)) };
    let expect = RestoreError::Damaged { index: Index(1) };
    assert_eq!(restore(vec![founding(&[1])], damaged), Some(expect));
    assert_eq!(restore(vec![founding(&[1, 2, 3])], damaged), None, "other voters have it");

    let gap = vec![Record::Entries(vec![entry(2, 0)])];
    let expect = RestoreError::Gap { expected: Index(1), found: Index(2) };
    assert_eq!(restore(gap, Recovered::default()), Some(expect));
    let older = vec![Record::Entries(vec![entry(1, 3)])];
    let index = Index(1);
    let latest = Term(0);
    let found = Term(3);
    let expect = RestoreError::TermFell { index, latest, found };
    assert_eq!(restore(older, Recovered::default()), Some(expect));
    let missing = vec![Record::Compact { first_index: Index(8) }];
    let expect = RestoreError::Gap { expected: Index(1), found: Index(8) };
    assert_eq!(
        restore(missing, Recovered::default()),
        Some(expect),
        "no snapshot contains the first entries"
    );

    let mut endless = config();
    endless.heartbeat_interval = Duration::MAX;
    let refused = Raft::new(endless, Membership::of([NodeId(1)]), 1, now);
    assert!(matches!(refused, Err(ConfigError::ElectionTimeout { .. })));
    let refused = Raft::new(config(), Membership::of([NodeId(2)]), 1, now);
    assert_eq!(refused.err(), Some(ConfigError::NotAMember { id: NodeId(1) }));
    Ok(())
}

/// These bytes are released: a change needs a new version of the format.
#[test]
fn the_encoding_of_messages_and_records_never_changes() {
    let previous = LogId { index: Index(3), term: Term(2) };
    let entries = vec![entry(4, 2), entry(5, 2)];
    let hi = Payload::Data("hi".into());
    let data = vec![Entry { index: Index(4), term: Term(2), payload: hi }];
    let membership = Arc::new(Membership::of([NodeId(1)]));
    let members = Payload::Membership(Arc::clone(&membership));
    let change = vec![Entry { index: Index(4), term: Term(2), payload: members }];
    let request = ReadRequest { generation: 3, counter: 9 };
    let piece = Bytes::from_static(b"hi");
    let meta = SnapshotMeta { last: previous, membership, writer: NodeId(5) };
    let matched = Appended::Matched(Index(4));
    let rejected = Appended::Rejected { previous: Index(9), hint: previous };
    // A majority rule, no flags, one voter and five empty lists.
    let one = "01 00 00000000 0100 0100000000000000 0000 0000 0000 0000 0000";
    let vote = |kind| Body::VoteRequest { last: previous, kind };
    let append = |entries| Body::Append { round: 7, previous, commit_index: Index(3), entries };
    let install = |offset, is_last| {
        let meta = meta.clone();
        let data = piece.clone();
        Body::Install { meta, offset, data, is_last }
    };
    let beat = Body::Heartbeat {
        round: 7,
        commit_index: Index(3),
        matched: LogId { index: Index(2), term: Term(1) },
        echo: 6,
        confirmed: 5,
    };
    let bodies: [(Body, &str); 18] = [
        (vote(VoteKind::PreVote), "01 0100 . 3 2"),
        (vote(VoteKind::Vote), "01 0000 . 3 2"),
        (vote(VoteKind::Forced), "01 0200 . 3 2"),
        (Body::Vote { is_pre_vote: false, granted: true }, "02 0200 ."),
        (beat, "03 0000 . 7 3 2 1 6 5"),
        (Body::HeartbeatReply { round: 7, received: Index(3) }, "04 0000 . 7 3"),
        (append(data), "05 0000 . 7 3 2 3 01000000 2 01 02000000 6869"),
        (append(change), &format!("05 0000 . 7 3 2 3 01000000 2 03 1a000000 {one}")),
        (Body::AppendReply { round: 7, result: matched }, "06 0000 . 7 4"),
        (Body::AppendReply { round: 7, result: rejected }, "06 0200 . 7 9 3 2"),
        (install(0, false), &format!("07 0000 . 0 3 2 5 1a000000 {one} 02000000 6869")),
        (install(8, true), &format!("07 0100 . 8 3 2 5 1a000000 {one} 02000000 6869")),
        (Body::InstallReply { last: previous, next_offset: 8 }, "08 0000 . 3 2 8"),
        (Body::ReadRequest(request), "09 0000 . 3 9"),
        (Body::ReadReply { request, index: Some(Index(4)) }, "0a 0000 . 3 9 4"),
        (Body::ReadReply { request, index: None }, "0a 0200 . 3 9 0"),
        (Body::TimeoutNow, "0b 0000 ."),
        (Body::LogLost { from: Index(4) }, "0c 0000 . 4"),
    ];
    for (body, expect) in bodies {
        let message = Message { term: Term(2), body };
        check(&message, &expect.replace('.', "2"));
    }
    let refill = Message { term: Term(2), body: Body::Refill { to: Index(4) } };
    check(&refill, "0d 0000 2 4");

    let state =
        HardState { term: Term(2), vote: Some(NodeId(3)), generation: 4, is_log_lost: true };
    let records: [(Record, &str); 4] = [
        (Record::HardState(state), "01 0300 2 3 4"),
        (Record::Entries(entries), "02 0000 4 02000000 2 02 00000000 2 02 00000000"),
        (Record::Compact { first_index: Index(4) }, "03 0000 4"),
        (
            Record::SnapshotChunk { meta, offset: 8, data: piece.clone(), last: true },
            &format!("04 0100 8 3 2 5 1a000000 {one} 02000000 6869"),
        ),
    ];
    for (record, expect) in records {
        check(&record, expect);
    }
}

/// These bytes are released: a change needs a new version of the format.
#[test]
fn the_encoding_of_paxos_elections_never_changes() {
    let id = LogId { index: Index(3), term: Term(2) };
    let data = Entry { index: Index(4), term: Term(2), payload: Payload::Data("hi".into()) };
    let pulled = |entries| Body::Pulled { previous: id, entries };
    let bodies = [
        (Body::Prepare, "0e 0000 5"),
        (Body::Promise { last: id }, "0f 0000 5 3 2"),
        (Body::Pull { after: id }, "10 0000 5 3 2"),
        (pulled(vec![data]), "11 0000 5 3 2 01000000 2 01 02000000 6869"),
        (pulled(Vec::new()), "11 0000 5 3 2 00000000"),
    ];
    for (body, expect) in bodies {
        let message = Message { term: Term(5), body };
        check(&message, expect);
    }
}

/// These bytes are released: a change needs a new version of the format.
#[test]
fn the_encoding_of_a_joint_membership_never_changes() {
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
    let mut membership = Membership::default().with_rule(Rule::Flexible { read: 3, write: 1 });
    membership.voters = nodes(&[1, 2, 3]);
    membership.outgoing = nodes(&[1, 2, 4]);
    membership.learners = nodes(&[5, 6]);
    membership.learners_next = nodes(&[4]);
    membership.witnesses = nodes(&[3]);
    membership.promote = nodes(&[6]);
    membership.is_explicit = true;
    let payload = Payload::Membership(Arc::new(membership));
    let record = Record::Entries(vec![Entry { index: Index(4), term: Term(2), payload }]);
    let lists = "0300 1 2 3 0300 1 2 4 0200 5 6 0100 4 0100 3 0100 6";
    check(&record, &format!("02 0000 4 01000000 2 03 6a000000 02 01 0300 0100 {lists}"));
}

#[track_caller]
fn check<T: Wire + PartialEq + Debug>(value: &T, expect: &str) {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    let mut stored = out.freeze();
    assert_eq!(format!("{stored:x}"), hex(expect), "{value:?}");
    assert_eq!(T::decode(&mut stored).as_ref(), Ok(value));
}

/// Returns the hex digits of version 1 and `text`. A single digit in `text` stands for a `u64`.
fn hex(text: &str) -> String {
    let word = |word: &str| match word.len() {
        1 => format!("0{word}00000000000000"),
        _ => word.to_owned(),
    };
    "01".to_owned() + &text.split_whitespace().map(word).collect::<String>()
}

#[test]
fn a_record_without_entries_is_an_error() {
    let mut bytes = BytesMut::new();
    Record::Entries(vec![entry(4, 2)]).encode(&mut bytes);
    bytes[12] = 0;
    let refused = DecodeError::OutOfRange { field: "count", found: 0 };
    assert_eq!(Record::decode(&mut bytes.freeze()), Err(refused));
}

fn at(node: NodeId) -> usize {
    usize::try_from(node.0).expect("a table is small")
}

fn entry(index: u64, term: u64) -> Entry {
    Entry { index: Index(index), term: Term(term), payload: Payload::Blank }
}

/// Restores node 3 of a cluster of three from `records`.
fn restore<const N: usize>(records: [Record; N]) -> Result<Raft, AnyError> {
    let membership = Arc::new(Membership::of((1..=3).map(NodeId)));
    let meta = SnapshotMeta { last: LogId::default(), membership, writer: NodeId(0) };
    let founding = Record::SnapshotChunk { meta, offset: 0, data: Bytes::new(), last: true };
    let records = [founding].into_iter().chain(records);
    let config = Config::new(NodeId(3));
    let recovered = Recovered::default();
    Ok(Raft::restore(config, records, recovered, 1, Instant::default())?)
}

/// Returns the messages that the node sends to `from` in reply to `message`. All writes are durable
/// at once.
fn replies(raft: &mut Raft, from: NodeId, message: Message) -> Vec<Body> {
    raft.handle_message(Instant::default(), from, message);
    let all = drain(raft);
    all.into_iter().filter(|(to, _)| *to == from).map(|(_, message)| message.body).collect()
}

fn drain(raft: &mut Raft) -> Vec<(NodeId, Message)> {
    let mut sent = Vec::new();
    while let Some(output) = raft.poll_output() {
        match output {
            Output::Send { to, message } => sent.push((to, message)),
            Output::Persist { write, .. } => raft.handle_persisted(Instant::default(), write),
            Output::Fetch { .. } | Output::Deliver(_) | Output::Event(_) => {}
        }
    }
    sent
}
