//! Anti-entropy: three processes in three regions take orders, while the network, a process and a
//! disk fail.
//!
//! ```text
//! cargo example crdt_regions
//! cargo example crdt_regions -- node --id 1 --listen 127.0.0.1:7401 \
//!     --peer 2=127.0.0.1:7402 --peer 3=127.0.0.1:7403 --data /tmp/region1
//! ```
//!
//! The second command starts one node, which takes commands from the terminal: `order 5`, `show`,
//! `cut`, `heal` and `quit`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`, and also copy
//! `examples/shared/address.rs`.

#![expect(clippy::disallowed_methods, reason = "processes run in real time, and read a terminal")]

mod demo;
mod node;
mod run_error;

use std::error::Error;
use std::process::ExitCode;

use clap::Parser;

#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Run one node, which takes commands from the terminal
    Node(node::Options),
}

#[tokio::main]
async fn main() -> ExitCode {
    let result = match Cli::parse().command {
        Some(Command::Node(options)) => node::run(options).await.map_err(Into::into),
        None => demo::run(),
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    for cause in std::iter::successors(error.source(), |cause| Error::source(*cause)) {
        eprintln!("  because: {cause}");
    }
    ExitCode::FAILURE
}
