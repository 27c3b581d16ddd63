//! The protocol, message by message. PostgreSQL passes these tests too.

use mini_sql::client::Connection;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::kit::{BINARY, Server, Session, TEXT, describe};

#[tokio::test]
async fn the_startup_refuses_encryption_and_offers_version_3_0() {
    let server = Server::start().await;
    let mut session = Session(Connection::connect(server.address).await.unwrap());
    let ssl_request = 80_877_103_u32;
    session.0.send(None, &ssl_request.to_be_bytes()).await.unwrap();
    assert_eq!(session.0.stream().read_u8().await.unwrap(), b'N');
    let startup =
        b"\0\x03\0\x02user\0postgres\0_pq_.new\0on\0options\0-c application_name=a\\ b\0\0";
    session.0.send(None, startup).await.unwrap();
    assert_eq!(session.0.receive().await.unwrap().body, b"\0\x03\0\0\0\0\0\x01_pq_.new\0"[..]);
    let greeting = session.transcript().await;
    assert!(greeting.starts_with("R ") && greeting.ends_with(" K Z(I)"), "{greeting}");
    for setting in ["application_name,a b", "DateStyle,ISO, MDY", "integer_datetimes,on"] {
        assert!(greeting.contains(&format!("S({setting})")), "{greeting}");
    }
}

#[tokio::test]
async fn ready_for_query_has_the_state_of_the_block_and_follows_changed_settings() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    let exchanges = [
        ("", "I Z(I)"),
        ("COMMIT", "N(25P01) C(COMMIT) Z(I)"),
        ("BEGIN; SET application_name = x", "C(BEGIN) C(SET) S(application_name,x) Z(T)"),
        ("BEGIN", "N(25001) C(BEGIN) Z(T)"),
        ("SELECT 1 / 0", "E(22012) S(application_name) Z(E)"),
        ("SELECT 1", "E(25P02) Z(E)"),
        ("COMMIT", "C(ROLLBACK) Z(I)"),
        ("DROP TABLE IF EXISTS nothing", "N(00000) C(DROP TABLE) Z(I)"),
    ];
    for (query, expected) in exchanges {
        session.0.send_query(query).await.unwrap();
        assert_eq!(session.transcript().await, expected, "{query}");
    }
}

#[tokio::test]
async fn parameters_take_their_types_from_their_places() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE inferred (i int PRIMARY KEY, v varchar(3), c char(3))").await;
    let statements = [
        ("INSERT INTO inferred VALUES ($1, $2, $3)", "1 t(23,1043,1042) n"),
        ("SELECT i FROM inferred WHERE v = $1 AND c = $2 LIMIT $3", "1 t(25,1042,20) T(i:23)"),
        ("SELECT $1 AS a, $2::int8 + $3 AS b", "1 t(25,20,20) T(a:25,b:20)"),
        ("DELETE FROM inferred WHERE i IN ($1, $2) RETURNING c", "1 t(23,23) T(c:1042)"),
        ("SHOW TimeZone", "1 t() T(TimeZone:25)"),
        ("", "1 t() n"),
        ("SELECT $2::int", "E(42P18)"),
        ("SELECT $1 IS NULL", "E(42P18)"),
        ("SELECT $1 + $2", "E(42725)"),
        ("SELECT $1 WHERE $1 = 1", "E(42P08)"),
        ("SELECT 1; SELECT 2", "E(42601)"),
    ];
    for (text, expected) in statements {
        session.parse("", text, &[]).await;
        session.send('D', b"S\0").await;
        assert_eq!(session.sync().await, format!("{expected} Z(I)"), "{text}");
    }
}

#[tokio::test]
async fn values_travel_in_binary() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    let values: [(u32, &[u8], &str); 18] = [
        (16, &[1], "true"),
        (1700, &[0, 2, 0, 0, 0, 0, 0, 3, 0, 12, 0x13, 0x88], "12.500"),
        (1700, &[0, 1, 0xff, 0xfe, 0x40, 0, 0, 5, 0x03, 0xe8], "-0.00001"),
        (700, &[0x3d, 0xcc, 0xcc, 0xcd], "0.1"),
        (701, &[0xff, 0xf0, 0, 0, 0, 0, 0, 0], "-Infinity"),
        (1082, &[0xff; 4], "1999-12-31"),
        (1082, &[0x7f, 0xff, 0xff, 0xff], "infinity"),
        (1083, &[0, 0, 0, 0, 0, 0, 0, 1], "00:00:00.000001"),
        (17, &[0, 0xff], "\\\\x00ff"),
        (17, &[], "\\\\x"),
        (2950, &[0xab; 16], "abababab-abab-abab-abab-abababababab"),
        (21, &[0xff, 0xfe], "-2"),
        (23, &[0x80, 0, 0, 0], "-2147483648"),
        (20, &[0, 0, 0, 1, 0, 0, 0, 0], "4294967296"),
        (1700, &[0, 1, 0, 2, 0x40, 0, 0, 0, 0, 12], "-1200000000"),
        (1700, &[0; 8], "0"),
        (1114, &[0xff; 8], "1999-12-31 23:59:59.999999"),
        (1184, &[0xff, 0, 0, 0, 0, 0, 0, 0], "0285-08-02 01:39:22.072064+00 BC"),
    ];
    for (oid, bytes, text) in values {
        session.parse("", "SELECT $1, $1::text", &[oid]).await;
        session.bind("", "", BINARY, &[bytes]).await;
        session.execute("", 0).await;
        let expected = format!("1 2 D({},{text}) C(SELECT 1) Z(I)", bytes.escape_ascii());
        assert_eq!(session.sync().await, expected);
    }
    let wrong: [(u32, &[u8], &str); 8] = [
        (23, &[0; 5], "22P03"),
        (1700, &[0, 1, 0, 0, 0, 0, 0, 0, 0x27, 0x10], "22P03"),
        (1082, &[0x80, 0, 0, 1], "22008"),
        (1083, &[0xff; 8], "22008"),
        (2950, &[0; 15], "08P01"),
        (23, &[0; 3], "08P01"),
        (25, &[0xff], "22021"),
        (1114, &[0x80, 0, 0, 0, 0, 0, 0, 1], "22008"),
    ];
    for (oid, bytes, code) in wrong {
        session.parse("", "SELECT $1", &[oid]).await;
        session.bind("", "", BINARY, &[bytes]).await;
        assert_eq!(session.sync().await, format!("1 E({code}) Z(I)"));
    }
}

#[tokio::test]
async fn a_portal_returns_its_rows_in_parts_until_its_transaction_ends() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE parts (i int); INSERT INTO parts VALUES (1), (2), (3)").await;
    session.run("BEGIN").await;
    session.parse("s", "SELECT i FROM parts ORDER BY i", &[]).await;
    session.bind("p", "s", TEXT, &[]).await;
    session.execute("p", 2).await;
    assert_eq!(session.sync().await, "1 2 D(1) D(2) s Z(T)");
    session.execute("p", 2).await;
    session.execute("p", 2).await;
    assert_eq!(session.sync().await, "D(3) C(SELECT 1) C(SELECT 0) Z(T)");
    session.bind("p", "s", TEXT, &[]).await;
    assert_eq!(session.sync().await, "E(42P03) Z(E)");
    session.run("ROLLBACK").await;
    session.execute("p", 0).await;
    assert_eq!(session.sync().await, "E(34000) Z(I)");
}

#[tokio::test]
async fn a_pipeline_is_one_transaction_and_skips_to_sync_after_an_error() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE piped (i int PRIMARY KEY)").await;
    for id in [1, 1, 2] {
        session.enqueue(&format!("INSERT INTO piped VALUES ({id})")).await;
    }
    assert_eq!(session.sync().await, "1 2 C(INSERT 0 1) 1 2 E(23505) Z(I)");
    assert_eq!(session.rows("SELECT * FROM piped").await, "");

    session.enqueue("INSERT INTO piped VALUES (3)").await;
    session.send('H', &[]).await;
    for expected in ["1", "2", "C(INSERT 0 1)"] {
        assert_eq!(describe(&session.0.receive().await.unwrap()), expected);
    }
    let mut other = server.connect().await;
    assert_eq!(other.rows("SELECT * FROM piped").await, "");
    assert_eq!(session.sync().await, "Z(I)");
    assert_eq!(other.rows("SELECT * FROM piped").await, "3");
}

#[tokio::test]
async fn a_prepared_statement_follows_its_table_unless_its_columns_change() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE followed (a int PRIMARY KEY, b int)").await;
    session.parse("s", "SELECT b FROM followed WHERE a = $1", &[]).await;
    session.parse("s", "SELECT 1", &[]).await;
    assert_eq!(session.sync().await, "1 E(42P05) Z(I)");
    let definitions = [
        ("(b int, a int); INSERT INTO followed VALUES (7, 1)", "D(7) C(SELECT 1) Z(I)"),
        ("(a int, b text)", "E(0A000) Z(I)"),
        ("(a int)", "E(42703) Z(I)"),
    ];
    for (definition, expected) in definitions {
        session.run(&format!("DROP TABLE followed; CREATE TABLE followed {definition}")).await;
        session.bind("", "s", TEXT, &[b"1"]).await;
        session.execute("", 0).await;
        // The error may come before or after `BindComplete`.
        assert_eq!(session.sync().await.trim_start_matches("2 "), expected);
    }
    session.run("DEALLOCATE s").await;
    session.bind("", "s", TEXT, &[b"1"]).await;
    assert_eq!(session.sync().await, "E(26000) Z(I)");
}

#[tokio::test]
async fn a_malformed_message_fails_and_nonsense_closes_only_its_connection() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    let messages: [(char, &[u8]); 4] = [
        ('P', b"\0SELECT 1\0\x00\x09"),
        ('B', b"\0\0\0\0\0\x01\x7f\xff\xff\xff"),
        ('D', b"X\0"),
        ('E', b"no end"),
    ];
    for (tag, body) in messages {
        session.parse("", "SELECT $1", &[]).await;
        session.send(tag, body).await;
        assert_eq!(session.sync().await, "1 E(08P01) Z(I)", "{tag}");
    }
    session.send('Q', b"SELECT '\xff'\0").await;
    assert_eq!(session.transcript().await, "E(22021) Z(I)");

    for nonsense in [&b"?\0\0\0\x04"[..], b"Q\0\0\0\x01", b"Q\xff\xff\xff\xff"] {
        let mut other = server.connect().await;
        other.0.stream().write_all(nonsense).await.unwrap();
        assert!(["E(08P01)", ""].contains(&other.transcript().await.as_str()));
    }
    assert_eq!(session.rows("SELECT 1").await, "1");
}
