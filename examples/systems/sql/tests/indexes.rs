//! Indexes agree with their rows, whatever runs concurrently or fails.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;

use futures::future::{join, join_all};
use mini_sql::client::Connection;
use tokio::time::{Duration, sleep};

use crate::kit::{connect, eventually, insist, lines, start, values, wide_table};

#[tokio::test]
async fn two_transactions_cannot_store_one_unique_value_at_any_level() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    first.run("CREATE TABLE t (id int PRIMARY KEY, v int UNIQUE)").await;
    for level in ["SERIALIZABLE", "REPEATABLE READ", "READ COMMITTED"] {
        for loser in ["INSERT INTO t VALUES (2, 7)", "UPDATE t SET v = 7 WHERE id = 0"] {
            first.run("TRUNCATE t; INSERT INTO t VALUES (0, NULL)").await;
            second.run(&format!("BEGIN ISOLATION LEVEL {level}; {loser}")).await;
            first.run("INSERT INTO t VALUES (1, 7)").await;
            assert_eq!(second.error("COMMIT").await, "40001", "{level}: {loser}");
            assert_eq!(second.error(loser).await, "23505");
        }
    }
}

#[tokio::test]
async fn an_index_and_a_concurrent_write_never_both_commit() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    let build = "CREATE INDEX i ON t (v)";
    let mut races = vec![(build, "CREATE TABLE i (a int)"), ("CREATE TABLE i (a int)", build)];
    for write in ["INSERT INTO t VALUES (2, 2)", "UPDATE t SET v = 2", "DELETE FROM t"] {
        races.extend([(build, write), (write, build)]);
    }
    for (loser, winner) in races {
        first.run("DROP TABLE IF EXISTS t; DROP TABLE IF EXISTS i").await;
        first.run("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)").await;
        second.run(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {loser}")).await;
        first.run(winner).await;
        assert_eq!(second.error("COMMIT").await, "40001", "{loser} against {winner}");
    }
}

#[tokio::test]
async fn an_index_that_is_built_under_writes_has_each_row() {
    let cluster = start(1, &[]).await;
    let [mut builder, mut writer] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    builder.run("CREATE TABLE t (id int PRIMARY KEY, v int DEFAULT 0)").await;
    builder.run(&format!("INSERT INTO t VALUES {}", values(0..200))).await;

    let is_built = Cell::new(false);
    let building = async {
        builder.run("CREATE INDEX ON t (v)").await;
        is_built.set(true);
    };
    let writing = async {
        for id in (0..).take_while(|_| !is_built.get()) {
            writer.run(&format!("UPDATE t SET v = v + 1 WHERE id = {}", id % 200)).await;
            writer.run(&format!("INSERT INTO t VALUES ({})", 200 + id)).await;
        }
    };
    join(building, writing).await;

    let by_index = builder.rows("SELECT * FROM t WHERE v >= 0 ORDER BY id").await;
    assert_eq!(by_index, builder.rows("SELECT * FROM t").await);
}

#[tokio::test]
async fn a_search_by_an_index_conflicts_with_a_row_that_enters_it() {
    let cluster = start(1, &[]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    first.run("CREATE TABLE t (id int PRIMARY KEY, v int); CREATE INDEX ON t (v)").await;
    first.run("INSERT INTO t VALUES (1, 1)").await;
    second.run("BEGIN; SELECT * FROM t WHERE v = 5; INSERT INTO t VALUES (2, 2)").await;
    first.run("UPDATE t SET v = 5").await;
    assert_eq!(second.error("COMMIT").await, "40001");
}

#[tokio::test]
async fn an_update_of_an_indexed_column_meets_each_row_once() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run("CREATE TABLE t (v int); CREATE INDEX ON t (v)").await;
    session.run(&format!("INSERT INTO t VALUES {}", values(0..10))).await;
    // The second span is read after the rows of the first one have moved into it.
    let update = "UPDATE t SET v = v + 100 WHERE v < 10 OR v BETWEEN 100 AND 110";
    assert_eq!(session.run(update).await, "UPDATE 10");
}

#[tokio::test]
async fn indexes_have_limits() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run(&format!("{}; INSERT INTO t VALUES (1)", wide_table("t", 5000))).await;
    assert_eq!(session.error("CREATE INDEX ON t (v)").await, "54000");
    assert_eq!(
        session.error(&format!("CREATE INDEX ON t ({})", ["id"; 33].join(","))).await,
        "54011"
    );
    assert_eq!(session.error(&"CREATE INDEX ON t (id);".repeat(33)).await, "54000");
}

#[tokio::test]
async fn concurrent_inserts_of_one_unique_value_leave_one_row_under_kills() {
    let arguments = ["--max-range-bytes", "4000"];
    let mut cluster = start(3, &arguments).await;
    let addresses = [1, 2, 3].map(|id| cluster.address(id));
    let table = "CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY, v int UNIQUE, filler text)";
    insist(addresses[0], table).await;
    split_rows_from_entries(addresses[0]).await;

    let race = Race::default();
    let killing = async {
        for id in [1, 2, 3] {
            race.pass(2).await;
            cluster.kill(id);
            race.pass(1).await;
            cluster.start(id, &arguments).unwrap();
            insist(cluster.address(id), "SHOW TABLES").await;
        }
        race.has_ended.set(true);
    };
    let levels = ["SERIALIZABLE", "READ COMMITTED"];
    let racers = addresses.iter().flat_map(|address| levels.map(|it| race.insert(*address, it)));
    join(killing, join_all(racers)).await;

    let read = async |query| lines(&insist(addresses[0], query).await);
    let rows = read("SELECT id, v FROM t WHERE v + 0 >= 0 ORDER BY v").await;
    assert_eq!(read("SELECT id, v FROM t WHERE v >= 0").await, rows);
    assert!(rows.len() >= race.value.get());
    for (value, row) in rows.iter().enumerate() {
        assert!(row.ends_with(&format!("|{value}")), "{rows:?}");
    }
    for row in race.acknowledged.take() {
        assert!(rows.contains(&row), "{row} is not in {rows:?}");
    }
}

/// Fills the table until a commit of a new row and its entry needs two ranges.
async fn split_rows_from_entries(address: SocketAddr) {
    let filler = "x".repeat(500);
    let rows: Vec<_> =
        (1..=16).map(|it| format!("({}, -{it}, '{filler}')", i32::MAX - it)).collect();
    insist(address, &format!("INSERT INTO t VALUES {} ON CONFLICT DO NOTHING", rows.join(",")))
        .await;
    eventually(async || {
        let plan = lines(&insist(address, "EXPLAIN INSERT INTO t VALUES (0, 0)").await);
        let ranges: BTreeSet<_> = plan.iter().filter(|line| line.contains("range")).collect();
        (ranges.len() == 2).then_some(())
    })
    .await;
}

/// All clients insert the same value under different keys, until one of them knows that it exists.
#[derive(Default)]
struct Race {
    value: Cell<usize>,
    last_id: Cell<usize>,
    acknowledged: RefCell<Vec<String>>,
    has_ended: Cell<bool>,
}

impl Race {
    async fn insert(&self, address: SocketAddr, level: &str) {
        while !self.has_ended.get() {
            let value = self.value.get();
            let id = self.last_id.replace(self.last_id.get() + 1);
            let insert = format!(
                "BEGIN ISOLATION LEVEL {level}; INSERT INTO t VALUES ({id}, {value}); COMMIT"
            );
            let outcome = async { Connection::open(address).await?.query(&insert).await }.await;
            match outcome {
                Ok(_) => self.acknowledged.borrow_mut().push(format!("{id}|{value}")),
                Err(error) if error.code() == "23505" => {}
                Err(error) => {
                    assert!(["", "40001", "40003"].contains(&error.code()), "{error}");
                    sleep(Duration::from_millis(50)).await;
                    continue;
                }
            }
            self.value.set(self.value.get().max(value + 1));
        }
    }

    /// Waits until `count` further values are stored.
    async fn pass(&self, count: usize) {
        let goal = self.value.get() + count;
        eventually(async || (self.value.get() >= goal).then_some(())).await;
    }
}
