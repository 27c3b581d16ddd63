//! The stored bytes of format version 1. Never change them: add a version.

use std::fmt::Display;

use quorate_core::{Bytes, Instant, NodeId, Wire};
use quorate_replication::Copies;
use quorate_replication::leaderless::{Condition, Config, Context, Message, Record, Store};

use super::cluster::encode;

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

fn read<T: Display + Wire>(lines: &str) -> Vec<T> {
    let read_line = |line: &str| {
        let (hex, text) = line.split_once(' ').unwrap();
        let bytes = from_hex(hex);
        let value = T::decode(&mut bytes.clone()).unwrap();
        assert_eq!(value.to_string(), text);
        assert_eq!(encode(&value), bytes);
        for length in 0..bytes.len() {
            assert!(T::decode(&mut bytes.slice(..length)).is_err(), "{text}");
        }
        value
    };
    lines.lines().map(read_line).collect()
}

fn from_hex(hex: &str) -> Bytes {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}
