//! `COPY` in both directions. PostgreSQL passes the tests that use a `Server` too.

use crate::kit::{Server, Session, connect, start};

#[tokio::test]
async fn lines_are_read_wherever_the_messages_end() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE lines (i int PRIMARY KEY, t text, c char(2) DEFAULT 'd')").await;
    let data = b"1\ta\\tb\\\\\r\n2\t\\N\r\n3\t\\x41\\102\\q\\\n\\\t\r\n4\t\r\n\\.\r\nignored";
    for size in [1, 2, 3, data.len()] {
        session.run("DELETE FROM lines").await;
        let outcome = copy(&mut session, "lines (i, t) FROM STDIN", data.chunks(size)).await;
        assert_eq!(outcome, "C(COPY 4) Z(I)");
        let rows = session.rows("SELECT * FROM lines ORDER BY i").await;
        assert_eq!(rows, "1|a\tb\\|d  2|null|d  3|ABq\n\t|d  4||d ");
    }
    let options = "lines FROM STDIN WITH (DELIMITER ',', NULL '')";
    assert_eq!(copy(&mut session, options, [&b"5,,x"[..]]).await, "C(COPY 1) Z(I)");
    assert_eq!(session.rows("SELECT * FROM lines WHERE i = 5").await, "5|null|x ");
}

#[tokio::test]
async fn csv_is_read_wherever_the_messages_end() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE sheet (i int PRIMARY KEY, t text)").await;
    let data = b"i,\"t\r\n\"\r\n1,\r\n2,\"\"\r\n\"3\",a\"\"\",\n\\.\n\"\\N\r\n4,\\";
    for size in [1, 2, 3, data.len()] {
        session.run("DELETE FROM sheet").await;
        let outcome = copy(&mut session, "sheet FROM STDIN CSV HEADER", data.chunks(size)).await;
        assert_eq!(outcome, "C(COPY 4) Z(I)");
        let rows = session.rows("SELECT * FROM sheet ORDER BY i").await;
        assert_eq!(rows, "1|null 2| 3|a\",\n\\.\n\\N 4|\\");
    }
    for data in ["5,\"open\n", "5,a,b\n", "5\n"] {
        let outcome = copy(&mut session, "sheet FROM STDIN (FORMAT csv)", [data]).await;
        assert_eq!(outcome, "E(22P04) Z(I)", "{data}");
    }
}

#[tokio::test]
async fn rows_are_written_as_text_and_as_csv() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    let rows = r#"(1, NULL), (2, ''), (3, E'a;"\n'), (4, '\.')"#;
    session
        .run(&format!("CREATE TABLE written (i int, t text); INSERT INTO written VALUES {rows}"))
        .await;
    let cases = [
        ("written TO STDOUT DELIMITER ';'", r#"d(1;\\N\n) d(2;\n) d(3;a\\;\"\\n\n) d(4;\\\\.\n)"#),
        (
            "written (t) TO STDOUT (FORMAT csv, HEADER)",
            r#"d(t\n) d(\n) d(\"\"\n) d(\"a;\"\"\n\"\n) d(\"\\.\"\n)"#,
        ),
        ("(SELECT i * 2 FROM written ORDER BY -i) TO STDOUT", r"d(8\n) d(6\n) d(4\n) d(2\n)"),
    ];
    for (target, lines) in cases {
        session.0.send_query(&format!("COPY {target}")).await.unwrap();
        assert_eq!(session.transcript().await, format!("H {lines} c C(COPY 4) Z(I)"));
        session.enqueue(&format!("COPY {target}")).await;
        assert_eq!(session.sync().await, format!("1 2 H {lines} c C(COPY 4) Z(I)"));
    }
    assert_eq!(session.error("COPY written (i, i) TO STDOUT").await, "42701");
}

#[tokio::test]
async fn a_bad_line_loads_nothing() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE loaded (i int PRIMARY KEY, v varchar(2))").await;
    let lines: [(&[u8], &str); 8] = [
        (b"1\tb\n", "23505"),
        (b"\\N\tb\n", "23502"),
        (b"x\tb\n", "22P02"),
        (b"2\tlong\n", "22001"),
        (b"2\n", "22P04"),
        (b"2\tb\tc\n", "22P04"),
        (b"2\tb\r\n", "22P04"),
        (b"2\t\\0\n", "22021"),
    ];
    for (line, code) in lines {
        let outcome = copy(&mut session, "loaded FROM STDIN", [b"1\ta\n", line, b"9\tz\n"]).await;
        assert_eq!(outcome, format!("E({code}) Z(I)"), "{}", line.escape_ascii());
    }
    session.0.send_query("COPY loaded FROM STDIN").await.unwrap();
    session.send('d', b"1\ta\n").await;
    session.send('f', b"no\0").await;
    assert_eq!(session.transcript().await, "G E(57014) Z(I)");
    assert_eq!(session.rows("SELECT count(*) FROM loaded").await, "0");
}

#[tokio::test]
async fn the_extended_protocol_ignores_a_sync_during_the_data() {
    let server = Server::start().await;
    let mut session = server.connect().await;
    session.run("CREATE TABLE synced (i int)").await;
    session.enqueue("COPY synced FROM STDIN").await;
    session.send('S', &[]).await;
    session.send('d', b"1\n1\n").await;
    session.send('c', &[]).await;
    assert_eq!(session.sync().await, "1 2 G C(COPY 2) Z(I)");
    assert_eq!(session.rows("SELECT * FROM synced").await, "1 1");
}

#[tokio::test]
async fn an_error_names_its_line_and_column() {
    let cluster = start(1, &[]).await;
    let mut session = connect(&cluster, 1).await;
    session.run("CREATE TABLE t (i int)").await;
    let inputs = [
        ("1\n".repeat(200) + "x\n", "COPY t, line 201: column i: invalid input"),
        ("1\n1\t2\n".to_owned(), "COPY t, line 2: extra data"),
        ("\u{feff}1\n".to_owned(), "COPY t, line 1: column i has a byte order mark"),
    ];
    for (data, expected) in inputs {
        session.0.send_query("COPY t FROM STDIN").await.unwrap();
        session.send('d', data.as_bytes()).await;
        session.send('c', &[]).await;
        let error = session.0.answer().await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

pub(crate) async fn copy(
    session: &mut Session,
    target: &str,
    parts: impl IntoIterator<Item = impl AsRef<[u8]>>,
) -> String {
    session.0.send_query(&format!("COPY {target}")).await.unwrap();
    assert_eq!(session.0.receive().await.unwrap().tag, 'G');
    for part in parts {
        session.send('d', part.as_ref()).await;
    }
    session.send('c', &[]).await;
    session.transcript().await
}
