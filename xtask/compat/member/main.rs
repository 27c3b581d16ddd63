//! Runs one member of a cluster of any entry point, behind one line protocol.
//!
//! The directories in `xtask/compat/stored` contain the types of this program, so never change
//! their fields. The contents that were recorded with them have its words.

mod adapter;
mod arguments;
mod bucket;
mod consistent_core;
mod database;
mod host;
mod nested;
mod node;
mod on_disk;
mod participant;
mod raft;
mod raft_store;
mod register;
mod replica;
mod replicated;
mod sagas;
mod server;
mod shards;
mod store;
mod table;
mod wal;
mod work_queue;
mod workflows;
mod xa;

use std::io::Read as _;
use std::process::ExitCode;

use clap::Parser as _;
use tokio::task::LocalSet;

use self::adapter::{Adapter, Result};
use self::arguments::Arguments;
use self::server::{Part, Service};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Err(error) = LocalSet::new().run_until(run(&Arguments::parse())).await else {
        return ExitCode::SUCCESS;
    };

    // One line with all causes, as a service would log it.
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    eprintln!("{}", causes.fold(error.to_string(), |line, cause| format!("{line}: {cause}")));
    ExitCode::FAILURE
}

async fn run(arguments: &Arguments) -> Result {
    // The member must not outlive its parent process.
    std::thread::Builder::new().spawn(|| {
        _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    })?;

    if arguments.on_host {
        host::start(arguments).await?;
    } else {
        repair(arguments)?;
    }
    if arguments.only_restore {
        return Ok(());
    }

    let mut parts = Vec::new();
    for name in &arguments.entry_points {
        let mut arguments = arguments.clone();
        if arguments.entry_points.len() > 1 {
            arguments.part_name.clone_from(name);
        }
        parts.push(Part { name: name.clone(), service: start(name, &arguments).await? });
    }
    server::serve(&arguments.client, parts.into()).await
}

async fn start(entry_point: &str, arguments: &Arguments) -> Result<Box<dyn Service>> {
    Ok(match entry_point {
        "node" => Box::new(node::InMemory::start(arguments).await?),
        "nested-options" => Box::new(nested::Nested::start(arguments).await?),
        "node-on-redb" => Box::new(on_disk::OnRedb::start(arguments).await?),
        "consistent-core" => Box::new(consistent_core::Keys::start(arguments).await?),
        "work-queue" => Box::new(work_queue::Queues::start(arguments).await?),
        "shards" => Box::new(shards::Ranges::start(arguments).await?),
        "replicated" => Box::new(replicated::Map::start(arguments).await?),
        "register" => Box::new(register::OneValue::start(arguments).await?),
        "participant" => Box::new(participant::Copies::start(arguments).await?),
        "replica" => Box::new(replica::Log::start(arguments).await?),
        "store" => Box::new(store::Quorums::start(arguments).await?),
        "database" => Box::new(database::Requests::start(arguments).await?),
        "database-workflows" => Box::new(workflows::InDatabase::start(arguments).await?),
        "workflows" => Box::new(workflows::Local::start(arguments).await?),
        "sagas" => Box::new(sagas::Graphs::start(arguments).await?),
        "xa" => Box::new(xa::Transfers::start(arguments).await?),
        "wal" => Box::new(wal::Records::start(arguments).await?),
        "raft-store" => Box::new(raft_store::RaftLog::start(arguments).await?),
        "bucket" => Box::new(bucket::Objects::start(arguments).await?),
        other => return Err(format!("there is no entry point {other}").into()),
    })
}

/// Recovers or restores the directory of a handle without a host, if the arguments ask for that.
fn repair(arguments: &Arguments) -> Result {
    if arguments.accept_lost_records {
        quorate::Host::builder(arguments.config()).recover(None, &["main"])?;
    }
    if arguments.recover && arguments.entry_points != ["replica"] {
        quorate::recover_alone(&arguments.config())?;
    }
    if let Some(backup) = &arguments.restore {
        quorate::restore(&arguments.config(), std::fs::File::open(backup)?)?;
    }
    Ok(())
}
