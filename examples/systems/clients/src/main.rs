//! Runs outside clients against the systems, and against the originals as a control.
//!
//! `cargo xtask clients` builds and runs this program. Outside programs stay in `target/clients`.
//! After a failure, `target/clients/runs` has the data and the output of the failed group.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "the report is for a terminal")]

mod cassandra;
mod context;
mod etcd;
mod files;
mod http;
mod install;
mod kafka;
mod patroni;
mod process;
mod report;
mod scripts;
mod shop;
mod sql;
mod zookeeper;

use std::path::{self, PathBuf};
use std::process::ExitCode;

use clap::builder::PossibleValuesParser;
use clap::{Args, Parser};

use crate::context::Context;
use crate::install::Installer;
use crate::report::Report;

/// Runs outside clients against the systems, and against the original servers.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask clients", bin_name = "cargo xtask clients")]
struct Arguments {
    #[command(flatten)]
    choice: Choice,
    /// The root of the repository.
    #[arg(long, hide = true, default_value = ".")]
    root: PathBuf,
    /// The target directory of cargo.
    #[arg(long, hide = true, default_value = "target")]
    target: PathBuf,
    /// Only installs Kafka's clients for a comparison of speed, and prints their paths.
    #[arg(long, hide = true)]
    install_kafka: bool,
    /// Only installs etcd for a comparison of speed, and prints its path.
    #[arg(long, hide = true)]
    install_etcd: bool,
    /// Only installs DBOS for a comparison of speed, and prints its path.
    #[arg(long, hide = true)]
    install_dbos: bool,
}

/// Selects the cases to run.
#[derive(Args, Debug)]
struct Choice {
    /// Default: all.
    #[arg(value_parser = PossibleValuesParser::new(SYSTEMS.iter().map(|system| system.name)))]
    system: Option<String>,
    /// Only groups of cases whose names contain this text.
    #[arg(long, value_name = "TEXT")]
    case: Option<String>,
    /// Runs the slow groups against the original server, too.
    #[arg(long)]
    control: bool,
}

struct System {
    name: &'static str,
    run: fn(&Context<'_>, &mut Report) -> Result<(), String>,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {why}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the chosen groups, and prints one line for each case. Fails if a case fails or cannot run,
/// or if the choice matches no group.
fn run(arguments: &Arguments) -> Result<(), String> {
    // The children run in other directories.
    let root = path::absolute(&arguments.root).map_err(files::error_at(&arguments.root))?;
    let target = path::absolute(&arguments.target).map_err(files::error_at(&arguments.target))?;
    let installer = Installer { directory: target.join("clients") };

    if arguments.install_kafka {
        let kcat = kafka::Kcat::install(&installer)?;
        println!("KCAT_BIN={}", kcat.program.display());
        println!("RDKAFKA_LIBRARY={}", kcat.library.display());
        println!("CONFLUENT_PACKAGES={}", kafka::install_confluent(&installer)?.display());
        return Ok(());
    }
    if arguments.install_dbos {
        let modules = installer.npm("dbos", &["@dbos-inc/dbos-sdk@5.3.0"])?;
        println!("DBOS_MODULES={}", modules.display());
        return Ok(());
    }
    if arguments.install_etcd {
        println!("ETCD_BIN={}", etcd::install(&installer)?.join("etcd").display());
        return Ok(());
    }

    let mut report = Report::new(target.join("clients/runs"));
    let context = Context { root: &root, target, installer, choice: &arguments.choice };
    for system in SYSTEMS {
        if arguments.choice.system.as_ref().is_none_or(|name| name == system.name) {
            (system.run)(&context, &mut report)?;
        }
    }
    report.finish()
}

const SYSTEMS: &[System] = &[
    System { name: "cassandra", run: cassandra::run },
    System { name: "etcd", run: etcd::run },
    System { name: "kafka", run: kafka::run },
    System { name: "shop", run: shop::run },
    System { name: "sql", run: sql::run },
    System { name: "zookeeper", run: zookeeper::run },
];

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(line.split(' '))
    }

    #[test]
    fn an_unknown_system_is_refused() {
        let error = parse("clients chess").unwrap_err();
        assert_eq!((error.kind(), error.exit_code()), (ErrorKind::InvalidValue, 2));
    }

    #[test]
    fn documented_arguments_are_accepted() {
        for line in ["clients", "clients etcd --case patroni --control"] {
            assert!(parse(line).is_ok(), "{line}");
        }
    }
}
