//! Concurrent sessions, and snapshots of the past.

use std::cell::Cell;
use std::time::Duration;

use futures::future::{join, join_all};

use crate::kit::{Session, connect, eventually, start, values, wide_table};

#[tokio::test]
async fn write_skew_commits_only_below_serializable() {
    let cluster = start(1, &[]).await;
    let [mut ada, mut bob] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    ada.run("CREATE TABLE doctors (name text PRIMARY KEY, is_on_call bool)").await;
    for (level, on_call) in [("", "1"), ("ISOLATION LEVEL REPEATABLE READ", "0")] {
        ada.run("TRUNCATE doctors; INSERT INTO doctors VALUES ('a', true), ('b', true)").await;
        for (session, own, other) in [(&mut ada, 'a', 'b'), (&mut bob, 'b', 'a')] {
            let check = format!("BEGIN {level}; SELECT * FROM doctors WHERE name = '{other}'");
            assert_eq!(session.rows(&check).await, format!("{other}|t"));
            session
                .run(&format!("UPDATE doctors SET is_on_call = false WHERE name = '{own}'"))
                .await;
        }
        ada.run("COMMIT").await;
        _ = bob.0.query("COMMIT").await;
        assert_eq!(bob.rows("SELECT count(*) FROM doctors WHERE is_on_call").await, on_call);
    }
}

#[tokio::test]
async fn a_scan_conflicts_with_a_row_that_it_has_not_returned() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    first.run("CREATE TABLE t (id int PRIMARY KEY)").await;
    for (session, id) in [(&mut first, 1), (&mut second, 2)] {
        assert_eq!(session.rows("BEGIN; SELECT * FROM t WHERE id BETWEEN 1 AND 9").await, "");
        session.run(&format!("INSERT INTO t VALUES ({id})")).await;
    }
    first.run("COMMIT").await;
    assert_eq!(second.error("COMMIT").await, "40001");
    assert_eq!(second.0.status, 'I');

    // A row outside of the span is no conflict.
    second.run("BEGIN; SELECT * FROM t WHERE id < 10; INSERT INTO t VALUES (2)").await;
    first.run("INSERT INTO t VALUES (10)").await;
    second.run("COMMIT").await;
}

#[tokio::test]
async fn a_join_conflicts_with_a_new_partner_of_its_rows() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    first.run("CREATE TABLE t (id int); CREATE TABLE u (id int PRIMARY KEY)").await;
    first.run("INSERT INTO t VALUES (1)").await;
    let join = "BEGIN; SELECT * FROM t JOIN u ON u.id = t.id; INSERT INTO t VALUES (NULL)";

    // The join has looked up only the key 1.
    second.run(join).await;
    first.run("INSERT INTO u VALUES (2)").await;
    second.run("COMMIT").await;

    second.run(join).await;
    first.run("INSERT INTO u VALUES (1)").await;
    assert_eq!(second.error("COMMIT").await, "40001");

    // Above the limit for lookups, the join scans.
    first.run(&format!("INSERT INTO t VALUES {}", values(2..1100))).await;
    assert_eq!(first.rows("SELECT u.id FROM t JOIN u ON u.id = t.id ORDER BY 1").await, "1 2");
}

#[tokio::test]
async fn an_insert_never_replaces_a_row() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    first.run("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (200, 1)").await;
    assert_eq!(second.error("INSERT INTO t VALUES (200, 2)").await, "23505");
    // The duplicate is not among the keys that are fetched first.
    assert_eq!(second.error(&format!("INSERT INTO t VALUES {}", values(0..300))).await, "23505");
    let in_new_table = "TRUNCATE t; INSERT INTO t VALUES (1); INSERT INTO t VALUES (1)";
    assert_eq!(second.error(in_new_table).await, "23505");

    second.run("BEGIN ISOLATION LEVEL READ COMMITTED; INSERT INTO t VALUES (1, 2)").await;
    first.run("INSERT INTO t VALUES (1, 1)").await;
    let conflict = second.0.query("COMMIT").await.unwrap_err().to_string();
    assert!(conflict.starts_with("40001") && conflict.contains("written /t/1:"), "{conflict}");
    assert_eq!(second.rows("SELECT * FROM t").await, "1|1 200|1");
}

#[tokio::test]
async fn an_update_of_the_key_meets_each_row_once() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    // The rows fill several pages, so the scan reads again after the first ones have moved.
    session.run(&wide_table("t", 100_000)).await;
    session.run(&format!("INSERT INTO t VALUES {}", values(0..25))).await;
    assert_eq!(session.run("UPDATE t SET id = id + 100 WHERE id < 1000").await, "UPDATE 25");
    assert_eq!(session.rows("SELECT count(*), min(id), max(id) FROM t").await, "25|100|124");
}

#[tokio::test]
async fn a_single_statement_is_repeated_after_a_conflict() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)").await;
    let increment = async |is_extended: bool| {
        let mut session = connect(&cluster, 1).await;
        let update = "UPDATE t SET n = n + 1 WHERE id = 1";
        for _ in 0..5 {
            if is_extended {
                session.enqueue(update).await;
                assert_eq!(session.sync().await, "1 2 C(UPDATE 1) Z(I)");
            } else {
                session.run(update).await;
            }
        }
    };
    join_all([false, true, false, true].map(increment)).await;
    assert_eq!(session.rows("SELECT n FROM t").await, "20");
}

#[tokio::test]
async fn an_update_of_all_rows_finishes_beside_updates_of_single_rows() {
    let cluster = start(1, &[]).await;
    let [mut long, mut short] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    let table = "CREATE TABLE u (id int PRIMARY KEY, n int DEFAULT 0)";
    long.run(&format!("{table}; INSERT INTO u VALUES {}", values(0..20_000))).await;

    let is_done = Cell::new(false);
    let all_rows = async {
        assert_eq!(long.run("UPDATE u SET n = n + 1").await, "UPDATE 20000");
        is_done.set(true);
    };
    let single_rows = async {
        let mut count = 0;
        while !is_done.get() {
            count += 1;
            short
                .run(&format!("UPDATE u SET n = n + 1 WHERE id = {}", count * 7919 % 20_000))
                .await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        count
    };
    let ((), count) = join(all_rows, single_rows).await;
    assert_eq!(long.rows("SELECT sum(n) FROM u").await, (20_000 + count).to_string());
}

#[tokio::test]
async fn a_table_of_the_previous_transaction_is_no_conflict() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    first.run("CREATE TABLE t (id int); CREATE TABLE u (id int)").await;
    first.run("BEGIN; INSERT INTO t VALUES (1)").await;
    second.run("DROP TABLE u").await;
    first.run("COMMIT").await;
}

#[tokio::test]
async fn rows_and_definitions_conflict_at_every_level() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    let races = [
        ("INSERT INTO t VALUES (2)", "TRUNCATE t"),
        ("INSERT INTO t VALUES (2)", "DROP TABLE t"),
        ("INSERT INTO t VALUES (2)", "ALTER TABLE t ADD PRIMARY KEY (id)"),
        ("ALTER TABLE t ADD PRIMARY KEY (id)", "INSERT INTO t VALUES (2)"),
        ("CREATE TABLE u (a int)", "CREATE TABLE u (b int)"),
    ];
    for (loser, winner) in races {
        first
            .run("DROP TABLE IF EXISTS t; CREATE TABLE t (id int); INSERT INTO t VALUES (1)")
            .await;
        second.run(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {loser}")).await;
        first.run(winner).await;
        assert_eq!(second.error("COMMIT").await, "40001", "{loser} against {winner}");
    }
    second.run("BEGIN; CREATE TABLE v (a int)").await;
    first.run("CREATE TABLE w (a int)").await;
    second.run("COMMIT").await;
}

#[tokio::test]
async fn each_node_reads_a_table_as_its_snapshot_defines_it() {
    let cluster = start(3, &[]).await;
    let [mut writer, mut reader] = [connect(&cluster, 1).await, connect(&cluster, 2).await];
    let mut old_reader = connect(&cluster, 2).await;
    let query = "SELECT * FROM t WHERE id = '1'";
    writer.run("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 2)").await;
    assert_eq!(reader.rows(query).await, "1|2");
    old_reader.run("BEGIN; SELECT 1").await;
    writer.run("DROP TABLE t; CREATE TABLE t (w text, id text PRIMARY KEY)").await;
    writer.run("INSERT INTO t VALUES ('new', '1')").await;
    assert_eq!(reader.rows("SELECT w FROM t").await, "new");
    assert_eq!(old_reader.rows(query).await, "1|2");
    assert_eq!(reader.rows(query).await, "new|1");
    writer.run("DROP TABLE t").await;
    assert_eq!(reader.error(query).await, "42P01");
}

#[tokio::test]
async fn only_a_past_time_can_be_read() {
    for clock in ["hybrid", "bound"] {
        let cluster = start(1, &["--clock", clock]).await;
        let mut session = connect(&cluster, 1).await;
        session.run("CREATE TABLE t (v text); INSERT INTO t VALUES ('old')").await;
        let time = distinct_time(&mut session).await;
        session.run("UPDATE t SET v = 'new'").await;
        let as_of = |time: &str| format!("SELECT v FROM t AS OF SYSTEM TIME '{time}'");
        assert_eq!(session.rows(&as_of(&time)).await, "old");
        assert_eq!(session.rows(&as_of("-0s")).await, "new");
        assert_eq!(session.error(&as_of("-1h")).await, "42P01");
        for future in ["2999-01-01", "infinity", "10s"] {
            assert_eq!(session.error(&as_of(future)).await, "22023", "{future}");
        }
        let block = format!("BEGIN AS OF SYSTEM TIME '{time}'; SELECT v FROM t");
        assert_eq!(session.rows(&block).await, "old");
        assert_eq!(session.error("DELETE FROM t").await, "25006");
    }
}

/// Returns a time that shares its millisecond with no earlier and no later commit.
pub(crate) async fn distinct_time(session: &mut Session) -> String {
    let mut times = Vec::new();
    eventually(async || {
        times.push(session.rows("SELECT now()").await);
        (times.len() == 3).then(|| times[1].clone())
    })
    .await
}
