//! Emptied, full, failing, corrupt and outdated disks.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use mini_cassandra::client::Query;
use quorate_systems::DiskFault;

use crate::kit::{ALL, COUNT, Cassandra, ONE, QUORUM, assert_like, eventually, insert};

#[tokio::test]
async fn an_emptied_node_forwards_and_never_answers_from_its_own_copy() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    cassandra.run_only(&[1, 3]).await;
    cassandra.rows(1, QUORUM, &insert(1, 1, "a")).await;
    cassandra.wipe(3);
    cassandra.cluster.kill(1);
    cassandra.restart(3);
    assert_like(cassandra.error(3, ONE, "DESCRIBE KEYSPACES").await, "0x1002 .. n1 is not");

    // n2 has missed the row, so n2 and n3 must not form a quorum.
    cassandra.restart(2);
    cassandra.wait_for_rows(3, ONE, COUNT, &["0"]).await;
    cassandra.wait_for_rows(2, ONE, COUNT, &["0"]).await;
    for id in [2, 3] {
        assert_like(cassandra.error(id, QUORUM, COUNT).await, "0x1000");
    }
    assert_like(cassandra.get(3, "/readyz").await, "503 .. n1 is not connected");
    cassandra.rows(3, ONE, &insert(2, 1, "b")).await;
    assert_eq!(cassandra.rows(3, ONE, "SELECT v FROM ks.t").await, ["b"]);
    // n3 has also lost its votes.
    assert_like(cassandra.error(2, ONE, "DROP TABLE ks.t").await, "0x1001 .. needs a majority");

    cassandra.restart(1);
    cassandra.wait_until_whole().await;
    cassandra.wait_for_rows(3, ONE, COUNT, &["2"]).await;
    cassandra.run_only(&[3]).await;
    assert_eq!(cassandra.rows(3, ONE, COUNT).await, ["2"]);
}

#[tokio::test]
async fn a_node_with_a_full_disk_forwards_and_catches_up() {
    let cassandra = Cassandra::with_timeout(3, "3000", &[]).await;
    let switch = cassandra.cluster.directory(1).join(DiskFault::Full.file_name());
    fs::write(&switch, "").unwrap();
    for row in 0..3 {
        cassandra.rows(1, QUORUM, &insert(1, row, "")).await;
    }
    assert_eq!(cassandra.rows(1, QUORUM, COUNT).await, ["3"]);
    assert_like(cassandra.get(1, "/readyz").await, "503 .. the disk is full");
    cassandra.rows(2, ONE, "CREATE TABLE ks.new (k int PRIMARY KEY)").await;
    cassandra.wait_for_rows(1, QUORUM, "SELECT * FROM ks.new", &[]).await;

    fs::remove_file(switch).unwrap();
    cassandra.wait_until_whole().await;
    cassandra.wait_for_rows(1, ONE, COUNT, &["3"]).await;
}

#[tokio::test]
async fn an_only_node_with_a_full_disk_refuses_writes_and_serves_reads() {
    let cassandra = Cassandra::with_timeout(1, "2000", &[]).await;
    cassandra.rows(1, ONE, &insert(1, 1, "a")).await;
    let switch = cassandra.cluster.directory(1).join(DiskFault::Full.file_name());
    fs::write(&switch, "").unwrap();
    assert_like(cassandra.error(1, ONE, &insert(2, 1, "unknown")).await, "0x1100");
    assert_like(cassandra.error(1, ONE, &insert(1, 1, "refused")).await, "0x1001 .. full");
    assert_eq!(cassandra.rows(1, ONE, "SELECT v FROM ks.t WHERE k = 1").await, ["a"]);
    fs::remove_file(switch).unwrap();
    cassandra.wait_for_rows(1, ONE, &insert(1, 1, "b"), &[]).await;
}

#[tokio::test]
async fn a_truncation_frees_a_full_disk() {
    let cassandra = Cassandra::with_timeout(1, "2000", &[]).await;
    let directory = cassandra.cluster.directory(1);
    let large = |key| insert(key, 1, &"x".repeat(900_000));
    cassandra.create("kept", 1).await;
    cassandra.wait_for_rows(1, ONE, &large(0).replace("ks.t", "kept.t"), &[]).await;
    for key in 0..24 {
        cassandra.wait_for_rows(1, ONE, &large(key), &[]).await;
    }

    fs::write(directory.join(DiskFault::NearlyFull.file_name()), "").unwrap();
    assert_like(cassandra.error(1, ONE, &large(24)).await, "0x1100");
    assert_like(cassandra.error(1, ONE, &large(25)).await, "0x1001 .. truncate");

    cassandra.rows(1, ONE, "TRUNCATE ks.t").await;
    eventually(async || !directory.join("rows").join(SEGMENT).exists()).await;
    cassandra.wait_for_rows(1, ONE, "SELECT k FROM kept.t", &["0"]).await;
}

#[tokio::test]
async fn a_failing_disk_ends_its_node_without_an_acknowledgement() {
    let cassandra = Cassandra::start(1, &[]).await;
    fs::write(cassandra.cluster.directory(1).join(DiskFault::Failing.file_name()), "").unwrap();
    assert!(cassandra.run(1, &Query::new(ONE, insert(1, 1, "a"))).await.is_err());
    cassandra.wait_for_report(1, "injected failure").await;
}

#[tokio::test]
async fn a_log_that_has_lost_its_end_needs_the_operator() {
    let mut cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, &insert(1, 1, "kept")).await;
    let mut older = copy(&cassandra.cluster.directory(1).join("rows"));
    older.retain(|(path, _)| path.extension().is_some_and(|it| it == "wal"));
    cassandra.rows(1, ONE, &insert(1, 2, "lost")).await;
    assert!(cassandra.cluster.stop(1));
    restore(older);
    assert_like(cassandra.cluster.start(1, &[]).unwrap_err(), "rows .. lost its end");
    cassandra.cluster.start(1, &["--accept-lost-records"]).unwrap();
    cassandra.wait_for_rows(1, ONE, "SELECT v FROM ks.t", &["kept"]).await;
}

#[tokio::test]
async fn an_old_copy_of_a_store_is_reported_and_refilled() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    let store = cassandra.cluster.directory(2).join("rows");
    assert!(cassandra.cluster.stop(2));
    let older = copy(&store);
    cassandra.restart(2);
    cassandra.wait_until_whole().await;
    cassandra.rows(2, ALL, &insert(1, 1, "a")).await;

    cassandra.cluster.kill(2);
    restore(older);
    cassandra.restart(2);
    cassandra.wait_for_report(2, "rows: the directory is an old copy").await;
    cassandra.wait_until_whole().await;
    assert!(cassandra.cluster.stop(2));
    cassandra.run_only(&[2]).await;
    assert_eq!(cassandra.rows(2, ONE, COUNT).await, ["1"]);
}

#[tokio::test]
async fn writes_at_a_node_with_a_recent_snapshot_are_not_lost() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    let store = cassandra.cluster.directory(1).join("rows");
    cassandra.rows(1, ALL, &update(0..20, "first")).await;
    cassandra.cluster.suspend(1);
    let snapshot = copy(&store);
    cassandra.cluster.resume(1);
    for value in ["second", "third"] {
        cassandra.rows(1, ALL, &update(0..20, value)).await;
    }

    cassandra.cluster.kill(1);
    replace(&store, snapshot);
    cassandra.restart(1);
    cassandra.wait_for_rows(1, ALL, &update(0..20, "new"), &[]).await;
    for id in 1..=3 {
        cassandra.wait_for_rows(id, ALL, VALUES, &["new"; 20]).await;
    }
}

#[tokio::test]
async fn two_restored_nodes_keep_their_writes_when_the_third_returns() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    cassandra.rows(1, ALL, &update(0..30, "first")).await;
    cassandra.run_only(&[]).await;
    let stores = [1, 2].map(|id| cassandra.cluster.directory(id).join("rows"));
    let snapshots = stores.each_ref().map(|store| copy(store));
    cassandra.run_only(&[1, 2, 3]).await;
    for value in ["second", "third"] {
        cassandra.rows(1, ALL, &update(0..30, value)).await;
    }

    cassandra.run_only(&[]).await;
    for (store, snapshot) in stores.iter().zip(snapshots) {
        replace(store, snapshot);
    }
    cassandra.run_only(&[1, 2]).await;
    cassandra.rows(1, QUORUM, &update(0..60, "new")).await;

    cassandra.restart(3);
    for id in [1, 2] {
        cassandra.wait_for_report(id, "rows: the directory is an old copy").await;
    }
    for id in 1..=3 {
        cassandra.wait_for_rows(id, ALL, VALUES, &["new"; 60]).await;
    }
}

#[tokio::test]
async fn a_write_to_an_old_copy_revives_no_other_cell_of_its_row() {
    let mut cassandra = Cassandra::start(2, &["--sweep-interval-ms", "200"]).await;
    for text in [
        "CREATE TABLE ks.a (k int PRIMARY KEY, v text, w text) WITH gc_grace_seconds = 0",
        "CREATE TABLE ks.n (k int PRIMARY KEY, n counter) WITH gc_grace_seconds = 0",
        "UPDATE ks.a SET w = 'deleted' WHERE k = 1",
        "UPDATE ks.n SET n = n + 100 WHERE k = 1",
    ] {
        cassandra.rows(1, ALL, text).await;
    }
    let store = cassandra.cluster.directory(2).join("rows");
    assert!(cassandra.cluster.stop(2));
    let snapshot = copy(&store);

    cassandra.run_only(&[1, 2]).await;
    for table in ["ks.a", "ks.n"] {
        cassandra.rows(1, ALL, &format!("DELETE FROM {table} WHERE k = 1")).await;
    }
    cassandra.wait_for_metric(1, "partitions", 0).await;

    cassandra.run_only(&[]).await;
    replace(&store, snapshot);
    cassandra.run_only(&[2]).await;
    for _ in 0..20 {
        cassandra.rows(2, ONE, "UPDATE ks.a SET v = 'new' WHERE k = 1").await;
        cassandra.rows(2, ONE, "UPDATE ks.n SET n = n + 1 WHERE k = 1").await;
    }

    // Each run adds a sibling, until the row has no room for another one.
    let update = "UPDATE ks.a SET v = 'new' WHERE k = 1";
    for _ in 0..10 {
        cassandra.run_only(&[2]).await;
        cassandra.rows(2, ONE, update).await;
    }
    cassandra.run_only(&[2]).await;
    assert_like(cassandra.error(2, ONE, update).await, "start the nodes that are down");

    cassandra.restart(1);
    cassandra.wait_for_report(2, "the directory is an old copy").await;
    cassandra.wait_until_whole().await;
    assert_eq!(cassandra.rows(1, ALL, "SELECT v, w FROM ks.a").await, ["new null"]);
    cassandra.rows(2, ALL, update).await;
    assert_eq!(cassandra.rows(1, ALL, "SELECT n FROM ks.n").await, ["20"]);
}

#[tokio::test]
async fn a_row_that_only_an_old_copy_has_moves_into_a_file() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    let store = cassandra.cluster.directory(2).join("rows");
    cassandra.rows(2, ALL, &insert(1, 1, "kept")).await;
    cassandra.cluster.kill(1);
    cassandra.rows(2, ONE, &insert(2, 1, "unreplicated")).await;
    assert!(cassandra.cluster.stop(2));
    let snapshot = copy(&store);
    fs::remove_dir_all(&store).unwrap();
    cassandra.run_only(&[1, 2]).await;
    cassandra.run_only(&[1, 2]).await;
    cassandra.rows(2, ALL, &insert(3, 1, "kept")).await;

    cassandra.cluster.kill(2);
    replace(&store, snapshot);
    cassandra.restart(2);
    cassandra.wait_for_report(2, "set-aside-1.txt has 1 partitions").await;
    assert_like(fs::read_to_string(store.join("set-aside-1.txt")).unwrap(), "unreplicated");
    cassandra.wait_for_rows(2, ALL, VALUES, &["kept"; 2]).await;
}

#[tokio::test]
async fn a_damaged_only_copy_keeps_its_readable_rows() {
    let mut cassandra = Cassandra::start(1, &[]).await;
    let store = cassandra.cluster.directory(1).join("rows");
    cassandra.rows(1, ONE, &update(0..9, "kept")).await;
    cassandra.rows(1, ONE, &update(9..10, "rotten")).await;
    cassandra.rows(1, ONE, &update(10..100, "kept")).await;
    assert!(cassandra.cluster.stop(1));
    flip_bit(&store, "rotten");
    assert_like(cassandra.cluster.start(1, &[]).unwrap_err(), "rows .. --accept-lost-records");

    cassandra.cluster.start(1, &["--accept-lost-records"]).unwrap();
    cassandra.wait_for_report(1, "the log was corrupt (lost 1 of").await;
    cassandra.wait_for_rows(1, ONE, VALUES, &["kept"; 99]).await;
    assert_like(fs::read_to_string(store.join("damaged-1/LOST")).unwrap(), "lost: .. checksum");

    assert!(cassandra.cluster.stop(1));
    let repeat = cassandra.cluster.start(1, &["--accept-lost-records"]).unwrap_err();
    assert_like(repeat, "has used --accept-lost-records already");
    cassandra.restart(1);
    cassandra.wait_for_rows(1, ONE, COUNT, &["99"]).await;
}

#[tokio::test]
async fn a_store_without_its_segment_confirms_no_write_and_serves_reads() {
    let cassandra = Cassandra::with_timeout(1, "2000", &[]).await;
    cassandra.wait_for_rows(1, ONE, &insert(1, 1, "a"), &[]).await;
    fs::remove_file(cassandra.cluster.directory(1).join("rows").join(SEGMENT)).unwrap();

    cassandra.wait_for_metric(1, "log_damaged", 1).await;
    assert_like(cassandra.get(1, "/readyz").await, "503 .. rows .. save the state first");
    cassandra.wait_for_rows(1, ONE, VALUES, &["a"]).await;
    assert!(cassandra.run(1, &Query::new(ONE, insert(2, 1, "doomed"))).await.is_err());
}

#[tokio::test]
async fn a_running_node_finds_a_corrupt_record() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, &insert(1, 1, "rotten")).await;
    cassandra.rows(1, ONE, &insert(2, 1, "")).await;
    flip_bit(&cassandra.cluster.directory(1).join("rows"), "rotten");

    cassandra.wait_for_report(1, "rows: the log is corrupt").await;
    assert_like(cassandra.get(1, "/readyz").await, "200 .. the log is corrupt");
}

#[tokio::test]
async fn a_corrupt_or_missing_log_is_not_taken_for_an_empty_one() {
    let mut cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, &insert(1, 1, &"x".repeat(10_000))).await;
    cassandra.rows(1, ONE, &insert(2, 1, "")).await;
    assert!(cassandra.cluster.stop(1));
    let path = cassandra.cluster.directory(1).join("rows").join(SEGMENT);
    let mut bytes = fs::read(&path).unwrap();
    bytes[5000] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert_like(cassandra.cluster.start(1, &[]).unwrap_err(), "rows .. move the directory away");
    fs::remove_file(path).unwrap();
    assert_like(cassandra.cluster.start(1, &[]).unwrap_err(), "rows .. files of the log");
}

#[tokio::test]
async fn a_node_ends_if_its_directory_disappears() {
    let cassandra = Cassandra::start(1, &[]).await;
    let directory = cassandra.cluster.directory(1);
    fs::rename(&directory, directory.with_extension("moved")).unwrap();
    cassandra.wait_for_report(1, "the directory has been removed").await;
}

#[tokio::test]
async fn rows_outlast_the_loss_of_their_schema() {
    let mut cassandra = Cassandra::start(1, &[]).await;
    let directory = cassandra.cluster.directory(1);
    let metadata = directory.join("rows/METADATA");
    cassandra.fill(1, ONE, "ks.t", vec![1, 2]).await;
    cassandra.cluster.kill(1);
    let saved = fs::read(&metadata).unwrap();

    fs::remove_dir_all(directory.join("catalog")).unwrap();
    fs::remove_file(&metadata).unwrap();
    cassandra.restart(1);
    cassandra.wait_for_report(1, "the rows are newer than any schema").await;

    // Each of the two copies restores the other one.
    for (content, keyspace) in [(&saved[..], "first"), (&saved[..40], "second")] {
        cassandra.cluster.kill(1);
        fs::write(&metadata, content).unwrap();
        cassandra.restart(1);
        cassandra.create(keyspace, 1).await;
        assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["2"]);
    }
}

#[tokio::test]
async fn a_directory_of_a_cluster_with_the_same_name_stays_out() {
    let (mut cassandra, mut other) =
        tokio::join!(Cassandra::start(3, &[]), Cassandra::start(3, &[]));
    cassandra.rows(1, ALL, &insert(1, 1, "ours")).await;
    other.create("newer", 1).await;
    other.rows(1, ALL, &insert(1, 1, "foreign")).await;
    other.run_only(&[]).await;

    cassandra.wipe(3);
    fs::rename(other.cluster.directory(3), cassandra.cluster.directory(3)).unwrap();
    cassandra.restart(3);
    cassandra.wait_for_report(1, "n3 has a conflicting schema history").await;
    assert_like(cassandra.get(3, "/readyz").await, "503 .. another cluster");
    assert_like(cassandra.error(1, ALL, VALUES).await, "0x1000");
    assert_eq!(cassandra.rows(1, QUORUM, VALUES).await, ["ours"]);
}

#[tokio::test]
async fn a_node_whose_whole_directory_went_back_gets_the_newer_schema() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    cassandra.rows(1, ALL, &insert(1, 1, "truncated")).await;
    assert!(cassandra.cluster.stop(3));
    let parts = ["catalog", "rows"].map(|name| cassandra.cluster.directory(3).join(name));
    let snapshots = parts.each_ref().map(|part| copy(part));
    cassandra.restart(3);
    cassandra.wait_until_whole().await;
    cassandra.rows(3, ONE, "TRUNCATE ks.t").await;
    cassandra.rows(3, ALL, &insert(2, 1, "new")).await;

    cassandra.cluster.kill(3);
    for (part, snapshot) in parts.iter().zip(snapshots) {
        replace(part, snapshot);
    }
    cassandra.restart(3);
    cassandra.wait_until_whole().await;
    assert_eq!(cassandra.rows(3, ONE, VALUES).await, ["new"]);
    cassandra.create_at(3, "later", 3).await;
}

#[tokio::test]
async fn rows_outlast_a_lost_majority_and_a_recovery_frees_the_schema() {
    let mut cassandra = Cassandra::start(4, &[]).await;
    cassandra.rows(1, ALL, &insert(1, 1, "kept")).await;
    cassandra.try_start(1, &["--recover"]).unwrap();
    cassandra.wait_for_report(1, "the cluster has a majority").await;
    cassandra.create_at(2, "missed", 2).await;

    for id in [3, 4] {
        cassandra.wipe(id);
    }
    cassandra.run_only(&[]).await;
    cassandra.try_start(1, &["--recover"]).unwrap();
    cassandra.wait_for_exit(1).await;
    cassandra.run_only(&[1, 2, 3, 4]).await;
    for id in 1..=4 {
        cassandra.create_at(id, &format!("after{id}"), 1).await;
        assert_eq!(cassandra.rows(id, ONE, VALUES).await, ["kept"]);
        cassandra.rows(id, ALL, "SELECT * FROM missed.t").await;
    }
}

pub(crate) fn copy(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    // A running node renames temporary files.
    paths.filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
}

fn restore(files: Vec<(PathBuf, Vec<u8>)>) {
    for (path, bytes) in files {
        fs::write(path, bytes).unwrap();
    }
}

pub(crate) fn replace(directory: &Path, files: Vec<(PathBuf, Vec<u8>)>) {
    fs::remove_dir_all(directory).unwrap();
    fs::create_dir(directory).unwrap();
    restore(files);
}

fn update(partitions: Range<u32>, value: &str) -> String {
    let keys: Vec<_> = partitions.map(|key| key.to_string()).collect();
    format!("UPDATE ks.t SET v = '{value}' WHERE k IN ({}) AND c = 0", keys.join(","))
}

fn flip_bit(store: &Path, value: &str) {
    let bytes = fs::read(store.join(SEGMENT)).unwrap();
    let at = bytes.windows(value.len()).position(|it| it == value.as_bytes()).unwrap();
    let file = fs::File::options().write(true).open(store.join(SEGMENT)).unwrap();
    file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
}

const VALUES: &str = "SELECT v FROM ks.t";
const SEGMENT: &str = "00000000000000000001.wal";
