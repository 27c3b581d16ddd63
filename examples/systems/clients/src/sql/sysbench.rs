//! Runs the three commands of `sysbench oltp_read_write`.

use super::cluster::Cluster;
use super::programs::{Programs, number_after};
use crate::install;
use crate::process::{self, Process};
use crate::report::{Report, ensure, ensure_equal};

pub(super) fn check(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    check_port(cluster.programs, cluster.any_port(), report)
}

pub(super) fn check_control(programs: &Programs<'_>, report: &mut Report) -> Result<(), String> {
    check_port(programs, programs.control.port(), report)
}

fn check_port(programs: &Programs<'_>, port: u16, report: &mut Report) -> Result<(), String> {
    install::require("sysbench", "--version", "sysbench")?;
    let has_all_rows =
        || TABLES.iter().try_for_each(|table| ensure_equal(programs.count(port, table)?, ROWS));

    sysbench(programs, port, "prepare")?;
    report.case(&format!("prepare loads {ROWS} rows into each table"), has_all_rows());

    let output = sysbench(programs, port, "run")?;
    let commits: u64 = number_after(&output, "transactions:")?;
    let conflicts: u64 = number_after(&output, "ignored errors:")?;
    let name = format!("run commits {commits} transactions, and repeats {conflicts}");
    report.case(&name, ensure_equal(commits, TRANSACTIONS));
    // Each transaction deletes a row, and inserts it again.
    report.case("no row is lost or doubled", has_all_rows());

    sysbench(programs, port, "cleanup")?;
    let is_dropped =
        |table: &&str| programs.count(port, table).is_err_and(|why| why.contains("does not exist"));
    report.case("cleanup drops the tables", ensure(TABLES.iter().all(is_dropped), "one is left"));
    Ok(())
}

fn sysbench(programs: &Programs<'_>, port: u16, step: &str) -> Result<String, String> {
    let mut command = process::isolated("sysbench", programs.directory);
    command.args(["oltp_read_write", "--db-driver=pgsql", "--pgsql-host=127.0.0.1"]);
    command.args([&format!("--pgsql-port={port}"), "--pgsql-user=postgres", "--pgsql-db=postgres"]);
    command.args([format!("--tables={}", TABLES.len()), format!("--table-size={ROWS}")]);
    command.args(["--auto_inc=off", "--create_secondary=off", "--threads=4", "--time=0"]);
    command.args([&format!("--events={TRANSACTIONS}"), "--report-interval=5", step]);
    let output = Process::start("sysbench", &mut command)?.finish(STEP_SECONDS)?;
    // sysbench prints its errors to the standard output.
    if let Some(line) = output.stdout.lines().find(|line| line.starts_with("FATAL")) {
        return Err(format!("sysbench {step}: {line}"));
    }
    output.success()
}

const TABLES: [&str; 2] = ["sbtest1", "sbtest2"];
const ROWS: u64 = 10_000;
const TRANSACTIONS: u64 = 300;
const STEP_SECONDS: u64 = 120;
