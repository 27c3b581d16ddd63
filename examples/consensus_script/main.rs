//! Runs a script on a Raft cluster in virtual time, and prints what the nodes do. For learning and
//! for tests.
//!
//! ```text
//! printf 'cluster n1 n2 n3\ncampaign n1\nstabilize\nstate\n' |
//!     cargo run -q --example consensus_script
//! ```
//!
//! Each line is a command: `cluster`, `node`, `campaign`, `step_down`, `propose`, `read`,
//! `transfer`, `unreachable`, `change`, `leave`, `hold_deliveries`, `resume_deliveries`, `process`,
//! `persist`, `deliver`, `drop`, `hold`, `release`, `stabilize`, `advance`, `timeout`, `partition`,
//! `isolate`, `heal`, `crash`, `restart`, `damage`, `fill`, `free`, `answer`, `snapshot`,
//! `compact`, `forget`, `set_zones`, `state`, `reads`, `log`, `progress`. The scripts in
//! `consensus/tests/scripts` have examples of all.

mod change;
#[path = "../held.rs"]
mod held;
mod node;
mod story;
mod tables;
mod words;

use std::io::{self, BufRead as _, Write as _};
use std::process::ExitCode;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("consensus_script: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> io::Result<()> {
    let mut story = story::Story::default();
    let mut out = io::stdout().lock();
    for (index, line) in io::stdin().lock().lines().enumerate() {
        let mut line = line?;
        // Some editors write a byte-order mark before the first line.
        if index == 0 && line.starts_with('\u{feff}') {
            line.remove(0);
        }
        writeln!(out, "> {line}")?;
        match story.run(&line) {
            Ok(output) => writeln!(out, "{output}")?,
            Err(error) => writeln!(out, "error: {error}\n")?,
        }
    }
    Ok(())
}
