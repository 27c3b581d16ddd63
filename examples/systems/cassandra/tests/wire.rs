//! Frames, bound values, events, and clients that misbehave.

use futures::future::join_all;
use mini_cassandra::client::{Connection, Query, QueryError};
use mini_cassandra::{Level, Value};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::kit::{COUNT, Cassandra, ONE, assert_like, bound, bounded, eventually, insert, set};

#[tokio::test]
async fn nonsense_closes_its_connection_and_no_other() {
    let cassandra = Cassandra::start(1, &[]).await;
    let mut bystander = cassandra.connect(1).await;
    let query = Query::new(ONE, COUNT);
    let cases: [(&[u8], &str); 9] = [
        (b"\x05\0\0\0\x05\0\0\0\0", "Invalid or unsupported protocol version (5); .. (4/v4)"),
        (b"\x02\0\0\x05\0\0\0\0", "version (2)"),
        (b"GET / HTTP/1.1\r\n\r\n", "version (71)"),
        (b"\x04\0\0\0\x07\xff\xff\xff\xff", "frame: 4294967295"),
        (b"\x04\0\0\0\x63\0\0\0\0", "opcode 99"),
        (b"\x04\x01\0\0\x05\0\0\0\0", "compression"),
        (b"\x04\0\0\0\x07\0\0\0\x04\x7f\xff\xff\xff", "needs 2147483647 bytes"),
        (b"\x04\0\0\0\x09\0\0\0\x05\0\0\0\x01\xff", "UTF-8"),
        (&query.frame(), "STARTUP"),
    ];
    for (bytes, words) in cases {
        let socket = TcpStream::connect(cassandra.cluster.address(1)).await.unwrap();
        let mut connection = Connection { socket };
        connection.socket.write_all(bytes).await.unwrap();
        assert_like(bounded(connection.receive()).await.unwrap_err(), &format!("0x000a..{words}"));
        assert!(matches!(bounded(connection.receive()).await, Err(QueryError::Io(_))));
    }
    assert_eq!(bystander.run(&query).await.unwrap().rows, ["0"]);
}

#[tokio::test]
async fn bound_values_are_checked_against_their_types() {
    let cassandra = Cassandra::start(1, &[]).await;
    let text = "UPDATE ks.t SET v = ? WHERE k = ? AND c IN ?";
    let list = b"\0\0\0\x01\0\0\0\x04\0\0\0\x07";
    let good = [set("a"), set(1_i32.to_be_bytes()), set(list)];
    for (index, wrong) in [
        (0, set([0xFF])),
        (1, set([])),
        (1, set([0; 8])),
        (1, Value::Unset),
        (2, Value::Null),
        (2, set(&list[..9])),
        (2, set([0x7F; 4])),
        (2, set(b"\0\0\0\x01\0\0\0\0")),
    ] {
        let mut query = bound(text, &good);
        query.values[index] = wrong;
        assert_like(cassandra.run(1, &query).await.unwrap_err(), "0x2200");
    }
    cassandra.run(1, &bound(text, &good)).await.unwrap();
    assert_eq!(cassandra.rows(1, ONE, "SELECT k, c, v FROM ks.t").await, ["1 7 a"]);
}

#[tokio::test]
async fn malformed_numbers_and_collections_are_refused() {
    let cassandra = Cassandra::start(1, &[]).await;
    let columns = "a ascii, d decimal, i inet, n varint, s set<tinyint>";
    cassandra.rows(1, ONE, &format!("ALTER TABLE ks.t ADD ({columns})")).await;
    for (column, value, words) in [
        ("a", set("\u{e9}"), "ascii"),
        ("d", set([0; 4]), "decimal"),
        ("d", set([0x80, 0, 0, 0, 1]), "decimal"),
        ("i", set([0; 5]), "inet"),
        ("n", set([]), "varint"),
        ("n", set([1; 1025]), "at most 1024 bytes"),
        ("s", set([0x7F; 4]), "the limit is 65535"),
        ("s", set(b"\0\0\0\x01\xff\xff\xff\xff"), "set<tinyint>"),
        ("s", set(b"\0\0\0\x01\0\0\0\x02ab"), "set<tinyint>"),
        ("s", set(b"\0\0\0\0\0\0\0\x01a"), "set<tinyint>"),
    ] {
        let query = bound(&format!("INSERT INTO ks.t (k, c, {column}) VALUES (1, 1, ?)"), &[value]);
        assert_like(cassandra.run(1, &query).await.unwrap_err(), &format!("0x2200 .. {words}"));
    }
}

#[tokio::test]
async fn a_bound_set_is_sorted_and_one_that_is_not_set_changes_nothing() {
    let cassandra = Cassandra::start(1, &[]).await;
    let columns = "k frozen<set<text>> PRIMARY KEY, s set<text>";
    cassandra.rows(1, ONE, &format!("CREATE TABLE ks.u ({columns})")).await;
    let unsorted = set(b"\0\0\0\x03\0\0\0\x01b\0\0\0\x01a\0\0\0\x01b");
    for value in [unsorted.clone(), Value::Unset] {
        let query = bound("UPDATE ks.u SET s = ? WHERE k = ?", &[value, unsorted.clone()]);
        cassandra.run(1, &query).await.unwrap();
    }

    let select = Query::new(ONE, "SELECT s FROM ks.u WHERE k = {'a', 'b'}");
    assert_eq!(cassandra.connect(1).await.display(&select).await.unwrap(), ["s", "{a, b}"]);
}

#[tokio::test]
async fn a_conditional_batch_frame_needs_a_serial_level_and_ignores_its_timestamp() {
    let cassandra = Cassandra::start(1, &[]).await;
    let mut connection = cassandra.connect(1).await;
    let mut logged_pair = b"\0\0\x02".to_vec();
    for text in [insert(1, 1, "a"), insert(1, 2, "b") + " IF NOT EXISTS"] {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        logged_pair.extend([b"\0", &length[..], text.as_bytes(), b"\0\0"].concat());
    }
    let body = |serial: Level| {
        let far_future = (1_i64 << 60).to_be_bytes();
        [&logged_pair[..], b"\0\x01\x30", &serial.0.to_be_bytes(), &far_future].concat()
    };
    assert_like(connection.call(BATCH, &body(ONE)).await.unwrap_err(), "0x2200 the serial");
    let result = connection.call(BATCH, &body(Level::LOCAL_SERIAL)).await.unwrap();
    assert!(result.ends_with(b"[applied]\0\x04\0\0\0\x01\0\0\0\x01\x01"));
    assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["2"]);

    cassandra.rows(1, ONE, "DELETE FROM ks.t WHERE k = 1").await;
    assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["0"]);
}

#[tokio::test]
async fn a_batch_frame_mixes_texts_and_prepared_statements() {
    let cassandra = Cassandra::start(1, &[]).await;
    let mut connection = cassandra.connect(1).await;
    let id = connection.prepare("UPDATE ks.t SET w = ? WHERE k = 1 AND c = 1").await.unwrap();
    let text = insert(1, 1, "a");
    let length = u32::try_from(text.len()).unwrap().to_be_bytes();
    let logged_pair = b"\0\0\x02".to_vec();
    let first = [b"\0", &length[..], text.as_bytes(), b"\0\0"].concat();
    let second = [b"\x01\0\x18", &id[..], b"\0\x01\0\0\0\x01b"].concat();
    let level_and_timestamp = [b"\0\x01\x20", &77_i64.to_be_bytes()[..]].concat();
    let body = [logged_pair, first, second, level_and_timestamp].concat();
    connection.call(BATCH, &body).await.unwrap();
    assert_eq!(cassandra.rows(1, ONE, "SELECT v, w, writetime(w) FROM ks.t").await, ["a b 77"]);
}

#[tokio::test]
async fn the_id_of_a_statement_depends_on_its_keyspace_and_not_on_its_node() {
    let cassandra = Cassandra::start(2, &[]).await;
    cassandra.create("other", 1).await;
    let id = async |node, keyspace: &str, text: &str| {
        let mut connection = cassandra.connect(node).await;
        connection.run(&Query::new(ONE, format!("USE {keyspace}"))).await.unwrap();
        connection.prepare(text).await.unwrap()
    };
    let text = "SELECT * FROM t";
    assert_eq!(id(1, "ks", text).await, id(2, "ks", text).await);
    assert_ne!(id(1, "ks", text).await, id(1, "other", text).await);
    assert_eq!(id(1, "ks", COUNT).await, id(2, "other", COUNT).await);
}

#[tokio::test]
async fn a_registered_connection_gets_events() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    let mut connection = cassandra.connect(2).await;
    connection.call(REGISTER, b"\0\x02\0\x0dSCHEMA_CHANGE\0\x0dSTATUS_CHANGE").await.unwrap();
    let mut next = async || bounded(connection.receive()).await.unwrap().escape_ascii().to_string();
    cassandra.rows(1, ONE, "CREATE TABLE ks.new (k int PRIMARY KEY)").await;
    assert_like(next().await, "SCHEMA_CHANGE .. CREATED .. TABLE .. ks .. new");
    cassandra.rows(1, ONE, "ALTER TABLE ks.new ADD v int").await;
    assert_like(next().await, "SCHEMA_CHANGE .. UPDATED .. TABLE .. ks .. new");
    cassandra.rows(1, ONE, "DROP TABLE ks.new").await;
    assert_like(next().await, "SCHEMA_CHANGE .. DROPPED .. TABLE .. ks .. new");
    cassandra.cluster.kill(1);
    assert_like(next().await, r"STATUS_CHANGE .. DOWN\x04\x7f\x00\x00\x01");
    cassandra.restart(1);
    assert_like(next().await, "STATUS_CHANGE .. UP");
}

#[tokio::test]
async fn pipelined_requests_are_answered_after_the_client_has_stopped_sending() {
    let cassandra = Cassandra::start(1, &[]).await;
    let mut connection = cassandra.connect(1).await;
    let frames: Vec<_> = (0..500).map(|key| Query::new(ONE, insert(key, 1, "")).frame()).collect();
    connection.socket.write_all(&frames.concat()).await.unwrap();
    connection.socket.shutdown().await.unwrap();
    for _ in frames {
        bounded(connection.receive()).await.unwrap();
    }
    assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["500"]);
}

#[tokio::test]
async fn clients_that_do_not_read_hold_bounded_memory() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, &insert(1, 1, &"x".repeat(1_000_000))).await;
    let frames = Query::new(ONE, "SELECT v FROM ks.t WHERE k = 1").frame().repeat(500);
    let mut clients = join_all((0..12).map(|_| cassandra.connect(1))).await;
    for client in &mut clients {
        let before = cassandra.metric(1, "requests_total").await;
        client.socket.write_all(&frames).await.unwrap();
        eventually(async || cassandra.metric(1, "requests_total").await >= before + 128).await;
    }
    assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["1"]);
    let resident = cassandra.cluster.resident_bytes(1);
    assert!(resident.is_none_or(|bytes| bytes < 800 << 20), "{resident:?}");
    drop(clients);
    cassandra.wait_for_metric(1, "buffered_bytes", 0).await;
}

const REGISTER: u8 = 11;
const BATCH: u8 = 13;
