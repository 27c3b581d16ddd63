//! Runs the files in `scripts`. Each query is one line, and the indented lines after it are its
//! answer: the names and type OIDs of its columns, its rows, and its tag or SQLSTATE.
//!
//! The answers in `like_postgres` are those of PostgreSQL 15 with the collation `C`, in UTC. To
//! check them, and the tests of `wire` and `copy`, against an empty database that trusts the
//! user `postgres`:
//!
//! ```text
//! POSTGRES=127.0.0.1:5432 cargo test -p mini-sql -- like_postgres wire:: copy::
//! ```
//!
//! `UPDATE_GOLDENFILES=1` writes the answers into the scripts.

use std::fs;
use std::path::Path;

use mini_sql::client::QueryError;

use crate::kit::{Server, Session, connect, lines, start};

#[tokio::test]
async fn statements_are_answered_like_postgres() {
    let server = Server::start().await;
    let names =
        "expressions types select write tables sessions indexes scalars serial joins references";
    for name in names.split(' ') {
        run(&format!("like_postgres/{name}.txt"), server.connect().await, false).await;
    }
}

#[tokio::test]
async fn an_unsupported_feature_is_refused_with_its_name() {
    let cluster = start(1, &[]).await;
    run("unsupported.txt", connect(&cluster, 1).await, true).await;
}

#[tokio::test]
async fn conditions_on_the_key_become_spans() {
    let cluster = start(1, &[]).await;
    run("explain.txt", connect(&cluster, 1).await, true).await;
}

async fn run(name: &str, mut session: Session, shows_messages: bool) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts").join(name);
    let script = fs::read_to_string(&path).unwrap();
    let mut found = Vec::new();
    for line in script.lines().filter(|line| !line.starts_with(INDENT)) {
        found.push(line.to_owned());
        if !line.is_empty() && !line.starts_with('#') {
            let answer = answer(&mut session, line, shows_messages).await;
            found.extend(answer.iter().map(|line| format!("{INDENT}{line}")));
        }
    }
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return fs::write(path, found.join("\n") + "\n").unwrap();
    }
    for (index, (found, expected)) in found.iter().zip(script.lines()).enumerate() {
        assert_eq!(found, expected, "{name}:{}", index + 1);
    }
    assert_eq!(found.len(), script.lines().count(), "{name}");
}

async fn answer(session: &mut Session, query: &str, shows_messages: bool) -> Vec<String> {
    let answer = match session.0.query(query).await {
        Ok(answer) => answer,
        Err(error @ QueryError::Server { .. }) if shows_messages => return vec![error.to_string()],
        Err(QueryError::Server { code, .. }) => return vec![code],
        Err(error) => panic!("{query}: {error}"),
    };
    let mut output = Vec::new();
    if let Some(columns) = &answer.columns {
        let columns: Vec<_> = columns.iter().map(|it| format!("{}:{}", it.name, it.oid)).collect();
        output.push(format!("({})", columns.join(" ")));
    }
    output.extend(lines(&answer).iter().map(|row| format!("[{}]", row.replace('\n', "\\n"))));
    output.push(if answer.tag.is_empty() { "empty".to_owned() } else { answer.tag });
    output
}

const INDENT: &str = "    ";
