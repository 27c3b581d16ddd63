//! Runs scripts on a Raft cluster in virtual time, and prints what the nodes do. For learning and
//! for tests.
//!
//! ```text
//! cargo example consensus_script -- consensus/tests/scripts/election
//! printf 'cluster n1 n2 n3\ncampaign n1\nstabilize\nstate\n' |
//!     cargo example consensus_script
//! ```
//!
//! Each line of a script is a command, and `--help` lists them. A script whose first command begins
//! with `>` is a transcript, as this program prints it: the other lines are comments, or the
//! expected output of the command above them. The files in `consensus/tests/scripts` are
//! transcripts with examples of all commands. Those in its subdirectory `register` are not for
//! Raft, and run only as tests.
//!
//! Exit codes: 0 on success; 1 if a file cannot be read, a command fails unexpectedly, or an output
//! differs from the transcript; 2 for wrong arguments.

mod change;
mod node;
mod player;
mod story;
mod tables;
mod words;

use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;

use self::player::Player;

/// Run scripts on a Raft cluster in virtual time, and print what the nodes do
#[derive(Debug, Parser)]
#[command(name = "consensus_script", after_help = COMMANDS)]
struct Cli {
    /// Scripts, each of which starts without nodes; - is the standard input
    #[arg(value_name = "FILE", default_value = "-")]
    files: Vec<PathBuf>,
}

fn main() -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    for path in Cli::parse().files {
        let mut prefix = "consensus_script: ".to_owned();
        if path != Path::new("-") {
            prefix += &format!("{}: ", path.display());
        }
        let mut report = |error: String| {
            eprintln!("{prefix}{error}");
            code = ExitCode::FAILURE;
        };
        if let Err(error) = play(&path, &mut report) {
            report(error.to_string());
        }
    }
    code
}

fn play(path: &Path, report: &mut dyn FnMut(String)) -> io::Result<()> {
    let player = Player::new(io::stdout().lock(), report);
    if path == Path::new("-") {
        player.play(io::stdin().lock())
    } else {
        player.play(BufReader::new(File::open(path)?))
    }
}

const COMMANDS: &str = "\
A script has one command in each line, and comments after #:

  cluster n1 n2 n3
  campaign n1
  stabilize
  state

Commands:
  nodes     cluster, node, crash, restart
  requests  campaign, step_down, propose, read, transfer, unreachable, change, leave, set_zones,
            hold_deliveries, resume_deliveries
  network   process, deliver, drop, hold, release, stabilize, partition, isolate, heal
  time      advance, timeout
  disk      persist, damage, fill, free, answer, snapshot, compact, forget
  tables    state, reads, log, progress

If the first command begins with >, the script is a transcript: each command begins with >, and the
lines below it are its expected output, if there are any. The files in consensus/tests/scripts are
transcripts with examples of all commands. Those in its subdirectory register are not for Raft.

The exit code is 1 if a file cannot be read, a command fails unexpectedly, or an output differs from
the transcript.";
