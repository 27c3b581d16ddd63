//! The groups whose scripts compare each answer with that of the control.

use std::env;
use std::hash::{BuildHasher as _, RandomState};

use super::cluster::Cluster;
use super::programs::{self, Programs};
use crate::report::Report;
use crate::scripts;

pub(super) fn psql(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    let psql = cluster.programs.control.program("psql");
    let arguments = [&*psql.to_string_lossy()];
    compare(cluster.programs, cluster.any_port(), "with_psql.py", &arguments, report)
}

pub(super) fn psycopg(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    compare(cluster.programs, cluster.any_port(), "with_psycopg.py", &[], report)
}

pub(super) fn pages(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    let programs = ["psql", "pg_dump"].map(|name| cluster.programs.control.program(name));
    let [psql, pg_dump] = programs.each_ref().map(|path| path.to_string_lossy());
    compare(cluster.programs, cluster.any_port(), "first_pages.py", &[&psql, &pg_dump], report)
}

pub(super) fn unsupported(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    compare(cluster.programs, cluster.any_port(), "unsupported.py", &[], report)
}

pub(super) fn random(cluster: &mut Cluster<'_>, report: &mut Report) -> Result<(), String> {
    compare_random(cluster.programs, cluster.any_port(), report)
}

/// Shows that the answers to the random statements do not depend on the plan.
pub(super) fn random_with_other_plans(
    programs: &Programs<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let other = programs::start_postgres(OTHER_PLANS)?;
    compare_random(programs, other.port(), report)
}

fn compare_random(programs: &Programs<'_>, port: u16, report: &mut Report) -> Result<(), String> {
    let new_seed = RandomState::new().hash_one(()) % 1_000_000;
    let seed = env::var("SEED").unwrap_or_else(|_| new_seed.to_string());
    println!("clients: SEED={seed}");
    compare(programs, port, "random_statements.py", &[&seed, RANDOM_STATEMENTS], report)
}

fn compare(
    programs: &Programs<'_>,
    port: u16,
    script: &str,
    arguments: &[&str],
    report: &mut Report,
) -> Result<(), String> {
    let process = programs.script(script, &[port, programs.control.port()], arguments)?;
    scripts::report_cases(script, process.finish(SCRIPT_SECONDS)?, report)
}

/// Without `jit = off`, the high costs of the disabled plans would start the compiler.
const OTHER_PLANS: &[&str] = &[
    "enable_seqscan = off",
    "enable_sort = off",
    "plan_cache_mode = force_generic_plan",
    "jit = off",
];

const RANDOM_STATEMENTS: &str = "10000";

/// The time limit for all cases of a script.
const SCRIPT_SECONDS: u64 = 900;
