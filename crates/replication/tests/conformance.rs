//! The stored bytes of format version 1. Never change them: add a version.

use std::fmt::Debug;

use quorate::internal::{decode_value, encode_value};
use quorate::replication::simulated::Packet;
use quorate_core::{Bytes, BytesMut, Storage as _, Wire};
use quorate_replication::primary::{Index, LogStore, Message, Record, Roles};
use quorate_replication::{Copies, NodeId};
use quorate_sim::Disk;
use quorate_wal::Wal;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::Cluster;
use crate::log_store::{Writer, entries, position};

/// Returns two replicas in sync, of which n1 is the primary.
pub(crate) fn story_with_every_message() -> Cluster {
    let mut cluster = Cluster::with(2, |config| config.max_push_bytes = 1024);
    cluster.append(1, &"x".repeat(1026), Copies::All);
    cluster.isolate(1);
    cluster.append(1, "old", Copies::One);
    cluster.run(6);
    cluster.append(2, "new", Copies::All);
    cluster.cut.clear();
    cluster.run(1);
    cluster.command(2, |replica, now| replica.compact(now, Index(2)));
    cluster.wipe(1);
    cluster.start(1);
    cluster.command(2, |replica, now| replica.transfer(now, NodeId(1))).unwrap();
    cluster
}

#[test]
fn stored_messages_keep_their_meaning() {
    let lines = include_str!("vectors/messages_1").lines();
    assert_eq!(lines.clone().count(), 13);
    for line in lines {
        let (hex, text) = line.split_once(' ').unwrap();
        assert_eq!(reread::<Message>(hex).to_string(), text);
    }
}

#[test]
fn the_flags_of_messages_keep_their_meaning() {
    let cases = [
        ("01 0302 04 050607 0209 00 08 02", "Pull received=9@2 durable=8 busy"),
        ("01 0302 04 050607 0209 04 08 01", "Pull received=9@2 durable=8 partial=4 incomplete"),
        ("01 0302 04 050607 0209 00 08 07", "Pull received=9@2 durable=8 full"),
        ("01 0302 09 05 0209 01 00", "Last 9@2 in doubt"),
        ("01 0302 09 05 0209 02 01", "Last 9@2 complete, hears the primary"),
    ];
    for (hex, text) in cases {
        assert_eq!(reread::<Message>(hex).to_string(), text);
    }
}

#[test]
fn the_messages_of_a_mending_keep_their_meaning() {
    let cases = [
        ("01 0302 0c 0209 04", "Need 9@2 offset=4"),
        ("01 0302 0d 0209 07 04 02 6162", "Copy 9@2 bytes 4..6 of 7"),
    ];
    for (hex, text) in cases {
        assert_eq!(reread::<Message>(hex).to_string(), text);
    }
}

#[test]
fn the_file_with_the_commit_has_the_documented_bytes() {
    let mut cluster = Cluster::new(1);
    for _ in 0..3 {
        cluster.append(1, "a", Copies::One);
    }
    cluster.start(1);

    let slot = from_hex(
        "434f4d4d49540001 0200000000000000 0100000000000000 0300000000000000 0200000000000000 \
         80b0da1d6f81edd3",
    );
    let file = cluster.disks[&1].content("COMMIT").unwrap();
    assert_eq!(file[..48], slot[..]);
    assert_eq!(file[4096..4105], b"COMMIT\0\x01\x01"[..]);
}

#[test]
fn the_packets_of_a_hosted_replica_keep_their_meaning() {
    let of_register = format!("01 01010000 {} 0102000000000000", "00".repeat(33));
    let cases = [
        ("00 01 0302 0a 0209", "Yield last=9@2"),
        (&of_register, "register: Meet Empty promised=0.n0 accepted=0.n0"),
    ];
    for (hex, text) in cases {
        let packet = reread::<Packet>(&format!("0700000000000000 {hex}"));
        assert_eq!(packet.to_string(), text);
        assert!(format!("{packet:?}").starts_with("Packet { log_id: 7,"), "{packet:?}");
    }
}

/// An external authority stores roles, including their private fields.
#[test]
fn values_keep_their_serde_names() {
    #[track_caller]
    fn check<T: Debug + DeserializeOwned + PartialEq + Send + Serialize>(value: T, stored: &[u8]) {
        assert_eq!(encode_value(&value).unwrap(), stored);
        assert_eq!(decode_value(stored), Ok(value));
    }
    check(
        reread::<Roles>("01 0700000000000000 0800000000000000 04 03 01 0101 020102"),
        b"\x87\xa7version\x04\xaageneration\x03\xa7primary\x01\xa7in_sync\x91\x01\xa8replicas\
          \x92\x01\x02\xa6log_id\x07\xa5claim\x08",
    );
    check(position(9, 2), b"\x82\xaageneration\x02\xa5index\x09");
    let copies = [Copies::One, Copies::Quorum, Copies::All, Copies::Number(2)];
    check(copies, b"\x94\xa3One\xa6Quorum\xa3All\x81\xa6Number\x02");
}

/// Reads a value, and checks that it is written in the same way, and that no prefix is read.
#[track_caller]
pub(crate) fn reread<T: Wire>(hex: &str) -> T {
    let bytes = from_hex(hex);
    let value = T::decode(&mut bytes.clone()).unwrap();
    let mut out = BytesMut::new();
    value.encode(&mut out);
    assert_eq!(out, bytes);
    for length in 0..bytes.len() {
        assert!(T::decode(&mut bytes.slice(..length)).is_err(), "{length} bytes of {hex}");
    }
    value
}

pub(crate) fn from_hex(text: &str) -> Bytes {
    let digits = text.replace(' ', "");
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

#[test]
fn the_state_of_the_files_has_the_documented_bytes() {
    let disk = Disk::new();
    let mut writer = Writer::open(&disk);
    writer.append(Record::Identity { log_id: 9 });
    writer.append(Record::Reset { boundary: position(4, 1) });
    writer.append(entries(5..7, 2, 1));
    writer.append(Record::Complete);
    writer.append(entries(7..9, 2, 1));
    writer.write(Record::Compact { first: Index(6) }).unwrap();
    drop(writer);

    let (wal, _) = Wal::open_on(disk.clone(), LogStore::config()).unwrap();
    let state =
        b"PRIMARY\x01\x09\0\0\0\0\0\0\0\x01\xfc\xff\xff\xff\xff\xff\xff\xff\x01\x04\x01\x02\x06";
    assert_eq!(wal.state(), state[..]);
    assert_eq!(wal.read(quorate_wal::Index(4)).unwrap().unwrap(), [7][..]);
    drop(wal);
    let replayed: Vec<_> = Writer::open(&disk).store.replay().map(Result::unwrap).collect();
    let expected = [
        Record::Identity { log_id: 9 },
        Record::Reset { boundary: position(5, 2) },
        Record::Stored { last: position(8, 2) },
        Record::Complete,
    ];
    assert_eq!(replayed, expected);
}
