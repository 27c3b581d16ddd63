//! The processes of `Shards` on redb. Each has a runtime with one thread, as those of `kv` do.
//!
//! ```text
//! child shards node ID PEERS CLIENT_ADDRESS DIRECTORY
//! child shards load CLIENTS WRITES ENDPOINTS
//! ```

use std::io;

use futures::future::try_join_all;
use quorate::{ClientConfig, ClientError, Config, NodeId, OnDisk};
use quorate_redb::Redb;
use quorate_shards::Client;
use tokio::runtime::Builder;

use super::Outcome;
use super::load::{VALUE, keys};
use super::value::{self, Value};

/// Runs a node until it is killed, or clients until they are done.
pub fn run(arguments: &[String]) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(async {
        match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["node", id, peers, client_address, directory] => {
                let peers = (1..).map(NodeId).zip(peers.split(','));
                let mut config = Config::new(NodeId(id.parse()?), directory, peers);
                config.client_address = Some(client_address.to_owned());
                Ok(value::start(config, Redb::new()).await?.stopped().await?)
            }
            ["load", clients, writes, endpoints] => {
                load(clients.parse()?, writes.parse()?, endpoints).await
            }
            _ => Err("the arguments are invalid".into()),
        }
    });
    outcome.map_err(io::Error::other)
}

async fn load(clients: u64, writes: u64, endpoints: &str) -> Outcome<()> {
    let client = Client::new(ClientConfig::new(endpoints.split(',')))?;
    let tasks =
        (0..clients).map(|number| tokio::spawn(write(client.clone(), number, writes / clients)));
    let done = try_join_all(tasks).await?.into_iter().sum::<Result<u64, _>>()?;
    println!("{{\"ok\":{done}}}");
    Ok(())
}

async fn write(client: Client<OnDisk<Value>>, number: u64, count: u64) -> Result<u64, ClientError> {
    for key in keys(number, count) {
        client.write(key, VALUE).await?;
    }
    Ok(count)
}
