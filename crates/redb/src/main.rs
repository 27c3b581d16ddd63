//! The program `quorate-redb`, which compacts the store of a stopped node.

use std::env;
use std::io::{self, Write as _};
use std::process::ExitCode;

use quorate_redb::Redb;

fn main() -> ExitCode {
    let arguments: Vec<_> = env::args_os().skip(1).collect();
    let outcome = match &arguments[..] {
        [command, directory] if command == "compact" => Redb::compact(directory)
            .map(|bytes| format!("the store has shrunk by {bytes} bytes"))
            .map_err(|error| format!("cannot compact {}: {error}", directory.display())),
        [flag] if flag == "--help" || flag == "-h" => Ok(USAGE.to_owned()),
        _ => Err(USAGE.to_owned()),
    };

    // A closed pipe changes nothing about the outcome.
    match outcome {
        Ok(report) => {
            _ = writeln!(io::stdout(), "{report}");
            ExitCode::SUCCESS
        }
        Err(reason) => {
            _ = writeln!(io::stderr(), "{reason}");
            ExitCode::FAILURE
        }
    }
}

const USAGE: &str = "usage: quorate-redb compact DIRECTORY\n\n\
                     Gives the free pages of the store back to the file system. Stop its node.";
