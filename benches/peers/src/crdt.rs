//! Compares values that merge. All sides play the same history, with `u64` elements, and their
//! results are compared before anything is timed.

mod convergence;
mod growth;
mod sets;
mod single;

use std::io;

use crate::report::{Family, Results};

/// Runs all rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = rounds(is_quick);
    let mut rows = sets::rows(rounds);
    rows.push(convergence::row());
    rows.extend(single::rows(rounds));
    Ok(Results { rows, text: growth::table(rounds), failure: None })
}

/// Runs the rows of single changes to counters and maps.
pub fn run_single(is_quick: bool) -> io::Result<Results> {
    Ok(single::rows(rounds(is_quick)).into())
}

const fn rounds(is_quick: bool) -> usize {
    if is_quick { 3 } else { 11 }
}

const FAMILY: Family = Family("crdt");
