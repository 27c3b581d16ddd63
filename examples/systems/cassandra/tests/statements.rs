//! Runs the files in `scripts`. After a statement, `=` begins each row, and `!` its error.
//! A line with `:` has the names of the columns. Indented lines continue a statement.

use mini_cassandra::client::Query;

use crate::kit::{Cassandra, ONE, assert_like, bounded};

#[tokio::test]
async fn statements_have_the_results_of_their_script() {
    run(include_str!("scripts/results.txt")).await;
}

#[tokio::test]
async fn a_wrong_or_unsupported_statement_is_refused_with_its_reason() {
    run(include_str!("scripts/refusals.txt")).await;
}

#[tokio::test]
async fn each_type_takes_its_own_literals() {
    run(include_str!("scripts/types.txt")).await;
}

#[tokio::test]
async fn collections_change_by_element() {
    run(include_str!("scripts/collections.txt")).await;
}

#[tokio::test]
async fn conditions_decide_a_write_and_show_what_they_found() {
    run(include_str!("scripts/conditions.txt")).await;
}

#[tokio::test]
async fn counters_only_count() {
    run(include_str!("scripts/counters.txt")).await;
}

#[tokio::test]
async fn an_altered_table_keeps_its_cells() {
    run(include_str!("scripts/alterations.txt")).await;
}

#[tokio::test]
async fn keys_of_any_width_sort_by_their_value() {
    let cassandra = Cassandra::start(1, &[]).await;
    let run = async |text: String| cassandra.rows(1, ONE, &text).await;
    for (number, (kind, ascending)) in SORTED.into_iter().enumerate() {
        let table = format!("ks.t{number}");
        let columns = format!("k int, a {kind}, d {kind}, n int, v {kind}, PRIMARY KEY (k, a, d)");
        run(format!("CREATE TABLE {table} ({columns}) WITH CLUSTERING ORDER BY (a, d DESC)")).await;
        let values: Vec<_> = ascending.split(' ').collect();
        let fixed = values[0];
        for (rank, it) in values.iter().enumerate() {
            for key in [format!("0, {it}, {fixed}"), format!("1, {fixed}, {it}")] {
                run(format!("INSERT INTO {table} (k, a, d, n, v) VALUES ({key}, {rank}, {it})"))
                    .await;
            }
        }

        let mut ranks: Vec<_> = (0..values.len()).map(|rank| rank.to_string()).collect();
        for (partition, key) in [(0, "a"), (1, "d")] {
            let column = |name| run(format!("SELECT {name} FROM {table} WHERE k = {partition}"));
            assert_eq!(column("n").await, ranks, "{kind}");
            assert_eq!(column(key).await, column("v").await, "{kind}");
            ranks.reverse();
        }
    }
}

#[tokio::test]
async fn a_described_table_can_be_created_again() {
    let cassandra = Cassandra::start(1, &[]).await;
    let run = async |text: &str| cassandra.rows(1, ONE, text).await.concat();
    run("ALTER TABLE ks.t ADD (z varchar, a map<date, frozen<list<set<inet>>>>)").await;
    let described = run("DESCRIBE ks.t").await;
    assert_like(&described, "a map<date, frozen<list<frozen<set<inet>>>>>, .. v text, .. z text,");

    run("DROP TABLE ks.t").await;
    run(described.strip_prefix("ks table t ").unwrap()).await;
    assert_eq!(run("DESCRIBE ks.t").await, described);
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
    let script = script.replace("\n    ", " ");
    let mut lines = script.lines().filter(|it| !it.is_empty() && !it.starts_with('#')).peekable();
    while let Some(text) = lines.next() {
        println!("{text}");
        let outcome = bounded(connection.display(&Query::new(ONE, text))).await;
        if let Some(error) = lines.next_if(|line| line.starts_with('!')) {
            assert_like(outcome.unwrap_err(), &error[2..]);
            continue;
        }

        let mut shown = outcome.unwrap().into_iter();
        let names = shown.next();
        if let Some(expected) = lines.next_if(|line| line.starts_with(':')) {
            assert_eq!(names.unwrap(), expected[2..]);
        }
        let mut rows = Vec::new();
        while let Some(row) = lines.next_if(|line| line.starts_with('=')) {
            rows.push(&row[2..]);
        }
        assert_eq!(shown.as_slice(), rows);
    }
}

const SORTED: [(&str, &str); 11] = [
    ("ascii", "'' 'A' 'a' 'aa'"),
    ("tinyint", "-128 -1 0 127"),
    ("smallint", "-32768 -1 0 255 256"),
    ("float", "-Infinity -2 -1.5 -0.0 0 1e-40 2 Infinity NaN"),
    ("varint", "-99999999999999999999 -257 -129 -128 -1 0 127 128 99999999999999999999"),
    ("decimal", "-1e999 -10 -1.55 -1.5 -0.01 0 1e-999 0.1 1.05 1.5 1.55 9 10 1e999"),
    ("date", "0 '1969-12-31' '1970-01-01' '2024-02-29' 4294967295"),
    ("time", "0 '00:00:00.1' '23:59:59'"),
    ("inet", "'0.0.0.0' '::1' '9.0.0.0' '10.0.0.0' '200.0.0.0'"),
    ("frozen<list<int>>", "[] [-1] [-1,-5] [0] [0,0,0] [1]"),
    ("frozen<map<text, set<int>>>", "{} {'a':{}} {'a':{},'b':{}} {'a':{-1}} {'ab':{}}"),
];
