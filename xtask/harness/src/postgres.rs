//! Starts PostgreSQL and PgBouncer in a temporary directory, for tests and benchmarks.
//!
//! A missing program skips the test, and prints that. With the variable `REQUIRE_POSTGRES`, it is a
//! failure. Every other failure is a panic.
#![expect(clippy::missing_panics_doc, reason = "the callers are tests")]

mod pooler;
mod server;

use std::path::PathBuf;

pub use pooler::Pooler;
pub use server::{BaseBackup, Server};

/// Looks for `program` on the path and then in `directories`, or reports the skipped test.
fn find(program: &str, package: &str, directories: Vec<PathBuf>) -> Option<PathBuf> {
    crate::find_program(program, package, "REQUIRE_POSTGRES", &directories)
}
