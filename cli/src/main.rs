//! The program `quorate`, which operates any cluster of `quorate` nodes.

mod arguments;
mod backups;
mod certs;
mod health;
mod members;
mod offline;
mod report;
mod status;

use std::process::ExitCode;

use clap::Parser as _;

use arguments::{Arguments, Command};
use report::{Outcome, Stream};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Arguments { command, json } = Arguments::parse();
    let is_piped = matches!(&command, Command::Backup { file, .. } if backups::is_pipe(file));
    let stream = if is_piped { Stream::Error } else { Stream::Output };
    report::print(run(command).await, json, stream)
}

async fn run(command: Command) -> Outcome {
    match command {
        Command::Status(cluster) => status::run(&cluster.config()?).await,
        Command::Health(cluster) => health::run(&cluster.config()?).await,
        Command::Add { node, address, cluster } => {
            members::add(&cluster.config()?, node, &address).await
        }
        Command::AddReader { node, address, cluster } => {
            members::add_reader(&cluster.config()?, node, &address).await
        }
        Command::Remove { node, force, cluster } => {
            members::remove(&cluster.config()?, node, force).await
        }
        Command::Transfer { node, cluster } => members::transfer(&cluster.config()?, node).await,
        Command::Backup { file, cluster } => backups::take(cluster.config()?, &file).await,
        Command::Verify { file } => backups::verify(&file),
        Command::Restore { file, force, node } => {
            backups::restore(&node.config()?, &file, force).await
        }
        Command::Recover { force, node } => offline::recover(&node.config()?, force).await,
        Command::Found(node) => offline::found(&node.config()?),
        Command::Skip { index, node } => offline::skip(&node.config()?, index),
        Command::Certs(order) => certs::run(&order),
    }
}
