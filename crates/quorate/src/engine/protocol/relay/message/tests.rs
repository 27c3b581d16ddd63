//! The bytes of the messages between nodes. Every rolling upgrade relies on them. Those of a copy
//! are in the tests of `quorate-redb`.

use super::*;
use crate::engine::conformance::{RECOVERED, check, from_hex, recovered};

#[test]
fn messages_keep_their_bytes() {
    let timeout = raft::Message { term: Term(2), body: raft::Body::TimeoutNow };
    let raft = |directory| Body::Raft { directory, message: timeout.clone() };
    let request = Request { group: Group::Node, sender: 5, number: 7 };
    let trial_reply = |result| Body::TrialReply { request, result };
    let cases = [
        (raft(0), "02 00 010b0000 2"),
        (Body::Requests(vec![from_hex("80 5 0 7 6 63")]), "03 01 22 80 5 0 7 6 63"),
        (Body::Probe { number: 4 }, "04 4"),
        (Body::Trial { request, command: "c".into() }, "06 5 0 7 0163"),
        (trial_reply(TrialResult::Accepted), "07 5 0 7 00"),
        (trial_reply(TrialResult::Refused("r".into())), "07 5 0 7 01 0172"),
        (trial_reply(TrialResult::Echo("e".into())), "07 5 0 7 02 0165"),
        (Body::Transfer { term: Term(3), to: None }, "08 3 00"),
        (Body::Transfer { term: Term(3), to: Some(NodeId(2)) }, "08 3 01 2"),
        (raft(300), "02 ac02 010b0000 2"),
    ];
    for (body, stored) in cases {
        check(&Message { cluster: 9, body }, &format!("9 {stored}"));
    }
}

#[test]
fn a_probe_reply_keeps_its_bytes() {
    let empty = ProbeReply {
        number: 4,
        term: Term(3),
        last_index: Index(14),
        members: vec![
            Member::new(NodeId(1), true, "a".into()),
            Member::new(NodeId(2), false, "b".into()),
        ],
        holds_entries: false,
        credentials: Credentials::Empty { name: None },
        last_term: Term(2),
        program: 13,
        can_vote: false,
        applied: Index(11),
        check: Check::Replaying,
        skips: Vec::new(),
        directories: None,
        wall: Wall(6),
    };
    let mut directories = DirectoryNumbers::default();
    directories.raise(9, NodeId(3), 42);
    let member = ProbeReply {
        holds_entries: true,
        credentials: Credentials::Member(recovered()),
        can_vote: true,
        check: Check::Wanted,
        skips: vec![LogId { index: Index(12), term: Term(1) }],
        directories: Some(directories),
        ..empty.clone()
    };

    let cases = [
        (empty, "00 00 2 d 00 b 00 00 00 00"),
        (member, &format!("01 {RECOVERED} 2 d 01 b 01 01 c 1 01 9 01 3 2a 01")),
    ];
    for (reply, rest) in cases {
        let message = Message { cluster: 9, body: Body::ProbeReply(Box::new(reply)) };
        check(&message, &format!("9 05 4 3 e 02 1 01 0161 2 00 0162 {rest} 6"));
    }
    check(&Credentials::Empty { name: Some(6) }, "00 01 6");
    check(&Check::Running { index: Index(10) }, "02 a");
    check(&Check::Done { index: Index(10), fingerprint: None }, "03 a 00");
    check(&Check::Done { index: Index(10), fingerprint: Some(15) }, "03 a 01 f");
}
