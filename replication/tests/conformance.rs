//! The stored bytes of format version 1. Never change them: add a version.

use quorate_core::{Bytes, BytesMut, Storage as _, Wire as _};
use quorate_replication::primary::{Index, LogStore, Message, Record};
use quorate_replication::{Copies, NodeId};
use quorate_sim::Disk;
use quorate_wal::Wal;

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
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Bytes = (0..hex.len()).step_by(2).map(byte).collect();
        let message = Message::decode(&mut bytes.clone()).unwrap();
        assert_eq!(message.to_string(), text);
        let mut out = BytesMut::new();
        message.encode(&mut out);
        assert_eq!(out, bytes);
        for length in 0..bytes.len() {
            assert!(Message::decode(&mut bytes.slice(..length)).is_err(), "{text}");
        }
    }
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
