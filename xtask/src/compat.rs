//! Checks that the stored data and the documented programs of the releases work with today's code.
//!
//! | modules | job |
//! |---|---|
//! | `release`, `entry_point` | the tables of what is checked |
//! | `build`, `files` | export and build the releases |
//! | `cases`, `cluster`, `program` | run clusters |
//! | `contents` | write and compare their keys |
//! | `stored`, `systems`, `docs`, `refusal`, `accidents` | the checks |

mod accidents;
mod build;
mod cases;
mod cluster;
mod contents;
mod docs;
mod entry_point;
mod files;
mod program;
mod refusal;
mod release;
mod stored;
mod systems;

use std::path::Path;

use clap::{Args, ValueEnum};

use self::build::Builder;
use self::cases::Report;
use crate::metadata::Metadata;

/// The checks to run.
#[derive(Args, Debug)]
pub struct Choice {
    /// Default: all but `record`.
    part: Option<Part>,
    /// Only cases whose names contain this text, such as an entry point, a system or a commit.
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Leaves the systems out of `stored`. Their own tests have the same cases.
    #[arg(long)]
    without_systems: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// Opens the committed data of all releases. Builds no release.
    Stored,
    /// Like `stored`, with a kill at each step of the migration. Needs `strace`.
    Kills,
    /// Builds the programs of the user docs of the last release with today's crates.
    Docs,
    /// Runs nodes of release 0.1.2 beside today's.
    Refusal,
    /// Restores, clones, deletes and corrupts the directories of today's clusters.
    Accidents,
    /// Migrates the directories of mini-cassandra 0.1.1 under faults.
    Migration,
    /// Lets the systems of the last release write their missing data for `stored`.
    Record,
}

/// Runs the chosen checks in the workspace at `root`, and continues after a case has failed.
///
/// The released programs stay in `target/compat`. After a failure, `target/compat/clusters` has the
/// directories and the output of the nodes.
///
/// # Errors
///
/// If a check fails, if a tool or a released commit is missing, or if no case was chosen.
pub fn run(root: &Path, choice: &Choice) -> Result<(), String> {
    let target = Metadata::read(root)?.target_directory;
    let builder = Builder { root, target: &target };
    let parts = match choice.part {
        Some(part) => vec![part],
        None => CHECKS.to_vec(),
    };

    let report = Report::new(choice.only.as_deref());
    for part in parts {
        match part {
            Part::Stored => {
                stored::check(&builder, &report)?;
                if !choice.without_systems {
                    systems::open_stored(&builder, &report);
                }
            }
            Part::Kills => stored::check_kills(&builder, &report)?,
            Part::Accidents => accidents::check(&builder, &report)?,
            Part::Docs => docs::check(&builder, &report),
            Part::Refusal => refusal::check(&builder, &report)?,
            Part::Migration => systems::migrate(&builder, &report),
            Part::Record => systems::record(&builder, &report),
        }
    }
    report.finish()
}

const CHECKS: [Part; 6] =
    [Part::Stored, Part::Kills, Part::Docs, Part::Refusal, Part::Accidents, Part::Migration];
