//! Counts the bytes that `mini-cassandra` writes and moves. `cassandra/method.md` has the method.
//!
//! `MINI_CASSANDRA_BIN` has the path of the server; by default, it is built from `systems`.

mod connection;
mod nodes;

use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use self::nodes::Nodes;
use crate::node::build;
use crate::report::{Results, Row};
use crate::rounds::{in_turns, medians, spread};

pub fn run(is_quick: bool) -> io::Result<Results> {
    let program = build::system("mini-cassandra", "MINI_CASSANDRA_BIN")?;
    let rows = if is_quick { 10_000 } else { 100_000 };
    Ok(vec![written(&program, rows)?, moved(&program, rows / 2)?].into())
}

/// The bytes of all nodes for one inserted row.
struct Cost {
    written: f64,
    sent: f64,
}

fn written(program: &Path, large_rows: usize) -> io::Result<Row> {
    let mut nodes = Nodes::start(program, 3)?;
    let mut client = nodes.connect()?;
    client.execute("CREATE TABLE bench.t (k int, at timestamp, v double, PRIMARY KEY (k, at))")?;
    let insert = |key, at| format!("INSERT INTO bench.t (k, at, v) VALUES ({key}, {at}, 0.5)");
    client.fill((0..large_rows).map(|at| insert(0, at)))?;
    for key in 1..=INSERTS {
        client.fill((0..SMALL_ROWS).map(|at| insert(key, at)))?;
    }

    let mut at = large_rows;
    let mut sides = [Some(vec![0; INSERTS]), Some((1..=INSERTS).collect())];
    let costs = in_turns(&mut sides, ROUNDS, |keys| {
        let written_before = nodes.written_bytes()?;
        let sent_before = nodes.received_bytes()?;
        for &key in keys.iter() {
            at += 1;
            client.execute(&insert(key, at))?;
        }
        Ok(Cost {
            written: (nodes.written_bytes()? - written_before) as f64 / INSERTS as f64,
            sent: (nodes.received_bytes()? - sent_before) as f64 / INSERTS as f64,
        })
    })?;
    client.expect_rows("bench.t WHERE k = 0", large_rows + ROUNDS * INSERTS)?;

    let [large, small] = medians(&costs, |it| it.written);
    let [large_sent, small_sent] = medians(&costs, |it| it.sent);
    let mut row = Row {
        family: "cassandra",
        row: format!("bytes written for a row in a partition of {},000 rows", large_rows / 1000),
        peer: "a partition of 100 rows in",
        version: "mini-cassandra",
        unit: "B",
        ours: large,
        peer_value: small,
        spread: spread(&costs, |it| it.written),
        target: Some(AIM),
        note: format!("{large_sent:.0} and {small_sent:.0} B over TCP"),
    };
    row.note_floor(WRITTEN_FLOOR);
    Ok(row)
}

fn moved(program: &Path, rows: usize) -> io::Result<Row> {
    let mut nodes = Nodes::start(program, 4)?;
    let mut client = nodes.connect()?;
    client.execute("CREATE TABLE bench.t (k int PRIMARY KEY, v text)")?;
    let value = "x".repeat(ROW_BYTES - size_of::<i32>());
    client.fill(
        (0..rows).map(|key| format!("INSERT INTO bench.t (k, v) VALUES ({key}, '{value}')")),
    )?;
    thread::sleep(QUIET_TIME);

    let before = nodes.received_bytes()?;
    nodes.join()?;
    thread::sleep(QUIET_TIME);
    let moved = (nodes.received_bytes()? - before) as f64 / 1e6;
    client.expect_rows("bench.t", rows)?;

    let share = (rows * ROW_BYTES) as f64 * 3.0 / 5.0 / 1e6;
    if moved < 0.8 * share {
        return Err(io::Error::other(format!("only {moved} MB have moved, of {share} MB")));
    }
    let mut row = Row {
        family: "cassandra",
        row: format!("data moved when a fifth node joins, {},000 rows of 1 KB", rows / 1000),
        peer: "its share in",
        version: "mini-cassandra",
        unit: "MB",
        ours: moved,
        peer_value: share,
        spread: None,
        target: Some(AIM),
        note: format!("{:.2} times the share", moved / share),
    };
    row.note_floor(MOVED_FLOOR);
    Ok(row)
}

const ROUNDS: usize = 5;

/// The rows of one round, and the number of small partitions.
const INSERTS: usize = 200;
const SMALL_ROWS: usize = 100;
const ROW_BYTES: usize = 1000;

/// The wait for messages that follow a load or a move.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// The ratios at 2, 1.5 and 1.1 times the bytes.
const WRITTEN_FLOOR: f64 = 0.5;
const MOVED_FLOOR: f64 = 0.67;
const AIM: f64 = 0.91;
