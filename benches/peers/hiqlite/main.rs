//! A member of hiqlite, and its clients, for the rows of `node`.
//!
//! ```text
//! hiqlite-peer node ID PEERS ENDPOINTS DATA
//! hiqlite-peer load CLIENTS WRITES ENDPOINTS
//! ```

use std::error::Error;
use std::time::Duration;

use hiqlite::{Client, LogSync, Node, NodeConfig, Param};
use quorate_core::SplitMix64;

/// The allocator of `kv`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["node", id, peers, endpoints, data] => run_node(id.parse()?, peers, endpoints, data).await,
        ["load", clients, writes, endpoints] => {
            run_load(clients.parse()?, writes.parse()?, endpoints).await
        }
        _ => Err("the arguments are invalid".into()),
    }
}

async fn run_node(id: u64, peers: &str, endpoints: &str, data: &str) -> Outcome {
    let addresses = peers.split(',').zip(endpoints.split(','));
    let nodes = (1..).zip(addresses).map(|(id, (peer, endpoint))| Node {
        id,
        addr_raft: peer.to_owned(),
        addr_api: endpoint.to_owned(),
    });
    let config = NodeConfig {
        node_id: id,
        nodes: nodes.collect(),
        listen_addr_api: "127.0.0.1".into(),
        listen_addr_raft: "127.0.0.1".into(),
        data_dir: data.to_owned().into(),
        // With its default, a write is acknowledged before it is durable.
        wal_sync: LogSync::Immediate,
        // With these two, no round has a snapshot, or a second file for the log.
        wal_size: 32 << 20,
        raft_config: NodeConfig::default_raft_config(100_000),
        secret_raft: SECRET.to_owned(),
        secret_api: SECRET.to_owned(),
        ..NodeConfig::default()
    };
    let _node = hiqlite::start_node(config).await?;
    std::future::pending().await
}

async fn run_load(clients: u64, writes: u64, endpoints: &str) -> Outcome {
    let client = connect(endpoints).await;
    let workers = (0..clients).map(|number| {
        let share = (writes + clients - 1 - number) / clients;
        tokio::spawn(write(client.clone(), SplitMix64::new(number), share))
    });
    let mut done = 0;
    for worker in workers.collect::<Vec<_>>() {
        done += worker.await??;
    }
    println!("{{\"ok\":{done}}}");
    Ok(())
}

/// Waits until all three members vote, and the table exists.
async fn connect(endpoints: &str) -> Client {
    let attempt = async || -> Outcome<Client> {
        let nodes = endpoints.split(',').map(str::to_owned).collect();
        let client = Client::remote(nodes, false, false, SECRET.to_owned(), false, None).await?;
        if client.metrics_db().await?.membership_config.voter_ids().count() < 3 {
            return Err("a member has not joined yet".into());
        }
        client.execute(CREATE, Vec::new()).await?;
        Ok(client)
    };
    loop {
        if let Ok(Ok(client)) = tokio::time::timeout(Duration::from_secs(5), attempt()).await {
            return client;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn write(client: Client, mut random: SplitMix64, count: u64) -> Result<u64, hiqlite::Error> {
    for _ in 0..count {
        let key = Param::Text(format!("key-{}", random.below(100_000)));
        client.execute(PUT, vec![key, Param::Blob(vec![b'x'; 256])]).await?;
    }
    Ok(count)
}

const CREATE: &str = "CREATE TABLE IF NOT EXISTS pairs (key TEXT PRIMARY KEY, value BLOB)";
const PUT: &str = "INSERT INTO pairs VALUES ($1, $2) ON CONFLICT DO UPDATE SET value = $2";

/// hiqlite needs one of 16 characters. All members listen on loopback.
const SECRET: &str = "only for this comparison";
