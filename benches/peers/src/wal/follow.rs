//! Rows about waiting: a reader waits for new records, and a writer waits while the log starts a
//! new segment.

use std::io;
use std::thread;
use std::time::Instant;

use super::comparison::{Comparison, Remarks};
use super::log::{Options, Peer, peers, record};
use super::work::pool;
use crate::folder::folder;
use crate::report::Row;

/// Runs all rows.
pub fn rows(is_quick: bool) -> io::Result<Vec<Row>> {
    let mut rows = tail(is_quick)?;
    rows.extend(roll(is_quick)?);
    Ok(rows)
}

/// Measures the time until a reader has received all batches. Each batch is synced.
fn tail(is_quick: bool) -> io::Result<Vec<Row>> {
    let (batches, rounds) = if is_quick { (100, 3) } else { (1_000, 9) };
    let pool = pool(128);
    let row = format!("writer to tail reader, 128 B, {batches} synced batches of 100");
    let comparison =
        Comparison { row, unit: "us/record", rounds, peers: peers(&["ours", "logdb"]) };
    let measure = |peer: &'static Peer| {
        let folder = folder()?;
        let log = (peer.open)(folder.path(), Options::default())?;
        let count = batches * 100;
        let start = Instant::now();
        thread::scope(|scope| {
            let reader = scope.spawn(|| log.follow(count));
            for _ in 0..batches {
                log.append_batch(&pool[..100])?;
                log.sync()?;
            }
            reader.join().expect("the reader does not panic")
        })?;
        let elapsed = start.elapsed();
        log.close()?;
        Ok(elapsed.as_secs_f64() * 1e6 / count as f64)
    };
    let note = "our reader is woken, a `Tailer` polls";
    comparison.run(measure, |_| Remarks {
        target: Some(1.0),
        note: note.into(),
        ..Remarks::default()
    })
}

/// Measures the slowest appends. One append in 256 begins a segment.
fn roll(is_quick: bool) -> io::Result<Vec<Row>> {
    let (appends, rounds) = if is_quick { (1_000, 1) } else { (4_000, 5) };
    let names = ["ours", "raft-engine", "wal-db"];
    let row = "durable 16384 B, segments of 4 MiB, p99.9".to_owned();
    let comparison = Comparison { row, unit: "us", rounds, peers: peers(&names) };
    let options = Options { segment_bytes: Some(4 << 20), ..Options::default() };
    let measure = |peer: &'static Peer| {
        let folder = folder()?;
        let log = (peer.open)(folder.path(), options)?;
        let record = record(0, 16 << 10);
        let mut times = Vec::with_capacity(appends);
        for _ in 0..appends {
            let start = Instant::now();
            log.append_durable(0, &record)?;
            times.push(start.elapsed().as_secs_f64() * 1e6);
        }
        log.close()?;
        times.sort_by(f64::total_cmp);
        Ok(times[appends * 999 / 1_000])
    };
    let mut rows = comparison.run(measure, |_| Remarks::default())?;

    for row in rows.iter_mut().filter(|row| row.peer == "raft-engine") {
        row.target = Some(1.5);
        row.note_floor(0.9);
    }
    Ok(rows)
}
