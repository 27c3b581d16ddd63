//! Runs the files in `scripts`. After a statement, `=` begins each row, and `!` its error.

use mini_cassandra::client::Query;

use crate::kit::{Cassandra, ONE, assert_like};

#[tokio::test]
async fn statements_have_the_results_of_their_script() {
    run(include_str!("scripts/results.txt")).await;
}

#[tokio::test]
async fn a_wrong_or_unsupported_statement_is_refused_with_its_reason() {
    run(include_str!("scripts/refusals.txt")).await;
}

#[tokio::test]
async fn a_syntax_error_names_its_line_and_counts_characters() {
    let cassandra = Cassandra::start(1, &[]).await;
    let text = "SELECT * -- note\r\nFROM ks.t\n/* \u{e9} */ WHER k = 1";
    assert_like(cassandra.error(1, ONE, text).await, "0x2000 line 3:8 .. 'WHER'");
    assert_like(cassandra.error(1, ONE, "USE\u{a0}ks").await, "0x2000 line 1:3 .. U+00A0");
}

async fn run(script: &str) {
    let cassandra = Cassandra::start(1, &[]).await;
    let mut connection = cassandra.connect(1).await;
    let mut lines = script.lines().filter(|it| !it.is_empty() && !it.starts_with('#')).peekable();
    while let Some(text) = lines.next() {
        println!("{text}");
        let outcome = connection.run(&Query::new(ONE, text)).await;
        if let Some(error) = lines.next_if(|line| line.starts_with('!')) {
            assert_like(outcome.unwrap_err(), &error[2..]);
            continue;
        }
        let mut rows = Vec::new();
        while let Some(row) = lines.next_if(|line| line.starts_with('=')) {
            rows.push(&row[2..]);
        }
        assert_eq!(outcome.unwrap().rows, rows);
    }
}
