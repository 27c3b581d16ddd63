//! The directories of the releases.

use std::fs;

use mini_cassandra::Level;
use mini_cassandra::client::{Connection, Query};
use quorate_systems::Failure;
use quorate_systems::releases::{self, Release, Subject, Target};

use crate::disks::{copy, replace};
use crate::kit::{ALL, COLUMNS, Cassandra, ONE, PROGRAM, QUORUM, eventually, insert};

#[test]
fn cassandra_opens_stored_directories() {
    releases::open_stored::<Ring>().unwrap();
}

#[test]
#[ignore = "`cargo xtask compat record` builds the release"]
fn cassandra_records_missing_directories() {
    releases::record::<Ring>(&Release::from_environment().unwrap()).unwrap();
}

/// The old replicas differ, one is an old copy, and a new store is lost during the import.
#[tokio::test]
#[ignore = "`cargo xtask compat migration` builds the release"]
async fn cassandra_migrates_under_faults() {
    let release = Release::from_environment().unwrap();
    let mut cassandra = Cassandra::of_program(&release.program(PROGRAM), 3, "3000", &[]).await;
    let store = cassandra.cluster.directory(2).join("rows-1-2-3");
    assert!(cassandra.cluster.stop(2));
    let snapshot = copy(&store);
    cassandra.run_only(&[1, 2, 3]).await;
    cassandra.create("one", 1).await;
    cassandra.create("two", 2).await;
    for table in ["one.t", "two.t", "ks.t"] {
        cassandra.fill(2, ALL, table, (0..1000).collect()).await;
    }
    cassandra.run_only(&[3]).await;
    cassandra.rows(3, ONE, "DELETE FROM ks.t WHERE k = 0").await;
    cassandra.create_at(3, "lone", 3).await;
    cassandra.fill(3, ONE, "lone.t", vec![1]).await;
    let rows = Vec::from_iter((0..2000).map(|row| row.to_string())).join(",");
    cassandra
        .rows(3, ONE, &format!("UPDATE lone.t SET v = '' WHERE k = 2 AND c IN ({rows})"))
        .await;
    cassandra.run_only(&[]).await;
    replace(&store, snapshot);

    cassandra.cluster.set_program(PROGRAM);
    for id in [1, 2] {
        cassandra.restart(id);
    }
    cassandra.try_start(3, &["--max-store-mib", "1"]).unwrap();
    cassandra.wait_for_report(3, "raise --max-store-mib").await;
    cassandra.restart(3);
    cassandra.wait_for_report(1, "rows-1-2-3 at n2 is an old copy").await;
    cassandra.cluster.kill(2);
    fs::remove_dir_all(&store).unwrap();

    let directory = cassandra.cluster.directory(2);
    let unmounted = directory.with_extension("unmounted");
    fs::rename(&directory, &unmounted).unwrap();
    cassandra.restart(2);
    cassandra.wait_for_report(1, "n2 has no data of 0.1.1").await;
    cassandra.wipe(2);
    fs::rename(unmounted, directory).unwrap();
    cassandra.restart(2);

    eventually(async || cassandra.metric(1, "partitions").await > 200).await;
    cassandra.cluster.kill(1);
    fs::remove_dir_all(cassandra.cluster.directory(1).join("rows")).unwrap();
    cassandra.restart(1);
    cassandra.wait_until_whole().await;
    for (table, count) in [("one", "1000"), ("two", "1000"), ("ks", "999"), ("lone", "2001")] {
        assert_eq!(
            cassandra.rows(1, ONE, &format!("SELECT count(*) FROM {table}.t")).await,
            [count]
        );
    }
}

pub(crate) struct Ring;

impl Subject for Ring {
    const PROGRAM: &str = PROGRAM;
    const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");
    const FIRST_PORT: u16 = 32_000;
    // The scans of 0.1.1 were not in token order.
    const KEEPS_ORDER: bool = false;

    async fn create(target: Target<'_>) -> Result<(), Failure> {
        let factor = target.all.len();
        let map = format!("{{'class': 'SimpleStrategy', 'replication_factor': {factor}}}");
        let keyspace = format!("CREATE KEYSPACE IF NOT EXISTS ks WITH replication = {map}");
        run(target, QUORUM, &keyspace).await?;
        run(target, QUORUM, &format!("CREATE TABLE IF NOT EXISTS ks.t {COLUMNS}")).await?;
        Ok(())
    }

    async fn write(target: Target<'_>, item: u32) -> Result<(), Failure> {
        run(target, QUORUM, &insert(item % 7, item, &Self::value(item))).await?;
        Ok(())
    }

    async fn vary(target: Target<'_>) -> Result<(), Failure> {
        for statement in [
            &insert(100, 1, "replaced"),
            &insert(100, 2, "deleted"),
            &insert(101, 1, "deleted"),
            "UPDATE ks.t SET v = null, w = 'new' WHERE k = 100 AND c = 1",
            "DELETE FROM ks.t WHERE k = 100 AND c = 2",
            "DELETE FROM ks.t WHERE k = 101",
            "CREATE TABLE IF NOT EXISTS ks.sets (k int PRIMARY KEY, m map<text, int>, s set<int>)",
            "INSERT INTO ks.sets (k, m, s) VALUES (1, {'a': 1}, {2, 3}) IF NOT EXISTS",
            "BEGIN BATCH UPDATE ks.sets SET s = {4} WHERE k = 2; \
             UPDATE ks.sets SET m = {'b': 5} WHERE k = 3; APPLY BATCH",
            "CREATE TABLE IF NOT EXISTS ks.counts (k int PRIMARY KEY, n counter)",
            "UPDATE ks.counts SET n = n + 7 WHERE k = 1",
        ] {
            run(target, QUORUM, statement).await?;
        }
        Ok(())
    }

    /// All replicas must answer, so a node that its peers refuse fails the request.
    async fn contents(target: Target<'_>) -> Result<Vec<String>, Failure> {
        let select = "SELECT k, c, v, w, writetime(v), writetime(w) FROM ks.t";
        let mut lines = run(target, ALL, select).await?;

        // The directory of 0.1.1 has no further tables.
        let tables = "SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'ks'";
        for table in run(target, ONE, tables).await? {
            if table != "t" {
                lines.extend(run(target, ALL, &format!("SELECT * FROM ks.{table}")).await?);
            }
        }
        Ok(lines)
    }
}

async fn run(target: Target<'_>, level: Level, text: &str) -> Result<Vec<String>, Failure> {
    Ok(Connection::open(target.address).await?.run(&Query::new(level, text)).await?.rows)
}
