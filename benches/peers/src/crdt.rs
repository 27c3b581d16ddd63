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
    let rounds = if is_quick { 3 } else { 11 };
    let mut rows = sets::rows(rounds);
    rows.push(convergence::row());
    rows.extend(single::rows(rounds));
    Ok(Results { rows, text: growth::table(rounds), failure: None })
}

const FAMILY: Family = Family("crdt");
