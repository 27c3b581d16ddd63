//! Compares the layers of a sharded service: the shared log, many Raft groups, and `Shards`.
//!
//! `shards/method.md` describes the rows. The row for etcd needs its program in `ETCD_BIN`. A run
//! without it is not recorded.

pub mod appends;
pub mod child;
pub mod commits;
mod engine;
pub mod in_memory;
mod load;
mod memory;
pub mod on_redb;
mod value;

use std::fs;
use std::io;

use tempfile::TempDir;

use crate::node::cluster::FOLDER;
use crate::report::{Peer, Results, Row, median};
use crate::rounds::turns;

/// Runs all rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let mut results = Results::default();
    for part in [appends::run, commits::run, in_memory::run, on_redb::run] {
        results.add(part(is_quick)?);
    }
    Ok(results)
}

/// The errors of all libraries.
type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Measures all `sides` in each round, beginning with another one each time. Returns the samples
/// of each side.
fn alternate<S, T>(
    rounds: usize,
    sides: &[S],
    measure: impl Fn(&S) -> Outcome<T>,
) -> io::Result<Vec<Vec<T>>> {
    let mut samples: Vec<Vec<T>> = sides.iter().map(|_| Vec::new()).collect();
    for side in turns(rounds, sides.len()) {
        samples[side].push(measure(&sides[side]).map_err(io::Error::other)?);
    }
    Ok(samples)
}

/// Returns the median of one figure for each side.
fn medians<T>(samples: &[Vec<T>], figure: impl Fn(&T) -> f64) -> Vec<f64> {
    samples.iter().map(|side| median(side.iter().map(&figure).collect())).collect()
}

fn row(name: &str, peer: Peer, unit: &'static str, ours: f64, peer_value: f64) -> Row {
    Row {
        family: "shards",
        row: name.to_owned(),
        peer: peer.name,
        version: peer.version,
        unit,
        ours,
        peer_value,
        spread: None,
        target: peer.target,
        note: String::new(),
    }
}

/// Returns an empty directory on the disk that all sides use.
fn directory() -> io::Result<TempDir> {
    fs::create_dir_all(FOLDER)?;
    tempfile::tempdir_in(FOLDER)
}

fn ensure(holds: bool, failure: &str) -> Outcome<()> {
    if holds { Ok(()) } else { Err(failure.into()) }
}
