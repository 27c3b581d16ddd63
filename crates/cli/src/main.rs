//! The `quorate` tool, which operates any cluster of nodes, shards or hosts.
//!
//! `arguments` defines the command line, and `report` prints each result as text or JSON. Every
//! other module implements a group of commands. Commands that call a running cluster first find
//! out whether it consists of hosts, which the module `hosts` handles.

mod arguments;
mod backups;
mod bucket;
mod can_stop;
mod certs;
mod health;
mod hosts;
mod members;
mod offline;
mod ranges;
mod recovery;
mod report;
mod secrets;
mod status;

use std::process::ExitCode;

use clap::Parser as _;

use arguments::{Arguments, Command};
use hosts::Target;
use ranges::sharded;
use report::{Outcome, Stream};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Arguments { command, json } = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => return report::print_usage(&error),
    };
    let is_piped = matches!(&command, Command::Backup { file, .. } if backups::is_pipe(file));
    let stream = if is_piped { Stream::Error } else { Stream::Output };
    report::print(run(command).await, json, stream)
}

async fn run(command: Command) -> Outcome {
    match command {
        Command::Status(cluster) => match Target::find(&cluster).await? {
            Target::Nodes(config) => status::run(&config).await,
            Target::Hosts(hosts) => hosts.status().await,
        },
        Command::Health(cluster) => match Target::find(&cluster).await? {
            Target::Nodes(config) => health::run(&config).await,
            Target::Hosts(hosts) => hosts.health().await,
        },
        Command::Add { node, address, cluster } => match Target::find(&cluster).await? {
            Target::Nodes(config) => members::add(&config, node, &address).await,
            Target::Hosts(hosts) => hosts.add(node, address).await,
        },
        Command::AddReader { node, address, cluster } => {
            members::add_reader(&hosts::one_raft_group(&cluster).await?, node, &address).await
        }
        Command::Remove { node, force, cluster } => match Target::find(&cluster).await? {
            Target::Nodes(config) => members::remove(&config, node, force).await,
            Target::Hosts(hosts) => hosts.remove(node, force).await,
        },
        Command::Transfer { node, cluster } => {
            members::transfer(&hosts::one_raft_group(&cluster).await?, node).await
        }
        Command::Backup { file, force, cluster } => {
            if let Some(url) = bucket::url_of(&file) {
                return bucket::backup(url, &cluster, force).await;
            }
            backups::check_destination(&file)?;
            match Target::find(&cluster).await? {
                Target::Nodes(config) => backups::take(*config, &file).await,
                Target::Hosts(hosts) => hosts.backup(&file, force).await,
            }
        }
        Command::Verify { file } => backups::verify(&file).await,
        Command::Restore { file, force, node } => backups::restore(&node, &file, force).await,
        Command::Recover { online: true, confirm, node, .. } => {
            recovery::online(sharded(&node.into_cluster()).await?, confirm.as_deref()).await
        }
        Command::Recover { from, force, node, .. } if from.is_some() || !node.parts.is_empty() => {
            hosts::recover(&node, from, force).await
        }
        Command::Recover { force, confirm, node, .. } => {
            offline::recover(&node.config()?, force, confirm.as_deref()).await
        }
        Command::Found(node) => offline::found(&node.config()?),
        Command::Skip { index, range: Some(range), force, cluster } => {
            ranges::skip(sharded(&cluster).await?, range, index, force).await
        }
        Command::Skip { index, range: None, cluster, .. } => {
            offline::skip(&cluster.into_stopped_node()?.single_config()?, index)
        }
        Command::Ranges(cluster) => ranges::list(sharded(&cluster).await?).await,
        Command::CanStop { node, cluster } => match Target::find(&cluster).await? {
            Target::Nodes(config) => can_stop::run(&config, node).await,
            Target::Hosts(hosts) => hosts.can_stop(cluster.config()?, node).await,
        },
        Command::Certs(order) => certs::run(&order),
    }
}
