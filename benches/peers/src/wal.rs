//! Compares logs on a disk: their speed, and which records they lose after errors of the disk.

pub mod child;
mod comparison;
mod fjall;
mod follow;
mod large;
mod log;
mod logdb;
mod loss;
mod okaywal;
mod ours;
mod raft_engine;
mod raft_log;
mod raw;
mod session;
mod speed;
mod syncs;
mod wal_db;
mod work;

use std::io;

use crate::report::Results;

/// Runs all rows, and the tests of errors.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let line = |it: &log::Peer| format!("- {} {}: {}.\n", it.name, it.version, it.note);
    let text = format!("\n{}", log::PEERS[1..].iter().map(line).collect::<String>());
    let mut results = Results { text, ..Results::default() };
    for part in [appends, reads, waits, losses] {
        results.add(part(is_quick)?);
    }
    Ok(results)
}

/// Runs the rows of appends.
pub fn appends(is_quick: bool) -> io::Result<Results> {
    Ok(speed::rows(is_quick)?.into())
}

/// Runs the rows of small durable appends by a single writer.
pub fn single(is_quick: bool) -> io::Result<Results> {
    Ok(speed::durable(128, 1, is_quick)?.into())
}

/// Runs the rows of opening and reading.
pub fn reads(is_quick: bool) -> io::Result<Results> {
    Ok(Results { rows: large::rows(is_quick)?, ..Results::default() })
}

/// Runs the rows about waiting: of readers for appends, and of writers for new segments.
pub fn waits(is_quick: bool) -> io::Result<Results> {
    Ok(Results { rows: follow::rows(is_quick)?, ..Results::default() })
}

/// Tests which records are lost after errors of the disk.
pub fn losses(is_quick: bool) -> io::Result<Results> {
    let (text, failure) = loss::table(is_quick)?;
    Ok(Results { rows: Vec::new(), text, failure })
}
