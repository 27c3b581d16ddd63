//! The entry points that 0.1.0 lacks.

mod database;
mod on_disk;
mod participant;
mod pool;
mod register;
mod replica;
mod replicated;
mod shards;
mod store;
mod work_queue;

use quorate_consensus::hosted::Config;

use crate::adapter::Result;
use crate::arguments::Arguments;
use crate::server::serve;

pub(crate) async fn run(arguments: &Arguments) -> Result {
    match arguments.entry_point.as_str() {
        "node-on-redb" => serve::<on_disk::OnRedb>(arguments).await,
        "work-queue" => serve::<work_queue::Queues>(arguments).await,
        "shards" => serve::<shards::Ranges>(arguments).await,
        "replicated" => serve::<replicated::Map>(arguments).await,
        "register" => serve::<register::OneValue>(arguments).await,
        "participant" => serve::<participant::Copies>(arguments).await,
        "replica" => serve::<replica::Log>(arguments).await,
        "store" => serve::<store::Quorums>(arguments).await,
        "pool" | "encrypted-pool" => serve::<pool::Gossip>(arguments).await,
        "database" => serve::<database::Requests>(arguments).await,
        other => Err(format!("there is no entry point {other}").into()),
    }
}

/// Returns the settings of a hosted core.
fn host_config(arguments: &Arguments) -> Config {
    let mut config = Config::new(arguments.node(), &arguments.data, arguments.peers());
    config.accept_lost_records = arguments.accept_lost_records;
    config.creates_directory = !arguments.needs_directory;
    config
}
