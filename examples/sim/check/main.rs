//! Linearizability Checking: checks recorded histories of clients on the command line.
//!
//! ```text
//! cargo example sim_check -- linear --model register --format jepsen FILE..
//! FILE not linearizable
//! ```
//!
//! The program prints a line for each file, and with `--explain` the reason for a violation. If a
//! folder is given, all of its files that end in `.log`, `.txt`, `.json` or `.jsonl` are checked in
//! the order of their names.
//!
//! The commands other than `linear` read JSON lines, and print `FILE valid` or `FILE invalid` with
//! the names of the violations:
//!
//! ```text
//! cargo example sim_check -- list-append --model serializable --explain FILE..
//! FILE invalid G1c G2-item
//! ```
//!
//! After each verdict, the standard error says how much was checked:
//!
//! ```text
//! FILE: checked 120 operations: 113 ok, 5 failed, 2 unknown
//! ```
//!
//! Exit codes: 0 if all files are valid, 1 if one is invalid, 2 if a file is not a history, has
//! nothing to check, or its check had no result. A file has nothing to check if no operation
//! succeeded, a set or a counter was never read, no watch received anything, or no copy was
//! observed after the heal.
//!
//! Without arguments, the program checks well-known histories, and asserts the expected results.
//!
//! To use this example outside the repository, also copy `examples/kv/print.rs`.

mod count;
mod demo;
mod files;
mod linear;
mod others;
mod transactions;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Check histories of clients
#[derive(Debug, Parser)]
#[command(name = "sim_check")]
struct Cli {
    #[command(subcommand)]
    checker: Option<Checker>,
}

/// The checkers of `quorate_sim::check`.
#[derive(Debug, Subcommand)]
enum Checker {
    /// Is there one order of all operations that explains all results?
    Linear(linear::Args),
    /// Which isolation level did transactions on lists have?
    ListAppend(transactions::Args),
    /// Which isolation level did transactions on registers have?
    RwRegister(transactions::Args),
    /// Did each client see its own writes, and never an older state than before?
    Session(others::Args),
    /// Was each message of a log polled once, and in order?
    Log(others::LogArgs),
    /// Did each watch report all changes once, and in order?
    Watch(others::Args),
    /// Does a set have all added elements in the end?
    Set(others::SetArgs),
    /// Does a counter have the sum of all additions in the end?
    Counter(others::Args),
    /// Do all copies agree in the end?
    Converge(others::ConvergeArgs),
}

fn main() -> ExitCode {
    match Cli::parse().checker {
        None => demo::run(),
        Some(Checker::Linear(args)) => linear::run(&args),
        Some(Checker::ListAppend(args)) => transactions::run(transactions::Kind::Lists, &args),
        Some(Checker::RwRegister(args)) => transactions::run(transactions::Kind::Registers, &args),
        Some(Checker::Session(args)) => others::session(&args),
        Some(Checker::Log(args)) => others::log(&args),
        Some(Checker::Watch(args)) => others::watch(&args),
        Some(Checker::Set(args)) => others::set(&args),
        Some(Checker::Counter(args)) => others::counter(&args),
        Some(Checker::Converge(args)) => others::converge(&args),
    }
}
