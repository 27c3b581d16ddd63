//! Processes keep a list of each other over UDP, while some crash, restart, freeze and leave.
//!
//! ```text
//! cargo example membership_cluster
//! membership_cluster node --id 1 --address 127.0.0.1:7301
//! membership_cluster node --id 2 --address 127.0.0.1:7302 --seed 127.0.0.1:7301
//! ```
//!
//! To use this example outside the repository, add the dependency `quorate-harness`, and also copy
//! `examples/shared/address.rs` and `examples/kv/print.rs`.

mod demo;
mod node;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Without a command, runs eight processes, and checks that no healthy one is evicted.
#[derive(Parser)]
#[command(name = "membership_cluster")]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Run one member until it is killed, and print each change
    Node(node::Options),
}

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    let result = match Cli::parse().command {
        Some(Command::Node(options)) => node::run(&options),
        None => demo::run(),
    };
    if let Err(error) = result {
        eprintln!("membership_cluster: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
