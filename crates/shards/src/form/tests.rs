//! Compares frames, the entries of the log and the values of the store with stored bytes.

mod version_2;

use std::fmt::Debug;

use quorate::internal::{CopyMessage, Table, Ticket, TrialResult, decode_result, encode_result};
use quorate::{ClientError, NodeId};
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::{Index, LogId, Term, groups};
use quorate_partitioning::RangeId;
use quorate_partitioning::range_map::KeyRange;

use super::*;
use crate::catalog::{Edit, Listing, Member, Move, Operation, Row, Stage};
use crate::client::{COMMAND_PREFIX, QUERY_NAME};
use crate::command::{Command, SPAN_PREFIX, SpanCommand, Write};
use crate::descriptor::{Descriptor, RangeInfo};
use crate::identity::{Bootstrap, Founder, Identity};
use crate::layout::Layout;
use crate::message::{Body, Hello, Message, Note, Order};
use crate::page::Page;
use crate::replica_meta::{Birth, PendingSplit, ReplicaMeta};
use crate::request::{Extent, Outcome, Read, Request, Requester};

#[test]
fn entries_keep_their_format() {
    let write = Write {
        requester: Requester { node: 3, id: 4 },
        ticket: Ticket { sender: 5, number: 7, oldest: 6, stamp: 8 },
        key: "k".into(),
        command: "c".into(),
    };
    let sender = 5_u128.to_le_bytes();
    check(
        &Command::Writes { time: 300, writes: vec![write] },
        &[&[1, 0xac, 2, 1, 3, 4], &sender, &[7, 6, 8, 1, b'k', 1, b'c']],
    );
    check(&Command::Split { epoch: 5, key: "k".into(), child: 9 }, &[&[2, 5, 1, b'k', 9]]);
    assert_eq!(SPAN_PREFIX, [0xc1, 0xc1]);
    check(&SpanCommand::RaiseHorizon { horizon: 5 }, &[&[1, 5]]);
    check(&SpanCommand::Delete { end: Some("k".into()) }, &[&[2, 1, 1, b'k']]);
    check(&Command::SplitDone { epoch: 6 }, &[&[3, 6]]);
    check(&Command::Edits { edits: vec![Edit::Leave { node: 4 }] }, &[&[4, 1, 2, 4]]);
}

#[test]
fn edits_keep_their_format() {
    check(
        &Edit::Add { node: 4, address: "a".into(), former: "f".into() },
        &[b"\x01\x04\x01a\x01f"],
    );
    check(&Edit::Readmit { node: 4, address: "a".into(), number: 5 }, &[b"\x0b\x04\x01a\x05"]);
    check(&Edit::Remove { node: 4 }, &[&[3, 4]]);
    check(&Edit::Join { node: 4, number: 5, directory_id: 6, zone: None }, &[&[4, 4, 5, 6, 0]]);
    let step = Move { start: "k".into(), epoch: 5, to: 4, old: Some(VOTER) };
    check(&Edit::Move { step }, &[&[5, 1, b'k', 5, 4, 1, 1, 2]]);
    check(&Edit::Abort { start: "k".into(), epoch: 5 }, &[&[6, 1, b'k', 5]]);
    check(&Edit::Split { epoch: 5, key: "k".into() }, &[&[7, 5, 1, b'k']]);
    check(&Edit::Report { descriptor: descriptor() }, &[&[8], DESCRIPTOR]);
}

#[test]
fn rows_of_the_catalog_keep_their_format() {
    check(&Row::Counter { next_number: 9 }, &[&[1, 9]]);
    for (stage, kind) in [(Stage::Added, 1), (Stage::Leaving, 2), (Stage::Removed, 3)] {
        let zone = Some("z".to_owned());
        let member = Member { address: "a".into(), zone, directory_id: 6, number: 5, stage };
        check(&Row::Member { node: 4, member }, &[&[2, 4, 1, b'a', 1, 1, b'z', 6, 5, kind]]);
    }
    let replacement = Operation::Move { new: LEARNER, old: Some(VOTER), is_aborted: false };
    let operations: [(_, &[u8]); 5] = [
        (None, &[0]),
        (Some(replacement), &[1, 1, 4, 8, 1, 1, 2, 0]),
        (Some(Operation::Split { key: "k".into(), child: 9 }), &[1, 2, 1, b'k', 9]),
        (Some(Operation::EndSplit), &[1, 3]),
        (Some(Operation::AwaitParent), &[1, 4]),
    ];
    for (operation, bytes) in operations {
        let listing = Listing { descriptor: descriptor(), operation };
        check(&Row::Range { listing }, &[&[3], DESCRIPTOR, bytes]);
    }
}

#[test]
fn metas_and_identities_keep_their_format() {
    let meta = ReplicaMeta {
        number: 8,
        descriptor: descriptor(),
        applied: LogId { index: Index(20), term: Term(3) },
        split: Some(PendingSplit { child: 9, index: Index(19) }),
        time: 100,
        horizon: 50,
        space: 6,
        bytes: 70,
        birth: Some(Birth { last: LogId { index: Index(11), term: Term(2) }, voters: vec![VOTER] }),
        ..ReplicaMeta::default()
    };
    check(&meta, &[&[8], DESCRIPTOR, &[20, 3, 1, 9, 19, 100, 50, 6, 70, 1, 11, 2, 1, 1, 2]]);

    let founder = Founder { node: 4, directory_id: 6, address: "a".into(), zone: None };
    let identity = Identity {
        cluster: 90,
        name: Some(91),
        layout: Layout::hashed(64).with_replicas(5),
        directory_id: 6,
        number: 1,
        bootstrap: Some(Bootstrap { founders: vec![founder], places: vec![vec![4]] }),
    };
    check(&identity, &[&[90, 1, 91, 1, 64, 5, 0, 6, 1], &[1, 1, 4, 6, 1, b'a', 0, 1, 1, 4]]);
}

#[test]
fn rows_of_the_catalog_keep_their_keys() {
    let member =
        Member { address: "a".into(), zone: None, directory_id: 6, number: 5, stage: Stage::Added };
    let listing = Listing { descriptor: descriptor(), operation: None };
    assert_eq!(Row::Counter { next_number: 9 }.key(), [1]);
    assert_eq!(Row::Member { node: 258, member }.key(), [2, 0, 0, 1, 2]);
    assert_eq!(Row::Range { listing }.key(), [3, b'a']);
}

#[test]
fn the_table_of_a_range_keeps_its_answers_and_refusals() {
    let results = [Ok(Bytes::from("a")), Err(ClientError::Refused { reason: "r".into() })];
    let stored = [
        &[1, 2][..],
        &5_u128.to_le_bytes(),
        &[6, 1, 20, 2],
        b"\x07\x00\x01\x02\x00a",
        b"\x08\x01\x01\x04\x01\x0b\x01r",
        &[0],
    ];
    let mut written = Table::default();
    let mut read = Table::from_bytes(stored.concat().into()).unwrap();
    for (number, result) in (7..).zip(results) {
        let ticket = Ticket { sender: 5, number, oldest: 6, stamp: 9 };
        written.apply_once(ticket, 20, || Ok::<_, ()>(Some(encode_result(&result)))).unwrap();
        let repeat = read.apply_once(ticket, 21, || Err("it is applied again"));
        assert_eq!(repeat.unwrap().map(decode_result), Some(result));
    }
    assert_eq!(written.to_bytes(), stored.concat());
}

#[test]
fn layouts_keep_their_format_and_their_places() {
    check(&Layout::ordered(), &[&[0, 3, 0]]);
    #[cfg(feature = "transactions")]
    check(&Layout::ordered().for_state::<crate::transactions::Rows>(), &[&[0, 3, 1]]);
    assert_eq!(Layout::ordered().place(b"tea").unwrap(), "tea");

    let hashed = Layout::hashed(3);
    let hash = 0xb9fb_b2c1_0201_d480_u64.to_be_bytes();
    assert_eq!(hashed.place(b"tea").unwrap(), [&hash[..], b"tea"].concat());
    check(&hashed.keys_of(0), &[&[0, 1, 8], &[0x55; 8]]);
    check(&hashed.keys_of(1), &[&[8], &[0x55; 8], &[1, 8], &[0xaa; 8]]);
    check(&hashed.keys_of(2), &[&[8], &[0xaa; 8], &[0]]);
}

#[test]
fn frames_keep_their_format() {
    let frame = |body| Message { body, cluster: 90, number: 3, time: 100, leads: 7, program: 5 };
    let notes = Body::Notes { notes: vec![Note::FindRoute { key: "k".into() }] };
    check(&frame(notes), &[&[2, 1, 7, 1, b'k'], &[90, 3, 100, 7, 5]]);

    // A frame of Raft groups without letters, from a node whose disk fails.
    let empty: &[u8] = &[1, 0, 42, 0, 0, 0, 0, 0, 0, 0, 0];
    let message = groups::Message::from_bytes(empty.into()).unwrap();
    assert_eq!(message.to_string(), "DiskFails");
    check(&frame(Body::Groups { message }), &[&[1], empty, &[90, 3, 100, 7, 5]]);
}

#[test]
fn notes_keep_their_format() {
    let layout = Layout::ordered();
    let hello = Hello {
        directory_id: 9,
        layout,
        zone: Some("z".into()),
        founders: vec![2, 4],
        lowest_directory_id: Some(6),
        invited: Some(7),
    };
    check(&Note::Hello { hello }, &[&[1, 9, 0, 3, 0, 1, 1, b'z', 2, 2, 4, 1, 6, 1, 7]]);
    check(&Note::Invite { number: 7, layout }, &[&[2, 7, 0, 3, 0]]);
    let identity =
        Identity { cluster: 5, name: None, layout, directory_id: 9, number: 8, bootstrap: None };
    check(&Note::Welcome { identity }, &[&[3, 5, 0, 0, 3, 0, 9, 8, 0]]);
    check(&Note::Dismiss { number: 8, is_removed: true }, &[&[4, 8, 1]]);

    let ask = |request| Note::Request { id: 9, key: "k".into(), request };
    let ticket = Ticket { sender: 5, number: 7, oldest: 6, stamp: 8 };
    let write = ask(Request::Write { ticket, command: "c".into() });
    check(&write, &[&[5, 9, 1, b'k', 1], &5_u128.to_le_bytes(), &[7, 6, 8, 1, b'c']]);
    check(&ask(Request::Read { read: read() }), &[&[5, 9, 1, b'k', 2], READ]);
    let tell = |outcome| Note::Response { id: 9, outcome };
    check(&tell(Outcome::Done { result: "r".into() }), &[&[6, 9, 1, 1, b'r']]);
    check(&tell(Outcome::Unknown), &[&[6, 9, 2]]);
    check(&tell(Outcome::Again), &[&[6, 9, 3]]);

    check(&Note::Route { descriptor: descriptor(), is_leader: true }, &[&[8], DESCRIPTOR, &[1]]);
    check(&Note::Propose { edit: Edit::Leave { node: 4 } }, &[&[9, 2, 4]]);
    let order = Order { epoch: 5, operation: Operation::EndSplit };
    check(&Note::Order { start: "k".into(), order }, &[&[10, 1, b'k', 5, 3]]);
    let copy = Note::Copy { from: 4, to: 5, message: CopyMessage::Done { copy: 7 } };
    check(&copy, &[&[11, 4, 5, 3], &7_u64.to_le_bytes()]);
}

#[test]
fn the_requests_of_clients_and_their_answers_keep_their_format() {
    let key = Bytes::from("k");
    assert_eq!(COMMAND_PREFIX, [0xc1, 0xc1]);
    check(&(key.clone(), Bytes::from("c")), &[b"\x01k\x01c"]);
    assert_eq!(QUERY_NAME, "quorate-shards");
    check(&(key.clone(), read()), &[b"\x01k", READ]);
    check(&Extent::StaleKey { max_age_micros: 300 }, &[&[2, 0xac, 2]]);
    check(&Extent::Scan { end: Some("z".into()), max_keys: 9 }, &[&[3, 1, 1, b'z', 9]]);
    check(&Extent::Ranges, &[&[4]]);
    check(&Extent::Catalog, &[&[5]]);

    // A scan is answered with a page and the horizon, and a span command with its next key.
    let page = Page { items: vec![(key.clone(), Bytes::from("a"))], next: Some("n".into()) };
    check(&(page, Varint(9_u64)), &[b"\x01\x01k\x01a\x01\x01n\x09"]);
    check(&Some(key), &[b"\x01\x01k"]);
    let nodes = vec![NodeId(4), NodeId(6)];
    let range = RangeInfo { id: RangeId(2), keys: descriptor().keys, nodes, is_changing: true };
    check(&List(vec![range]), &[&[1, 2, 1, b'a', 1, 1, b'z', 2, 4, 6, 1]]);
}

#[track_caller]
fn check<T: Wire + PartialEq + Debug>(value: &T, parts: &[&[u8]]) {
    let stored = Bytes::from(parts.concat());
    assert_eq!(value.to_bytes(), stored);
    assert_eq!(T::from_bytes(stored).as_ref(), Ok(value));
}

fn descriptor() -> Descriptor {
    let keys = KeyRange { start: "a".into(), end: Some("z".into()) };
    Descriptor { id: 2, keys, epoch: 5, voters: vec![VOTER], others: vec![LEARNER] }
}

fn read() -> Read {
    Read { name: "n".into(), query: "q".into(), extent: Extent::Key }
}

const READ: &[u8] = b"\x01n\x01q\x01";
const DESCRIPTOR: &[u8] = &[2, 1, b'a', 1, 1, b'z', 5, 1, 1, 2, 1, 4, 8];
const VOTER: ReplicaId = ReplicaId { node: 1, number: 2 };
const LEARNER: ReplicaId = ReplicaId { node: 4, number: 8 };
