//! One member of a sharded cache. It reads `set KEY VALUE` and `get KEY` from its input.

#![expect(clippy::print_stdout, reason = "the answers are its output")]

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{env, future, io};

use quorate_pool::quorate_membership::{Cluster, Config, NodeId};
use quorate_pool::quorate_transport::Tokio;
use quorate_pool::quorate_transport::rpc::{Request, Server};
use quorate_pool::{Call, Pool};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [_, id, address, seeds] = &env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: KEYRING=<64 hex digits> cache ID IP:PORT SEED:PORT,..".into());
    };
    let shard = Mutex::new(BTreeMap::new());
    let server = Server::start(Tokio, address.parse()?, move |request: Request| {
        let mut shard = shard.lock().unwrap_or_else(PoisonError::into_inner);
        future::ready(answer(&mut shard, &String::from_utf8_lossy(&request.body)))
    })?;

    // Gossip uses UDP, and calls use TCP. The metadata tells pools where the server listens.
    let mut config = Config::new(NodeId(id.parse()?), address.parse()?);
    config.metadata = server.address().to_string().into();
    config.keyring = Some(env::var("KEYRING").map_err(|_| "set KEYRING")?.parse()?);
    let cluster = Cluster::start("cache", config, seeds)?;
    cluster.joined(Duration::from_secs(30)).await.map_err(|error| error.to_string())?;
    println!("joined at {}", cluster.address());

    let pool = Pool::new(Tokio, cluster.changes());
    for line in io::stdin().lines() {
        let line = line?;
        let key = line.split(' ').nth(1).unwrap_or_default();
        // A cache tolerates a request that runs twice, so lost answers are retried too.
        match pool.call(Call::new(line.clone()).key(key).idempotent()).await {
            Ok(response) => println!("{}", String::from_utf8_lossy(&response.body)),
            Err(error) => println!("error: {error}"),
        }
    }
    cluster.leave();
    server.close(Duration::from_secs(5)).await;
    Ok(())
}

fn answer(shard: &mut BTreeMap<String, String>, request: &str) -> String {
    match request.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["get", key] => shard.get(key).map_or("miss", String::as_str).to_owned(),
        ["set", key, value] => {
            shard.insert(key.to_owned(), value.to_owned());
            "stored".to_owned()
        }
        _ => "write `set KEY VALUE` or `get KEY`".to_owned(),
    }
}
