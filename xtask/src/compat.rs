//! Checks that programs, directories and running clusters of the releases work with today's code.
//!
//! | modules | job |
//! |---|---|
//! | `release`, `entry_point` | the tables of what is checked |
//! | `build`, `manifest`, `files` | export and build the releases |
//! | `cases`, `cluster`, `program` | run clusters |
//! | `contents`, `snapshots`, `load` | write and compare their keys |
//! | `accidents` | the accidents of operators, with today's programs |
//! | `moves` | the move of released clusters onto hosts |
//! | `api` | the check of the public API |
//! | `examples`, `mixed`, `directories`, `stored`, `upgrade`, `gossip`, `systems` | the checks |

mod accidents;
mod api;
mod build;
mod cases;
mod cluster;
mod contents;
mod directories;
mod entry_point;
mod examples;
mod files;
mod gossip;
mod load;
mod manifest;
mod mixed;
mod moves;
mod program;
mod release;
mod snapshots;
mod stored;
mod systems;
mod upgrade;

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
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// Compares the public API with that of the last release. Needs `cargo-semver-checks`.
    Api,
    /// Opens the committed directories of all releases. Builds no release.
    Stored,
    /// Restores, clones, deletes and corrupts the directories of today's clusters.
    Accidents,
    /// Builds the released examples and benchmarks with today's crates, and runs the examples.
    Examples,
    /// Simulates released replicators and today's in one group.
    Mixed,
    /// Lets released clusters write directories, and opens them.
    Directories,
    /// Upgrades released clusters one node at a time, under writes.
    Upgrades,
    /// Moves released clusters onto hosts one node at a time, under writes.
    Moves,
    /// Opens directories and upgrades clusters of the released systems.
    Systems,
    /// Lets the released programs write those directories for `stored` that are missing.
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
            Part::Api => api::check(&builder, &report)?,
            Part::Stored => {
                stored::check(&builder, &report)?;
                systems::open_stored(&builder, &report);
            }
            Part::Accidents => accidents::check(&builder, &report)?,
            Part::Examples => examples::check(&builder, &report),
            Part::Mixed => mixed::check(&builder, &report),
            Part::Directories => directories::check(&builder, &report)?,
            Part::Upgrades => upgrade::check(&builder, &report)?,
            Part::Moves => moves::check(&builder, &report)?,
            Part::Systems => systems::check(&builder, &report),
            Part::Record => {
                stored::record(&builder, &report)?;
                systems::record(&builder, &report);
            }
        }
    }
    report.finish()
}

const CHECKS: [Part; 9] = [
    Part::Api,
    Part::Stored,
    Part::Accidents,
    Part::Directories,
    Part::Upgrades,
    Part::Moves,
    Part::Mixed,
    Part::Examples,
    Part::Systems,
];
