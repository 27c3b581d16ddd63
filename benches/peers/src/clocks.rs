//! Compares clocks: hybrid clocks, version vectors, interval trees and versioned stores.

mod hybrid;
mod trees;
mod vectors;
mod versions;

use std::io;

use crate::report::{Family, Peer, Results, peer, time};

/// Runs all rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = rounds(is_quick);
    let mut rows = hybrid::rows(rounds);
    rows.extend(vectors::rows(rounds));
    rows.extend(trees::rows(rounds));
    rows.extend(versions::rows(if is_quick { 3 } else { 9 }));
    Ok(Results { rows, ..Results::default() })
}

/// Runs the rows of hybrid clocks.
pub fn run_hybrid(is_quick: bool) -> io::Result<Results> {
    Ok(hybrid::rows(rounds(is_quick)).into())
}

const fn rounds(is_quick: bool) -> usize {
    if is_quick { 5 } else { 31 }
}

const FAMILY: Family = Family("clocks");
