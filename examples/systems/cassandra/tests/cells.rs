//! The order of cells and rows, unset values, and TTLs.

use mini_cassandra::Value;

use crate::kit::{Cassandra, ONE, bound, insert};

#[tokio::test]
async fn equal_timestamps_are_not_decided_by_arrival() {
    let cassandra = Cassandra::start(1, &[]).await;
    let cases = [
        (["'a'", "'b'"], "b"),
        (["'b'", "'a'"], "b"),
        (["null", "'a'"], "null"),
        (["'a'", "null"], "null"),
    ];
    for (key, (values, winner)) in cases.into_iter().enumerate() {
        for value in values {
            let text = format!("INSERT INTO ks.t (k, c, v) VALUES ({key}, 0, {value})");
            cassandra.rows(1, ONE, &format!("{text} USING TIMESTAMP 5")).await;
        }
        let text = format!("SELECT v FROM ks.t WHERE k = {key}");
        assert_eq!(cassandra.rows(1, ONE, &text).await, [winner]);
    }
}

#[tokio::test]
async fn clustering_keys_sort_by_their_type() {
    let cassandra = Cassandra::start(1, &[]).await;
    let run = async |text: String| cassandra.rows(1, ONE, &text).await;
    for (kind, ascending) in SORTED {
        for order in ["ASC", "DESC"] {
            let table = format!("ks.{kind}_{order}");
            let columns = format!("(k int, c {kind}, n int, v {kind}, PRIMARY KEY (k, c, n))");
            run(format!("CREATE TABLE {table} {columns} WITH CLUSTERING ORDER BY (c {order})"))
                .await;
            let mut ranks = Vec::new();
            for (rank, it) in ascending.split(' ').enumerate() {
                run(format!("INSERT INTO {table} (k, c, n, v) VALUES (0, {it}, {rank}, {it})"))
                    .await;
                ranks.push(rank.to_string());
            }
            if order == "DESC" {
                ranks.reverse();
            }
            let column = |name| run(format!("SELECT {name} FROM {table}"));
            assert_eq!(column("n").await, ranks, "{table}");
            assert_eq!(column("c").await, column("v").await, "{table}");
        }
    }
}

#[tokio::test]
async fn a_value_that_is_not_set_keeps_its_cell_and_null_deletes_it() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, "UPDATE ks.t SET v = 'v', w = 'w' WHERE k = 1 AND c = 1").await;
    let text = "UPDATE ks.t USING TTL ? AND TIMESTAMP ? SET v = ?, w = ? WHERE k = 1 AND c = 1";
    let values = [Value::Unset, Value::Unset, Value::Unset, Value::Null];
    cassandra.run(1, &bound(text, &values)).await.unwrap();
    assert_eq!(cassandra.rows(1, ONE, "SELECT v, w FROM ks.t").await, ["v null"]);
}

#[tokio::test]
async fn an_expired_cell_uncovers_no_older_one() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, &(insert(1, 1, "brief") + " USING TTL 1")).await;
    cassandra.rows(1, ONE, &(insert(1, 2, "lasting") + " USING TTL 100000")).await;
    cassandra.wait_for_rows(1, ONE, "SELECT v FROM ks.t", &["lasting"]).await;
    cassandra.rows(1, ONE, &(insert(1, 1, "older") + " USING TIMESTAMP 1")).await;
    let left = cassandra.rows(1, ONE, "SELECT ttl(v) FROM ks.t").await;
    assert!((1..=100_000).contains(&left.concat().parse::<u32>().unwrap()));
}

const SORTED: [(&str, &str); 9] = [
    ("int", "-2147483648 -1 0 1 256 2147483647"),
    ("bigint", "-9223372036854775808 -1 0 9223372036854775807"),
    ("timestamp", "'1900-01-01' -1 0 '2024-01-01'"),
    ("double", "-Infinity -2 -1.5 -0.0 0 1e-300 2 Infinity NaN"),
    ("boolean", "false true"),
    ("text", "'' 'B' 'a' 'aa' 'b' '\u{e9}'"),
    ("blob", "0x 0x00 0x0000 0x0001 0x00ff 0x01 0xff 0xff00 0xffff"),
    (
        "timeuuid",
        "ffffffff-0000-1000-8000-000000000000 00000000-ffff-1000-8000-000000000000 \
         00000000-0000-1001-8080-000000000000 00000000-0000-1001-807f-000000000000",
    ),
    (
        "uuid",
        "ffffffff-0000-1000-8000-000000000000 00000000-0000-1001-807f-000000000000 \
         00000000-0000-1001-8080-000000000000 00000000-0000-4001-8000-000000000000 \
         ffffffff-0000-4000-8000-000000000000",
    ),
];
