//! Compares messages, rows and records with stored bytes.

use std::fmt::Debug;

use quorate_core::Wire;
use quorate_transactions::Bytes;
use quorate_transactions::percolator::{
    Call, ClientId, Lock, Message, Owner, Page, Read, Record, Reply, Request, RequestId, Response,
    Row, Timestamp, Write,
};

use super::network::bytes;
use crate::cluster::encode;

#[test]
fn calls_keep_their_format() {
    let calls: [(Call, &[&[u8]]); 14] = [
        (Call::Timestamp { may_repeat: true }, &[&[1, 1]]),
        (Call::Read(Read::Get { at: LATER }), &[&[2, 1], T9]),
        (Call::Read(Read::Validate { owner: OWNER, commit: LATER }), &[&[2, 2], O, T9]),
        (Call::Read(Read::Status { owner: OWNER }), &[&[2, 3], O]),
        (Call::Read(Read::OldLock { horizon: LATER }), &[&[2, 4], T9]),
        (Call::Read(Read::Garbage { horizon: LATER }), &[&[2, 5], T9]),
        (Call::Write(prewrite()), &[&[3, 1], O, b"\x01\x01p", T9, b"\x01\x01v"]),
        (Call::Write(Write::Extend { owner: OWNER, expires: LATER }), &[&[3, 2], O, T9]),
        (Call::Write(Write::Commit { owner: OWNER, at: LATER }), &[&[3, 3], O, T9]),
        (Call::Write(Write::Abort { owner: OWNER, now: LATER }), &[&[3, 4], O, T9]),
        (Call::Write(Write::Unlock { owner: OWNER }), &[&[3, 5], O]),
        (Call::Write(Write::Collect { horizon: LATER }), &[&[3, 6], T9]),
        (
            Call::Scan { end: None, max_rows: 7, read: Read::Get { at: LATER } },
            &[&[4, 0, 7, 1], T9],
        ),
        (Call::RaiseHorizon(LATER), &[&[5], T9]),
    ];
    for (call, parts) in calls {
        let message = Message::Request(Request { id: ID, key: bytes("k"), call });
        check(&message, &[b"\x01\x01\x03\x04\x01k", &parts.concat()]);
    }
    check(&Read::Get { at: LATER }, &[&[1, 1], T9]);
    check(&Write::Unlock { owner: OWNER }, &[&[1, 5], O]);
}

#[test]
fn replies_keep_their_format() {
    let responses: [(Response, &[&[u8]]); 11] = [
        (Response::Nothing, &[&[1]]),
        (Response::Value(bytes("v")), &[b"\x02\x01v"]),
        (Response::Locked(lock()), &[&[3], O, b"\x01\x01p", T9]),
        (Response::Changed, &[&[4]]),
        (Response::TooOld { horizon: LATER }, &[&[5], T9]),
        (Response::Held, &[&[6]]),
        (Response::Missing, &[&[7]]),
        (Response::Committed(LATER), &[&[8], T9]),
        (Response::RolledBack, &[&[9]]),
        (Response::Garbage, &[&[10]]),
        (Response::Outdated(None), &[&[11, 0]]),
    ];
    for (response, parts) in responses {
        check(&response, &[&[1], &parts.concat()]);
    }
    let page = Page { rows: vec![(bytes("k"), Response::Held)], next: None, horizon: LATER };
    let replies: [(Reply, &[&[u8]]); 4] = [
        (Reply::Timestamp(LATER), &[&[1], T9]),
        (Reply::Row(Response::Held), &[&[2, 6]]),
        (Reply::Page(page), &[b"\x03\x01\x01k\x06\x00", T9]),
        (Reply::Refused { reason: "no".to_owned() }, &[b"\x04\x02no"]),
    ];
    for (reply, parts) in replies {
        check(&Message::Reply { id: ID, reply }, &[&[1, 2, 3, 4], &parts.concat()]);
    }
}

#[test]
fn the_cells_of_a_row_keep_their_format() {
    let second = Owner { start: LATER, client: ClientId(3) };
    let mut row = Row::default();
    row.apply(prewrite());
    row.apply(Write::Commit { owner: OWNER, at: LATER });
    row.apply(Write::Prewrite { lock: Lock { owner: second, ..lock() }, value: None });
    row.apply(Write::Commit { owner: second, at: Timestamp::from_u64(10) });
    row.apply(Write::Abort { owner: Owner { client: ClientId(4), ..OWNER }, now: LATER });
    row.apply(Write::Collect { horizon: OWNER.start });

    let head = [&[0, 1, 21, 1, 0, 1][..], &[0, 0, 0, 0, 0, 0, 0, 10], T9, &[3, 0]].concat();
    let version = [&[9, 1][..], T9, &[1, 20], T9, O, b"\x01\x01v"].concat();
    let mark = [&[17, 2][..], &O[..8], &[0, 0, 0, 0, 0, 0, 0, 4], &[1, 0]].concat();
    check(&row, &[&[1], &O[..8], &[3], &head, &version, &mark]);

    let corrupt_head = [&[1][..], T9, &[1, 0, 1, 1, 9]].concat();
    assert!(Row::decode(&mut corrupt_head.into()).is_err());
}

#[test]
fn a_locked_row_keeps_its_format() {
    let mut row = Row::default();
    row.apply(prewrite());
    let head = [&[0, 1, 26, 1, 1][..], O, b"\x01\x01p", T9, b"\x01\x01v\x00"].concat();
    check(&row, &[&[1], &[0; 8], &[1], &head]);
}

#[test]
fn the_other_sides_of_options_keep_their_format() {
    let call = Call::Scan { end: Some(bytes("z")), max_rows: 7, read: Read::Get { at: LATER } };
    let scan = Message::Request(Request { id: ID, key: bytes("k"), call });
    check(&scan, &[b"\x01\x01\x03\x04\x01k\x04\x01\x01z\x07\x01", T9]);
    let reply = Reply::Page(Page { rows: Vec::new(), next: Some(bytes("n")), horizon: LATER });
    check(&Message::Reply { id: ID, reply }, &[b"\x01\x02\x03\x04\x03\x00\x01\x01n", T9]);
    check(&Response::Locked(Lock { primary: None, ..lock() }), &[&[1, 3], O, &[0], T9]);
}

#[test]
fn records_keep_their_format() {
    let records: [(&str, &[&[u8]]); 4] = [
        (r#"keys "a".."b""#, &[b"\x01\x01\x01a\x01\x01b"]),
        (r#"row "k" cells=1"#, &[b"\x01\x02\x01k\x01\x00\x00"]),
        ("horizon 0.9", &[&[1, 3], T9]),
        ("ceiling 0.9", &[&[1, 4], T9]),
    ];
    for (words, parts) in records {
        let record = Record::decode(&mut parts.concat().into()).unwrap();
        assert_eq!(record.to_string(), words);
        check(&record, parts);
    }
}

#[track_caller]
fn check<T: Wire + PartialEq + Debug>(value: &T, parts: &[&[u8]]) {
    let stored = Bytes::from(parts.concat());
    assert_eq!(encode(value), stored);
    assert_eq!(T::decode(&mut stored.clone()).as_ref(), Ok(value));
    for length in 0..stored.len() {
        assert!(T::decode(&mut stored.slice(..length)).is_err());
    }
}

fn prewrite() -> Write {
    Write::Prewrite { lock: lock(), value: Some(bytes("v")) }
}

fn lock() -> Lock {
    Lock { owner: OWNER, primary: Some(bytes("p")), expires: LATER }
}

const ID: RequestId = RequestId { client: ClientId(3), sequence: 4 };
const OWNER: Owner = Owner { start: Timestamp::from_u64(5), client: ClientId(3) };
const LATER: Timestamp = Timestamp::from_u64(9);
/// The bytes of `OWNER` and of `LATER`.
const O: &[u8] = &[0, 0, 0, 0, 0, 0, 0, 5, 3];
const T9: &[u8] = &[0, 0, 0, 0, 0, 0, 0, 9];
