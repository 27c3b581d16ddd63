//! Input and work above the limits get an error, and harm no other client.

use std::time::Duration;

use mini_sql::client::Connection;
use quorate_systems::{Cluster, Ports};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::copy::copy;
use crate::kit::{Session, TEXT, connect, eventually, insist, start, values, wide_table};

#[tokio::test]
async fn deep_expressions_are_refused_and_long_ones_work() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run("CREATE TABLE t (i int PRIMARY KEY, b bool); INSERT INTO t VALUES (1, true)").await;
    let nested = |depth: usize, [before, core, after]: [&str; 3]| {
        format!("SELECT {}{core}{} FROM t", before.repeat(depth), after.repeat(depth))
    };
    let shapes = [
        ["(", "i", ")"],
        ["", "i", " + 1"],
        ["", "i", "::text"],
        ["", "i", " IS NULL"],
        ["", "b", " IN (true, false)"],
        ["NOT ", "b", ""],
        ["- ", "i", ""],
        ["coalesce(", "i", ", 0)"],
        ["CAST(", "i", " AS int8)"],
        ["(", "b", " AND b)"],
    ];
    for shape in shapes {
        session.run(&nested(198, shape)).await;
        assert_eq!(session.error(&nested(10_000, shape)).await, "54001", "{shape:?}");
    }
    let chains = format!("){}", "+1".repeat(150));
    assert_eq!(session.error(&nested(150, ["(", "i", &chains])).await, "54001");
    // Each level doubles the size.
    assert_eq!(session.error(&nested(60, ["(", "b", " BETWEEN b AND b)"])).await, "54001");
    assert_eq!(session.error(&nested(60, ["(", "b", " IN (b, b))"])).await, "54001");

    assert_eq!(session.rows(&nested(50_000, ["", "b", " OR i = 2"])).await, "t");
    let list = format!("SELECT i FROM t WHERE i IN ({})", values(0..2000));
    assert_eq!(session.rows(&list).await, "1");
    assert_eq!(session.error(&"SELECT 1 UNION ".repeat(100_000)).await, "0A000");
    assert_eq!(session.error(&nested(300_000, ["", "b", " OR b"])).await, "54000");
}

#[tokio::test]
async fn a_transaction_above_its_limit_writes_nothing() {
    let cluster = start(1, &["--max-transaction-mib", "1"]).await;
    let mut session = connect(&cluster, 1).await;
    session.run(&wide_table("t", 10_000)).await;
    assert_eq!(session.error(&format!("INSERT INTO t VALUES {}", values(0..120))).await, "54000");
    let lines = (0..1000).map(|id| format!("{id}\n"));
    assert_eq!(copy(&mut session, "t (id) FROM STDIN", lines).await, "E(54000) Z(I)");
    assert_eq!(session.rows("SELECT count(*) FROM t").await, "0");
    session.run(&format!("INSERT INTO t VALUES {}", values(0..80))).await;
}

#[tokio::test]
async fn results_sorts_rows_and_keys_have_limits() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run(&wide_table("t", 100_000)).await;
    session.run(&format!("INSERT INTO t VALUES {}", values(0..10))).await;
    session.run("CREATE TABLE k (a text PRIMARY KEY, b char(600000), c char(600000))").await;
    let columns = |count: usize| vec!["v"; count].join(", ");
    let long_key = "k".repeat(5000);
    let queries = [
        format!("SELECT {} FROM t", columns(70)),
        format!("SELECT {} FROM t ORDER BY -id OFFSET 10", columns(140)),
        format!("SELECT {} FROM t", ["v"; 11].join(" || ")),
        format!("SELECT '' IN ({})", ["''::char(1000000)"; 70].join(", ")),
        format!("INSERT INTO k VALUES ('{long_key}')"),
        "INSERT INTO k VALUES ('a', 'b', 'c')".to_owned(),
        "SELECT count(*) FROM t a, t b, t c, t d".to_owned(),
        format!("SELECT count(*) FROM k{}", ", k".repeat(16)),
        "SELECT 1e999 * 10 AS above_the_limit".to_owned(),
        "SELECT 1e-1000 * 0.1 AS above_the_limit".to_owned(),
        "SELECT 1e99999999999 AS above_the_limit".to_owned(),
    ];
    for query in queries {
        assert_eq!(session.error(&query).await, "54000", "{}", &query[..30]);
    }
    // A sort with a limit keeps few rows.
    let top = format!("SELECT {} FROM t ORDER BY -id LIMIT 1", columns(140));
    assert_eq!(session.run(&top).await, "SELECT 1");
    assert_eq!(session.rows(&format!("SELECT * FROM k WHERE a = '{long_key}'")).await, "");
}

#[tokio::test]
async fn the_transactions_of_a_node_share_a_limit_that_spares_small_ones() {
    let cluster = start(1, &["--max-memory-mib", "3"]).await;
    let [mut first, mut second] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    first.run(&wide_table("t", 10_000)).await;
    let insert = |first: usize| format!("INSERT INTO t VALUES {}", values(first..first + 200));
    first.run(&format!("BEGIN; {}", insert(0))).await;
    assert_eq!(second.error(&insert(1000)).await, "53200");
    second.run("INSERT INTO t VALUES (-1)").await;
    drop(first);
    eventually(async || second.0.query(&insert(1000)).await.ok()).await;
}

#[tokio::test]
async fn a_forgotten_transaction_frees_its_memory_and_cannot_commit() {
    let cluster = start(1, &["--max-memory-mib", "3", "--retention-seconds", "5"]).await;
    let [mut forgotten, mut other] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    insist(cluster.address(1), &wide_table("t", 10_000)).await;
    let insert = format!("BEGIN; INSERT INTO t VALUES {}", values(0..200));
    forgotten.run(&insert).await;
    eventually(async || {
        let outcome = other.0.query(&insert).await;
        other.run("ROLLBACK").await;
        outcome.ok()
    })
    .await;
    let error = forgotten.0.query("COMMIT").await.unwrap_err().to_string();
    assert!(error.starts_with("40001") && error.contains("--retention-seconds"), "{error}");
    assert_eq!(forgotten.rows("SELECT count(*) FROM t").await, "0");
}

#[tokio::test]
async fn a_large_message_is_refused_before_its_body_arrives() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    let length: u32 = 17 << 20;
    let header = [&b"Q"[..], &(length + 4).to_be_bytes()].concat();
    session.0.stream().write_all(&header).await.unwrap();
    assert_eq!(session.transcript().await, "E(54000) Z(I)");
    session.0.stream().write_all(&vec![b'X'; length as usize]).await.unwrap();
    assert_eq!(session.rows("SELECT 1").await, "1");

    let mut stranger = Session(Connection::connect(cluster.address(1)).await.unwrap());
    let gssapi_request = 80_877_104_u32;
    stranger.0.send(None, &gssapi_request.to_be_bytes()).await.unwrap();
    assert_eq!(stranger.0.stream().read_u8().await.unwrap(), b'N');
    stranger.0.stream().write_all(b"GET ").await.unwrap();
    assert_eq!(stranger.transcript().await, "E(08P01)");
}

#[tokio::test]
async fn a_session_has_a_limited_number_of_statements_and_portals() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    for number in 0..=10_000 {
        session.parse(&format!("s{number}"), "", &[]).await;
    }
    assert_eq!(session.sync().await, "1 ".repeat(10_000) + "E(54000) Z(I)");
    for number in 0..=100 {
        session.bind(&format!("p{number}"), "s0", TEXT, &[]).await;
    }
    assert_eq!(session.sync().await, "2 ".repeat(100) + "E(54000) Z(I)");
    session.send('C', b"Ss0\0").await;
    session.parse("another", "", &[]).await;
    assert_eq!(session.sync().await, "3 1 Z(I)");
}

#[tokio::test]
async fn clients_that_do_not_read_lose_their_connections_and_block_nobody() {
    let cluster = start(1, &["--max-memory-mib", "100"]).await;
    let mut session = connect(&cluster, 1).await;
    session.run(&wide_table("t", 900_000)).await;
    session.run("INSERT INTO t VALUES (1)").await;
    let large = format!("SELECT {} FROM t", ["v"; 64].join(", "));
    let mut stalled = Vec::new();
    for _ in 0..6 {
        let mut client = connect(&cluster, 1).await;
        client.0.send_query(&large).await.unwrap();
        assert_eq!(client.0.receive().await.unwrap().tag, 'T');
        stalled.push(client);
    }
    assert_eq!(session.run(&large).await, "SELECT 1");
    assert_eq!(stalled[0].0.answer().await.unwrap_err().code(), "");
    assert_eq!(stalled[5].0.answer().await.unwrap().tag, "SELECT 1");
}

#[tokio::test]
async fn a_statement_ends_at_its_timeout_or_at_a_request_with_the_right_key() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    // No node runs there, so the statement waits for ever.
    let silent = Ports::reserve(1).unwrap();
    let endless = format!("ALTER CLUSTER ADD NODE 2 AT '{}'", silent.addresses()[0]);
    session.run("SET statement_timeout = 50").await;
    assert_eq!(session.error(&endless).await, "57014");

    let mut session = connect(&cluster, 1).await;
    let key = session.0.cancel_key.clone();
    cancel(&cluster, &key).await;
    session.0.send_query(&endless).await.unwrap();
    cancel(&cluster, &[&key[..7], &[!key[7]]].concat()).await;
    let pause = Duration::from_millis(300);
    assert!(timeout(pause, session.0.receive()).await.is_err());
    let message = eventually(async || {
        cancel(&cluster, &key).await;
        timeout(pause, session.0.receive()).await.ok()
    });
    assert_eq!(message.await.unwrap().field('C'), "57014");
}

#[tokio::test]
async fn a_cancel_request_ends_a_result_unless_its_writes_have_committed() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run(&wide_table("t", 100_000)).await;
    // The results exceed the buffers of the sockets.
    let columns = ["v"; 60].join(", ");
    let insert = format!("INSERT INTO t VALUES {} RETURNING {columns}", values(0..10));
    for (query, expected) in
        [(insert, "INSERT 0 10"), (format!("SELECT {columns} FROM t"), "57014")]
    {
        session.0.send_query(&query).await.unwrap();
        assert_eq!(session.0.receive().await.unwrap().tag, 'T');
        cancel(&cluster, &session.0.cancel_key).await;
        let outcome = session.0.answer().await;
        assert_eq!(outcome.map_or_else(|it| it.code().to_owned(), |it| it.tag), expected);
    }
}

/// Sends a cancel request, and waits until the server has closed its connection.
async fn cancel(cluster: &Cluster, key: &[u8]) {
    let mut other = Connection::connect(cluster.address(1)).await.unwrap();
    other.send(None, &[&80_877_102_u32.to_be_bytes(), key].concat()).await.unwrap();
    other.receive().await.unwrap_err();
}
