//! The `quorate` tool, which operates any cluster of hosts, whichever parts it has.
//!
//! `arguments` defines the command line, and `report` prints each result as text or JSON. Every
//! other module implements a group of commands. Those for a running cluster call one of its hosts,
//! through the module `hosts`.

mod arguments;
mod backups;
mod bucket;
mod can_stop;
mod certs;
mod hosts;
mod offline;
mod ranges;
mod recovery;
mod report;
mod secrets;
mod status;
mod transfer;

use std::process::ExitCode;

use clap::Parser as _;
use quorate::internal::Role;

use arguments::{Arguments, Command};
use hosts::Hosts;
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
        Command::Init { force, cluster } => Hosts::connect(&cluster).await?.init(force).await,
        Command::Status(cluster) => Hosts::connect(&cluster).await?.status().await,
        Command::Health(cluster) => Hosts::connect(&cluster).await?.health().await,
        Command::Add { node, address, cluster } => {
            Hosts::connect(&cluster).await?.add(node, address, Role::Voter).await
        }
        Command::AddReader { node, address, cluster } => {
            Hosts::connect(&cluster).await?.add(node, address, Role::Reader).await
        }
        Command::Retire { name, cluster } => Hosts::connect(&cluster).await?.retire(name).await,
        Command::Remove { node, force, cluster } => {
            Hosts::connect(&cluster).await?.remove(node, force).await
        }
        Command::Transfer { node, cluster } => {
            transfer::run(&hosts::one_raft_group(&cluster).await?, node).await
        }
        Command::Backup { file, force, cluster } => {
            if let Some(url) = bucket::url_of(&file) {
                return bucket::backup(url, &cluster, force).await;
            }
            backups::check_destination(&file)?;
            Hosts::connect(&cluster).await?.backup(&file, force).await
        }
        Command::Verify { file } => backups::verify(&file).await,
        Command::Restore { file, online, force, cluster } if cluster.has_config() && !online => {
            let file =
                file.ok_or("name the backup, or pass --online with the settings of a client")?;
            backups::restore(&cluster.into_stopped_node()?, &file, force).await
        }
        Command::Restore { file, cluster, .. } => {
            backups::restore_online(&cluster, file.as_deref()).await
        }
        Command::Recover { online: true, confirm, node, .. } => {
            recovery::online(sharded(&node.into_cluster()).await?, confirm.as_deref()).await
        }
        Command::Recover { hosts: true, node, .. } => offline::recover_hosts(&node),
        Command::Recover { from, force, confirm, node, .. } => {
            offline::recover(&node, from, force, confirm.as_deref()).await
        }
        Command::Skip { index, range: Some(range), force, cluster } => {
            ranges::skip(sharded(&cluster).await?, range, index, force).await
        }
        Command::Skip { index, range: None, cluster, .. } => {
            offline::skip(&cluster.into_stopped_node()?.part_config()?, index)
        }
        Command::Ranges(cluster) => ranges::list(sharded(&cluster).await?).await,
        Command::CanStop { node, cluster } => Hosts::connect(&cluster).await?.can_stop(node).await,
        Command::Certs(order) => certs::run(&order),
    }
}
