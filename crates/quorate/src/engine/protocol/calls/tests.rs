//! The bytes of each call and each reply. Clients and nodes of other versions rely on them.

use std::fs;

use quorate_consensus::Index;

use super::*;
use crate::ClusterId;
use crate::engine::client::ClientError;
use crate::engine::conformance::check;
use crate::engine::protocol::batch::Write;

fn calls() -> Vec<Call> {
    let write = Write { number: 6, stamp: Index(9), command: Bytes::from("\u{1}") };
    let batch = Batch { client: 8, oldest: 5, writes: vec![write] };
    let query = |mode| Operation::Query { mode, name: "q".to_owned(), query: Bytes::from("\u{2}") };
    let second = Duration::from_secs(1);
    let operations = [
        Operation::Ping,
        Operation::Stamp,
        Operation::Write { batch, new_stamp: Some(Index(9)) },
        query(Mode::Linearizable),
        query(Mode::Stale { max_age: Duration::MAX }),
        query(Mode::WhenReady { within: second }),
        Operation::Status,
        Operation::Health,
        Operation::Change { member: Member::reader(NodeId(4), "a:1".to_owned()), is_forced: false },
        Operation::Transfer { to: Some(NodeId(2)) },
        Operation::BeginBackup,
        Operation::BackupPiece { backup: 3, piece: 1 },
    ];
    operations.map(|operation| Call { cluster: 7, patience: second, operation }).into()
}

fn replies() -> Vec<Reply> {
    let index = Index(9);
    let value = Bytes::from("\u{3}");
    let outcomes =
        vec![WriteOutcome::Unknown, WriteOutcome::Answer(value.clone()), WriteOutcome::AskAgain];
    let results = [
        Ok(Answer::Done),
        Ok(Answer::Stamp { index, max_command_bytes: 1024 }),
        Ok(Answer::Written { index, outcomes }),
        Ok(Answer::Stale { index }),
        Ok(Answer::Value { index, value }),
        Ok(Answer::Backup { backup: 3 }),
        Err(ClientError::Unknown),
        Err(ClientError::NoLeader),
        Err(ClientError::Full),
        Err(ClientError::DiskFull),
        Err(ClientError::TooLarge { bytes: 2, max: 1 }),
        Err(ClientError::TooOld { age: Duration::from_secs(1) }),
        Err(ClientError::Forbidden { needed: Right::Admin }),
        Err(ClientError::OtherCluster { expected: ClusterId(6), found: ClusterId(7) }),
        Err(ClientError::UnknownQuery { name: "q".to_owned() }),
        Err(ClientError::NotUpgraded { node: NodeId(3), reason: "r".to_owned() }),
        Err(ClientError::NoMajority { absent: vec![NodeId(3)] }),
        Err(ClientError::Refused { reason: "r".to_owned() }),
        Err(ClientError::NoMember { node: NodeId(3) }),
        Err(ClientError::Echo { node: NodeId(3), echo: "e".into() }),
    ];
    results
        .map(|result| Reply { node: NodeId(1), cluster: 7, leader: Some(NodeId(2)), result })
        .into()
}

/// Returns a line for each value, and checks that it round-trips.
fn lines<T: Wire + PartialEq + std::fmt::Debug>(values: Vec<T>) -> String {
    let line = |value: T| {
        let mut out = BytesMut::new();
        value.encode(&mut out);
        assert_eq!(T::decode(&mut out.clone().freeze()), Ok(value));
        format!("{:x}\n", out.freeze())
    };
    values.into_iter().map(line).collect()
}

#[test]
fn calls_and_replies_have_the_same_bytes_as_before() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/calls_1");
    let written = lines(calls()) + &lines(replies());
    assert_eq!(written, fs::read_to_string(path).expect("the file is there"));
}

#[test]
fn the_other_options_flags_and_rights_have_the_same_bytes_as_before() {
    let write = Write { number: 6, stamp: Index(9), command: Bytes::from("c") };
    let batch = Batch { client: 8, oldest: 5, writes: vec![write] };
    let removal = Member::new(NodeId(4), false, "a".to_owned());
    let calls = [
        (Operation::Write { batch, new_stamp: None }, "82 7 3 00 8 0 5 01 01 09 0163"),
        (Operation::Change { member: removal, is_forced: true }, "86 7 3 4 00 0161 01"),
        (Operation::Transfer { to: None }, "87 7 3 00"),
    ];
    for (operation, stored) in calls {
        check(&Call { cluster: 7, patience: Duration::from_micros(3), operation }, stored);
    }
    for (needed, stored) in [(Right::Reader, "1 7 00 00 06 00"), (Right::Writer, "1 7 00 00 06 01")]
    {
        let result = Err(ClientError::Forbidden { needed });
        check(&Reply { node: NodeId(1), cluster: 7, leader: None, result }, stored);
    }
}
