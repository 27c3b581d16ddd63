//! The stored bytes of format version 1. Never change them: add a version.

use std::fmt::Display;

use quorate_core::{Instant, NodeId, Wire};
use quorate_replication::Copies;
use quorate_replication::leaderless::{Condition, Config, Context, Layout, Message, Record, Store};

use super::cluster::{Cluster, encode, ids, placement};
use crate::conformance::{from_hex, reread};

#[test]
fn stored_messages_keep_their_meaning() {
    assert_eq!(read::<Message>(include_str!("../vectors/store_messages_1")).len(), 23);
}

#[test]
fn a_stored_log_and_a_stored_context_keep_their_meaning() {
    let records = read::<Record>(include_str!("../vectors/store_records_1"));
    let now = Instant::default();
    let mut store =
        Store::new(Config::new(NodeId(1), [1, 2].map(NodeId)), records, 0, now).unwrap();
    let status = store.status();
    assert_eq!((status.condition, status.keys, status.tombstones), (Condition::Complete, 2, 0));
    assert_eq!(store.peek(b"p").values, ["in parts"]);
    assert_eq!(store.peek(b"k").values, ["red"]);
    let stored = from_hex("0101070000000000000002340a9a47f91e7367");
    let seen = Context::from_bytes(&stored).unwrap();
    assert_eq!(store.peek(b"k").seen.to_bytes(), stored);
    assert!(Context::from_bytes(&[&[2], &stored[1..]].concat()).is_err(), "a later version");
    store.replace(now, "k".into(), Some("blue".into()), seen, Copies::One).unwrap();
    assert_eq!(store.peek(b"k").values, ["blue"]);
}

#[test]
fn the_conditions_of_a_replica_keep_their_meaning() {
    for (byte, condition) in [("00", Condition::Refilling), ("02", Condition::Outdated)] {
        let record = reread::<Record>(&format!("0101 01 {byte} 0700000000000000 02 01 0103"));
        assert_eq!(record.to_string(), format!("{condition} floor=2 epochs=3"));
    }
}

#[test]
fn the_records_of_a_repair_keep_their_meaning() {
    let identity = "0105 01 00 0700000000000000 02 02 0103 0204";
    let evidence = "01 02 01 0800000000000000 01 02 03 01 0900000000000000";
    for (hex, text) in [
        (&*format!("{identity} {evidence}"), "refilling quarantined floor=2 epochs=3,4"),
        ("0106 09 01 03 656e64", "set aside 3 bytes at 9"),
        ("0107 38f49376b5936afa 931439dc29263879", "discarded"),
        ("0108 02", "went back witness=n2"),
    ] {
        assert_eq!(reread::<Record>(hex).to_string(), text);
    }
}

#[test]
fn layouts_and_scans_keep_their_meaning() {
    let members = "02 0100 0201";
    let current = "0101 01 00 00 01 00 0101";
    let target = "020102 01 00 00 02 00 0101 016b 0102";
    let stored = format!("01 01 00 {members} {current} 00 01 01 {target} 00");
    let mut layout = Layout::new(ids("1"));
    layout.move_to(placement(":1 k:2")).unwrap();
    assert_eq!(encode(&layout), from_hex(&stored));

    for (hex, text) in [
        (&*format!("010a 01 0100000000000000 00 {stored}"), "layout 1 former=0"),
        ("0109 01 03 0700000000000000 02 01 0103 000000 05 03", "no member floor=2 epochs=3"),
    ] {
        assert_eq!(reread::<Record>(hex).to_string(), text);
    }

    let header = "01 0100000000000000 0200000000000000 00";
    for (hex, text) in [
        ("09 0700000000000000 05 0800000000000000", "Open layout=5"),
        (&format!("0a 0700000000000000 {stored}"), "Layout 1"),
        ("07 00 01 11", "Copied"),
        ("07 00 01 12 03 0161 01 017a 01 0a 01 0900000000000000", "Scan except=1"),
        ("07 00 01 13 03 01 016d 01 0900000000000000 00", "Scanned items=0 lacking=1"),
    ] {
        assert_eq!(reread::<Message>(&format!("{header} {hex}")).to_string(), text);
    }
}

#[test]
fn a_stored_register_keeps_its_meaning() {
    let promise = "0200000000000000 0700000000000000";
    let stored = from_hex(&format!("70617801 {promise} 01 {promise} 00 03 726564"));
    let mut cluster = Cluster::new(1);
    cluster.request(1, |store, now| store.put(now, "k".into(), stored, Copies::One)).unwrap();
    assert_eq!(cluster.prepare(1).unwrap().values, ["red"]);
}

fn read<T: Display + Wire>(lines: &str) -> Vec<T> {
    let read_line = |line: &str| {
        let (hex, text) = line.split_once(' ').unwrap();
        let value = reread::<T>(hex);
        assert_eq!(value.to_string(), text);
        value
    };
    lines.lines().map(read_line).collect()
}
