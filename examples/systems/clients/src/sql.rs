//! The groups of cases for `mini-sql`, with PostgreSQL 15 as the control.

mod cluster;
mod comparisons;
mod histories;
mod load;
mod pgbench;
mod programs;
mod sysbench;

use self::cluster::{Cluster, Settings};
use self::programs::Programs;
use crate::Context;
use crate::report::Report;
use crate::scripts::Scripts;

/// Runs the chosen groups, each with a new cluster of processes and a new control.
pub(crate) fn run(context: &Context<'_>, report: &mut Report) -> Result<(), String> {
    let groups = context.chosen("sql", GROUPS, |group| group.name);
    if groups.is_empty() {
        return Ok(());
    }
    let scripts = Scripts::install(context, "sql", PYTHON_PACKAGES, &[])?;
    let server = context.server("mini-sql", "MINI_SQL_BIN")?;
    for group in groups {
        report.group(&format!("mini-sql {}", group.name), |directory, report| {
            let programs = Programs::start(&scripts, directory)?;
            let mut cluster = Cluster::found(&server, &programs, group.settings)?;
            (group.cases)(&mut cluster, report)?;
            cluster.processes.ensure_running()
        })?;
        let Some(control) = group.control.filter(|_| context.choice.control) else { continue };
        report.group(&format!("postgres {}", group.name), |directory, report| {
            control(&Programs::start(&scripts, directory)?, report)
        })?;
    }
    Ok(())
}

struct Group {
    name: &'static str,
    settings: Settings,
    cases: fn(&mut Cluster<'_>, &mut Report) -> Result<(), String>,
    control: Option<Control>,
}

/// Shows that PostgreSQL itself passes the cases of a group.
type Control = fn(&Programs<'_>, &mut Report) -> Result<(), String>;

const GROUPS: &[Group] = &[
    Group { name: "psql", settings: SMALL_RANGES, cases: comparisons::psql, control: None },
    Group { name: "psycopg", settings: SMALL_RANGES, cases: comparisons::psycopg, control: None },
    Group { name: "pages", settings: SMALL_RANGES, cases: comparisons::pages, control: None },
    Group {
        name: "random",
        settings: Settings { max_range_bytes: 8 << 10, ..SMALL_RANGES },
        cases: comparisons::random,
        control: Some(comparisons::random_with_other_plans),
    },
    Group {
        name: "unsupported",
        settings: SMALL_RANGES,
        cases: comparisons::unsupported,
        control: None,
    },
    Group { name: "pgbench", settings: LARGE_RANGES, cases: pgbench::check, control: None },
    Group {
        name: "sysbench",
        settings: LARGE_RANGES,
        cases: sysbench::check,
        control: Some(sysbench::check_control),
    },
    Group {
        name: "history-hybrid",
        settings: SMALL_RANGES,
        cases: histories::check,
        control: Some(histories::check_control),
    },
    Group {
        name: "history-bound",
        settings: Settings { clock: "bound", ..SMALL_RANGES },
        cases: histories::check,
        control: None,
    },
];

/// Ranges split, and old versions are collected, while the cases run.
const SMALL_RANGES: Settings =
    Settings { clock: "hybrid", max_range_bytes: 64 << 10, retention_seconds: 30 };

/// The retention also limits the time for loading the tables, which is one transaction.
const LARGE_RANGES: Settings =
    Settings { clock: "hybrid", max_range_bytes: 4 << 20, retention_seconds: 600 };

const PYTHON_PACKAGES: &[&str] =
    &["psycopg[binary]==3.3.11", "asyncpg==0.32.0", "sqlalchemy==2.1.10"];
