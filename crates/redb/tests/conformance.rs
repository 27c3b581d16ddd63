//! The formats of a state on disk. A format never changes: a new version of the crates still reads
//! the files in `tests/vectors`.
//!
//! All files are from the node of [`written`]. Each line has an offset and up to 32 bytes, both
//! hexadecimal. Missing lines are zeros. The files that end in 2 have the request as an idempotency
//! key.

use std::fs;
use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};
use quorate::RequestKey;
use quorate::quorate_consensus::raft::Record;
use quorate::simulated::Message;
use quorate::store::{Order, Store as _};
use quorate_core::Wire as _;
use quorate_redb::Redb;

use crate::lockstep::Cluster;
use crate::site::Command::Add;
use crate::site::{ListNode, Site};

fn from_hex(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    let starts = (0..digits.len()).step_by(2);
    starts.map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

fn vector(name: &str) -> Vec<u8> {
    let path = format!("{}/tests/vectors/{name}", env!("CARGO_MANIFEST_DIR"));
    let mut bytes = Vec::new();
    for line in fs::read_to_string(path).unwrap().lines() {
        let (offset, data) = line.split_once(' ').unwrap();
        bytes.resize(usize::from_str_radix(offset, 16).unwrap(), 0);
        bytes.extend(from_hex(data));
    }
    bytes
}

/// Returns a sole node with two values, the second from the request [`KEY`], and with a marker.
fn written() -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.add(1, 3);
    let now = cluster.now;
    let node = cluster.node(1);
    drop(node.application.write_once(&mut node.relay, now, KEY, &Add(0)));
    cluster.run(2);
    cluster.compact(1);
    cluster
}

async fn assert_has_written_state(node: &ListNode) {
    assert_eq!(node.write_once(KEY, Add(0)).await, Ok(2));
    let values = node.read(|data| Vec::from_iter(data.with_prefix([0]).map(|(_, value)| value)));
    assert_eq!(values.await.unwrap(), [vec![0xab; 3], vec![]]);
}

#[test]
fn the_root_the_marker_and_the_backup_have_their_stored_bytes() {
    let mut cluster = written();
    let now = cluster.now;
    let node = cluster.node(1);
    let root = node.store.lock().pairs[&[0][..]].clone();
    let marker = node.records.iter().rev().find_map(|record| match record {
        Record::SnapshotChunk { data, .. } => Some(data.clone()),
        _ => None,
    });
    let mut backup = node.application.backup(&mut node.relay, now);
    cluster.run(1);
    let backup = backup.try_recv().unwrap().unwrap().unwrap();
    assert_eq!(root, vector("root_2"));
    assert_eq!(marker.unwrap(), vector("marker_1"));
    assert_eq!(backup, vector("backup_2"));
}

#[tokio::test]
async fn the_stored_backup_is_restored() {
    for name in ["backup_1", "backup_2"] {
        let site = Site::new();
        quorate::restore(&site.config(1), &vector(name)[..]).unwrap();
        assert_has_written_state(&site.start(1).await).await;
    }
}

#[tokio::test]
async fn the_stored_database_has_its_pairs_and_serves_a_node() {
    let site = Site::new();
    // The restore provides a log that fits. Without its file, nothing is imported.
    quorate::restore(&site.config(1), &vector("backup_1")[..]).unwrap();
    fs::remove_file(site.path("1/main/RESTORED")).unwrap();
    fs::write(site.path("1/main/state.db"), vector("state_db_1")).unwrap();
    let mut store = Redb::new();
    store.open(&site.path("1/main")).unwrap();
    let mut pairs = Vec::new();
    let scan =
        store.view().unwrap().scan(&[][..]..&[255][..], Order::Ascending, &mut |key, value| {
            pairs.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        });
    scan.unwrap();
    drop(store);
    let expected = [
        (vec![0], vector("root_1")),
        (from_hex("01 0000000000000000 0000000000000001"), vec![0xab; 3]),
        (from_hex("01 0000000000000000 0000000000000002"), vec![]),
    ];
    assert_eq!(pairs, expected);
    assert_has_written_state(&site.start(1).await).await;
}

#[test]
fn a_database_with_one_slot_of_a_later_version_is_refused() {
    let mut file = vector("state_db_1");
    file[7] = b'2';
    let checksum = crc32fast::hash(&file[..528]);
    file[528..532].copy_from_slice(&checksum.to_le_bytes());
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("state.db"), file).unwrap();
    let error = Redb::new().open(directory.path()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::Unsupported);
    assert_eq!(error.to_string(), "the file has version 2");
}

#[test]
fn the_messages_of_a_copy_have_their_stored_bytes() {
    let rows = [
        (
            "00 0700000000000000 0001000000000000 8008",
            "PieceRequest { copy: 7, offset: 256, max_bytes: 1024 }",
        ),
        (
            "01 0700000000000000 0001000000000000 0900000000000000 01 03746561",
            r#"Piece { copy: 7, offset: 256, last: Index(9), is_last: true, data: b"tea" }"#,
        ),
        ("02 0700000000000000 0001000000000000", "Gone { copy: 7, offset: 256 }"),
        ("03 0700000000000000", "Done { copy: 7 }"),
        ("04 0700000000000000", "InMemory { copy: 7 }"),
    ];
    for (body, fields) in rows {
        // The cluster 5, and the kind 9.
        let stored = Bytes::from(from_hex(&format!("0500000000000000 09 {body}")));
        let message = Message::decode(&mut stored.clone()).unwrap();
        assert!(format!("{message:?}").contains(fields), "{message:?}");
        let mut encoded = BytesMut::new();
        message.encode(&mut encoded);
        assert_eq!(encoded, stored);
    }
}

const KEY: RequestKey = RequestKey { client: 7, number: 1 };
