//! The bytes of entries, snapshots and the status, with the fields that no story in
//! `tests/conformance.rs` writes. They never change.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::num::NonZeroU32;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{NodeId, Wall, Wire};

use crate::codec::decode_reply;
use crate::engine::node::start::{PROTOCOL, SHARDED_PROTOCOL};
use crate::engine::protocol::batch::{Batch, Write};
use crate::engine::protocol::calls::Answer;
use crate::engine::protocol::entry::{Entry, Member, Stamp};
use crate::engine::protocol::header::{Header, Label};
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::keys::{Claim, KeyLimits, KeyTable};
use crate::engine::protocol::requests::{Group, Key, Request, Requests};
use crate::engine::server::service::value_of;
use crate::engine::state::tables::Tables;
use crate::{Health, RequestKey, Status};

#[test]
fn entries_keep_their_bytes() {
    let key = key(Group::Node, 5, 7, 6);
    let member = |member| Entry::Member(key, member);
    let write = Write { number: 6, stamp: Index(9), command: "c".into() };
    let batch = Batch { client: 8, oldest: 4, writes: vec![write] };
    let count = NonZeroU32::new(300).unwrap();
    let cases = [
        (Entry::Write(key, "c".into()), "80 5 0 7 6 63"),
        (Entry::Write(self::key(Group::Client, 5, 7, 6), "c".into()), "81 5 0 7 6 63"),
        (member(Member::new(NodeId(2), false, "a".into())), "82 5 0 7 6 2 00 0161"),
        (member(Member::new(NodeId(2), true, "a".into())), "82 5 0 7 6 2 01 0161"),
        (member(Member::reader(NodeId(2), "a".into())), "82 5 0 7 6 2 02 0161"),
        (Entry::Cluster(9), "83 9"),
        (Entry::Restored { identity: recovered(), micros: 4 }, &format!("84 {RECOVERED} 4")),
        (Entry::MaxClients(key, count), "85 5 0 7 6 2c010000"),
        (Entry::Batch(key, batch), "86 5 0 7 6 8 0 4 01 02 09 0163"),
        (Entry::Version2(key), "87 5 0 7 6"),
        (Entry::Clock(Stamp { time: Wall(3), after: Index(2) }), "88 3 2"),
        (Entry::KeyedWrite { key, claim: CLAIM, command: "c".into() }, "89 5 0 7 6 4 0 09 01 8 63"),
        (Entry::KeyLimits(key, KeyLimits::new(Duration::from_nanos(3), 2)), "8a 5 0 7 6 3 2"),
        (Entry::Foreign("\x7fc".into()), "7f63"),
    ];
    for (entry, stored) in cases {
        check(&entry, stored);
    }
}

#[test]
fn the_headers_of_snapshots_keep_their_bytes() {
    let members = BTreeMap::from([(NodeId(2), Member::new(NodeId(2), true, "a".into()))]);
    let first =
        Header { members: members.clone(), ..Label::of(Identity::computed(9)).into_header() };
    let label = Label { identity: recovered(), addresses: [(NodeId(4), "b".into())].into() };
    let second = Header { label, members, max_clients: 300 };
    let cases = [
        (first, "01 9 01 2 01 0161"),
        (second, &format!("02 {RECOVERED} ac02 01 4 0162 01 2 01 0161")),
    ];
    for (header, rest) in cases {
        let mut stored = Bytes::from([&b"quorate"[..], &from_hex(rest)].concat());
        // Version 1 is only read.
        if header.label.identity.is_random() {
            let mut out = BytesMut::new();
            header.encode(&mut out);
            assert_eq!(out, stored);
        }
        assert_eq!(Header::decode(&mut stored), Ok(Some(header)));
    }
}

#[test]
fn the_table_of_requests_keeps_its_bytes() {
    let mut requests = Requests::default();
    requests.store(key(Group::Node, 5, 7, 6), None);
    requests.store(key(Group::Client, 4, 9, 8), Some("a".into()));
    let senders = "00 5 0 06 00 01 07 00 00  01 4 0 08 01 01 09 01 01 0161";
    check(&requests, &format!("02 {senders}"));

    requests.store_remote(key(Group::Remote, 3, 11, 10), Some("b".into()), Index(20));
    requests.floor = Index(12);
    check(&requests, &format!("03 {senders}  02 3 0 0a 02 14 01 0b 02 01 0162  0c"));
}

#[test]
fn the_clock_and_the_idempotency_keys_keep_their_bytes() {
    let mut keys = KeyTable::default();
    keys.set_limits(KeyLimits::new(Duration::from_nanos(3), 2));
    keys.insert(CLAIM, Some(b"a"), Index(20));
    keys.start_retention(Index(20), Wall(6));
    keys.insert(Claim { client: 5, number: 0, fingerprint: None }, None, Index(21));
    let tables = Tables { time: Wall(7), keys: keys.stored().clone(), ..Tables::default() };

    let pages = "00 01 6 14 01 4 0 09 01 8 01 0161  01 00 15 01 5 0 00 00 00";
    let mut stored = from_hex(&format!("ff636c6f636b 7 3 2 02 {pages} 00"));
    let mut out = BytesMut::new();
    Tables::encode(tables.time, &tables.keys, &tables.requests, &mut out);
    assert_eq!(out, stored);
    assert_eq!(Tables::decode(&mut stored), Ok(tables));
}

#[test]
fn the_hashes_of_a_key_and_of_its_command_never_change() {
    #[derive(serde::Serialize)]
    enum Command {
        Pay { to: String, amounts: Vec<u64>, tip: Option<u8> },
    }
    let command = Command::Pay { to: "ada".into(), amounts: vec![1, 2], tip: None };
    let client = 0xba78_16bf_8f01_cfea_4141_40de_5dae_2223;
    let expected = Claim { client, number: 0, fingerprint: Some(18_089_813_214_338_217_150) };
    assert_eq!(RequestKey::from("abc").claim(&command), expected);
}

#[test]
fn the_numbers_in_a_hello_never_change() {
    assert_eq!(PROTOCOL.to_le_bytes(), *b"quorate1");
    assert_eq!(SHARDED_PROTOCOL.to_le_bytes(), *b"quorshd1");
}

/// Both files have the same statuses: one with every field and reason, and one for each further
/// role. This test must also pass after a field was added.
#[test]
fn stored_statuses_are_read() {
    for (status, sent) in stored_statuses() {
        assert_eq!(decode_reply::<Status>(&sent).unwrap(), status);
    }
}

/// A new field needs a new pair of files.
#[test]
fn statuses_are_written_as_the_stored_ones() {
    let (statuses, sent): (Vec<Status>, Vec<Bytes>) = stored_statuses().unzip();
    let json: serde_json::Value = serde_json::from_str(STATUS_JSON).unwrap();
    assert_eq!(serde_json::to_value(&statuses).unwrap(), json);
    for (status, value) in statuses.iter().zip(sent) {
        assert_eq!(value_of(Index::ZERO, status), Ok(Answer::Value { index: Index::ZERO, value }));
    }
}

#[test]
fn the_time_of_the_creation_keeps_its_names() {
    let json: serde_json::Value = serde_json::from_str(STATUS_JSON).unwrap();
    let mut stored = json[0].clone();
    stored["created_at"] = serde_json::json!({"secs_since_epoch": 7, "nanos_since_epoch": 8});
    let status: Status = serde_json::from_value(stored.clone()).unwrap();
    assert_eq!(serde_json::to_value(&status).unwrap(), stored);
}

#[test]
fn the_health_keeps_its_names() {
    let health = Health { is_live: true, is_ready: false, reason: Some("r".to_owned()) };
    let value = Bytes::from_static(b"\x83\xa7is_live\xc3\xa8is_ready\xc2\xa6reason\xa1r");
    assert_eq!(decode_reply::<Health>(&value).unwrap(), health);
    assert_eq!(value_of(Index::ZERO, &health), Ok(Answer::Value { index: Index::ZERO, value }));
}

fn stored_statuses() -> impl Iterator<Item = (Status, Bytes)> {
    let statuses: Vec<Status> = serde_json::from_str(STATUS_JSON).unwrap();
    let lines = include_str!("../../tests/vectors/status_1").lines();
    assert_eq!(lines.clone().count(), statuses.len());
    statuses.into_iter().zip(lines.map(from_hex))
}

const fn key(group: Group, sender: u128, number: u64, oldest: u64) -> Key {
    Key { request: Request { group, sender, number }, oldest }
}

/// Returns the identity of a named cluster after two recoveries.
pub(crate) fn recovered() -> Identity {
    Identity::draw(5, Some(6)).successor(7, None).successor(8, None)
}

/// Checks that `value` is written as `hex`, and read from it.
#[track_caller]
pub(crate) fn check<T: Wire + PartialEq + Debug>(value: &T, hex: &str) {
    let mut stored = from_hex(hex);
    let mut out = BytesMut::new();
    value.encode(&mut out);
    assert_eq!(out, stored, "{value:?}");
    assert_eq!(T::decode(&mut stored).as_ref(), Ok(value));
    assert!(stored.is_empty(), "{value:?}");
}

/// Reads words of hexadecimal digits. A single digit stands for a little-endian `u64`.
pub(crate) fn from_hex(text: &str) -> Bytes {
    let widen = |word: &str| match word.len() {
        1 => format!("0{word}00000000000000"),
        _ => word.to_owned(),
    };
    let digits: String = text.split_whitespace().map(widen).collect();
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// The bytes of [`recovered`].
pub(crate) const RECOVERED: &str = "8 03 01 6 02 7 5";
const CLAIM: Claim = Claim { client: 4, number: 9, fingerprint: Some(8) };
const STATUS_JSON: &str = include_str!("../../tests/vectors/status_1.json");
