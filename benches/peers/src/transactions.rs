//! Compares sagas with dtmrs and steno, the syncs of two-phase commit with a raw loop, and `mvcc`
//! with skipdb.

mod durable;
mod layers;
mod mvcc;
mod two_phase;

use std::io;

use tokio::runtime::Runtime;

use crate::report::{Family, Results, Row, median, peer};

/// Runs all rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = if is_quick { 3 } else { 7 };
    let each = if is_quick { 5 } else { 30 };
    let runtime = Runtime::new()?;
    let mut durable = FAMILY.row(
        "**durable sagas of 3 steps, 64 at a time**",
        peer("dtmrs", "0.13.0", 3.0),
        rounds,
        || runtime.block_on(durable::ours(each)),
        || runtime.block_on(durable::dtmrs(each)),
    );
    let [ours, theirs] = [durable.ours, durable.peer_value].map(|nanoseconds| 1e9 / nanoseconds);
    durable.note = format!("{ours:.0} and {theirs:.0} sagas a second");
    let layers = FAMILY.row(
        "**saga of 10 layers with 4 steps each**, in memory",
        peer("steno", "0.5.0", 1000.0),
        rounds,
        layers::ours,
        layers::steno,
    );
    let commits = commits(&runtime, rounds, if is_quick { 2000 } else { 20_000 })?;
    let mut results = Results { rows: vec![durable, layers, commits], ..Results::default() };
    results.add(run_mvcc(is_quick)?);
    Ok(results)
}

/// Runs the rows of `mvcc`.
pub fn run_mvcc(is_quick: bool) -> io::Result<Results> {
    Ok(Results { rows: mvcc::rows(is_quick), ..Results::default() })
}

/// Returns the row whose ratio is the number of commits for each sync of a node.
fn commits(runtime: &Runtime, rounds: usize, count: u32) -> io::Result<Row> {
    let mut syncs = Vec::new();
    let mut times = Vec::new();
    let mut raw_times = Vec::new();
    for _ in 0..rounds {
        let cost = runtime.block_on(two_phase::ours(count))?;
        syncs.push(cost.syncs);
        times.push(cost.nanoseconds);
        raw_times.push(two_phase::raw(count / 50)?);
    }
    let [ours, raw] = [times, raw_times].map(|times| 1e9 / median(times));
    Ok(Row {
        family: FAMILY.0,
        row: "two-phase commit over `wal` files, 3 nodes, 64 at a time".into(),
        peer: "raw",
        version: "std",
        unit: "syncs for 1,000 commits",
        ours: 1000.0 * median(syncs),
        peer_value: 1000.0,
        spread: None,
        target: Some(10.0),
        note: format!("{ours:.0} commits a second; the raw loop syncs {raw:.0} times a second"),
    })
}

const FAMILY: Family = Family("transactions");

/// The number of sagas, or of transactions, that run at a time.
const CONCURRENT: u32 = 64;
