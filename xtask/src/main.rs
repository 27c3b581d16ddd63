//! `cargo xtask <command>`.

use std::path::Path;
use std::process::ExitCode;

use clap::builder::PossibleValuesParser;
use clap::{Parser, Subcommand, value_parser};
use xtask::{
    book, ci, clients, compat, fuzz, kubernetes, mutants, outside, patterns, peers, platforms, sim,
    soak, test, tidy,
};

/// Commands for developers of this workspace.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs the checks of each merge: format, lints, tests, docs, examples and stored data.
    Ci {
        /// Also runs the long checks of a release.
        #[arg(long)]
        all: bool,
    },
    /// Runs what `cargo test` leaves out: the examples, and all seeds of the simulations.
    Test(test::Choice),
    /// Checks that all code compiles for Windows and macOS.
    Platforms,
    /// Builds the eight families for WebAssembly, and tests them under Node.js.
    Wasm,
    /// Checks rules for files that no compiler checks. `cargo test` runs this, too.
    Tidy,
    /// Runs the simulations with new seeds.
    Sim {
        /// Default: all.
        #[arg(value_parser = PossibleValuesParser::new(sim::names()))]
        family: Option<String>,
        /// The number of seeds.
        #[arg(long, value_name = "N", default_value_t = 1000)]
        #[arg(value_parser = value_parser!(u64).range(1..))]
        seeds: u64,
        /// The first seed. Default: a number from the system clock.
        #[arg(long, value_name = "S")]
        start: Option<u64>,
        /// Continues with further seeds for this many minutes.
        #[arg(long, value_name = "M")]
        minutes: Option<u64>,
        /// Continues after a failure, and reports one failure of each kind.
        #[arg(long)]
        collect: bool,
    },
    /// Builds the fuzz targets and runs them from their seeds. Reports the input of a crash.
    Fuzz {
        /// A target, or the first word of several, such as `wal`. Default: all.
        target: Option<String>,
        /// The time for each target.
        #[arg(long, value_name = "N", default_value_t = 60)]
        #[arg(value_parser = value_parser!(u64).range(1..))]
        seconds: u64,
        /// Tries the same inputs each time, and does not store new ones.
        #[arg(long, value_name = "S", value_parser = value_parser!(u32).range(1..))]
        seed: Option<u32>,
    },
    /// Compares the speed of this workspace with that of other libraries.
    Peers {
        /// Families such as `wal`, or parts such as `wal-waits`. Default: all families.
        names: Vec<String>,
        /// Measures the rows of the README, and fails if one is below its floor in all rounds.
        #[arg(long, conflicts_with = "names")]
        headline: bool,
        /// Measures less work per row. The results are only rough.
        #[arg(long)]
        quick: bool,
        /// Prints one line of JSON per row.
        #[arg(long)]
        json: bool,
        /// Measures nothing, and writes the pages and the charts from the recorded results.
        #[arg(long, conflicts_with_all = ["names", "headline", "quick", "json"])]
        render: bool,
    },
    /// Adds one deliberate mistake after the other, and checks that a test fails.
    Mutants {
        /// Default: all.
        #[arg(value_parser = PossibleValuesParser::new(mutants::NAMES))]
        family: Option<String>,
        /// Only mistakes whose names contain this text.
        #[arg(long)]
        name: Option<String>,
        /// Begins no further mistake after this many minutes.
        #[arg(long, value_name = "M")]
        minutes: Option<u64>,
    },
    /// Checks the current crates with the programs, directories and running clusters of releases.
    Compat(compat::Choice),
    /// Runs outside clients against the systems, and against the original servers.
    #[command(disable_help_flag = true)]
    Clients {
        /// The program in `examples/systems/clients` reads them, and explains them with `--help`.
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Runs clusters of real processes under load and faults, and looks for leaks.
    #[command(disable_help_flag = true)]
    Soak {
        /// The program of the test reads them, and explains them with `--help`.
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Runs the manifest of `examples/deploy` with the control plane of Kubernetes.
    Kubernetes,
    /// Uses the committed crates without a checkout: the tutorial, the READMEs, and packages.
    Outside {
        /// Follows only the tutorial.
        #[arg(long)]
        tutorial: bool,
    },
    /// Builds the book with its live pages, and serves it on this machine.
    Book {
        /// Tests the live pages in headless Chromium instead, and takes screenshots.
        #[arg(long)]
        check: bool,
        /// The port on 127.0.0.1. With 0, the system chooses a free one.
        #[arg(long, default_value_t = 3000, conflicts_with = "check")]
        port: u16,
    },
    /// Checks the book, the index of patterns, and all links.
    Patterns {
        /// First copies the code of the examples into the book, and redraws its pictures.
        #[arg(long)]
        update: bool,
    },
}

fn main() -> ExitCode {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is in the workspace");
    let result = match Arguments::parse().command {
        Command::Ci { all } => ci::run(root, all),
        Command::Test(choice) => test::run(root, &choice),
        Command::Platforms => platforms::run(root),
        Command::Wasm => platforms::run_wasm(root),
        Command::Tidy => tidy::run(root),
        Command::Sim { family, seeds, start, minutes, collect } => {
            let hunt = sim::Hunt { seeds, start, minutes, collects: collect };
            sim::run(root, family.as_deref(), hunt)
        }
        Command::Fuzz { target, seconds, seed } => {
            fuzz::run(root, fuzz::Hunt { target: target.as_deref(), seconds, seed })
        }
        Command::Peers { render: true, .. } => peers::render(root),
        Command::Peers { headline: true, quick, json, .. } => {
            peers::run_headline(root, quick, json)
        }
        Command::Peers { names, quick, json, .. } => {
            let names: Vec<_> = names.iter().map(String::as_str).collect();
            peers::run(root, &names, quick, json)
        }
        Command::Mutants { family, name, minutes } => {
            let family = family.as_deref();
            let name = name.as_deref();
            mutants::run(root, mutants::Choice { family, name, minutes })
        }
        Command::Compat(choice) => compat::run(root, &choice),
        Command::Clients { arguments } => match clients::run(root, &arguments) {
            Ok(code) => return code,
            Err(why) => Err(why),
        },
        Command::Soak { arguments } => soak::run(root, &arguments),
        Command::Kubernetes => kubernetes::run(root),
        Command::Outside { tutorial } => outside::run(root, tutorial),
        Command::Book { check: true, .. } => book::check(root),
        Command::Book { port, .. } => book::serve(root, port),
        Command::Patterns { update } => patterns::run(root, update),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {why}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;
    use clap::error::ErrorKind;

    use super::*;

    #[test]
    fn the_command_line_is_valid() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn wrong_arguments_are_refused() {
        for (line, kind) in [
            ("", ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand),
            ("dance", ErrorKind::InvalidSubcommand),
            ("sim chess", ErrorKind::InvalidValue),
            ("sim --seeds 0", ErrorKind::ValueValidation),
            ("sim --seeds many", ErrorKind::ValueValidation),
            ("fuzz --seconds 0", ErrorKind::ValueValidation),
            ("fuzz wal --seed 0", ErrorKind::ValueValidation),
            ("mutants chess", ErrorKind::InvalidValue),
            ("ci now", ErrorKind::UnknownArgument),
        ] {
            let words = ["xtask"].into_iter().chain(line.split_whitespace());
            let error = Arguments::try_parse_from(words).expect_err(line);
            assert_eq!((error.kind(), error.exit_code()), (kind, 2), "{line}");
        }
    }

    #[test]
    fn documented_arguments_are_accepted() {
        for line in [
            "ci",
            "tidy",
            "sim",
            "sim raft --seeds 20 --start 7",
            "sim --seeds 500 --minutes 10 --collect",
            "fuzz",
            "fuzz wal_open --seconds 600",
            "fuzz wal --seed 20",
            "peers wal --quick --json",
            "peers",
            "peers --render",
            "peers --headline",
            "peers node-writes etcd-puts",
            "mutants",
            "mutants wal",
            "compat",
            "compat stored",
            "compat accidents --only shards",
            "compat record",
            "book",
            "book --check",
            "patterns",
            "kubernetes",
            "soak",
            "soak node --minutes 1 --seed 7",
            "soak --help",
            "clients",
            "clients etcd --case patroni --control",
        ] {
            let words = ["xtask"].into_iter().chain(line.split_whitespace());
            assert!(Arguments::try_parse_from(words).is_ok(), "{line}");
        }
    }
}
