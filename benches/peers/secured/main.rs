//! A store like `kv`, whose settings may turn TLS and metrics on, for the rows of `node`.
//!
//! ```text
//! secured-peer node SETTINGS
//! secured-peer load CLIENTS WRITES SETTINGS
//! ```

use std::collections::HashMap;
use std::error::Error;

use bytes::Bytes;
use quorate::quorate_core::SplitMix64;
use quorate::{Client, ClientConfig, ClientError, Config, Node, StateMachine};
use serde::{Deserialize, Serialize};

/// The allocator of `kv`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Clone, Default, Deserialize, Serialize)]
struct Pairs(HashMap<Bytes, Bytes, foldhash::fast::RandomState>);

impl StateMachine for Pairs {
    type Command = (Bytes, Bytes);
    type Answer = ();

    fn apply(&mut self, (key, value): (Bytes, Bytes)) {
        self.0.insert(key, value);
    }
}

type Outcome = Result<(), Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["node", settings] => {
            let mut config = Config::from_file(settings)?;
            config.founding = quorate::host::Founding::OnLoopback;
            let node = Node::<Pairs>::start(config).await?;
            Ok(node.stopped().await?)
        }
        ["load", clients, writes, settings] => {
            run_load(clients.parse()?, writes.parse()?, settings).await
        }
        _ => Err("the arguments are invalid".into()),
    }
}

async fn run_load(clients: u64, writes: u64, settings: &str) -> Outcome {
    let client = Client::new(ClientConfig::from_file(settings)?)?;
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

async fn write(
    client: Client<Pairs>,
    mut random: SplitMix64,
    count: u64,
) -> Result<u64, ClientError> {
    let value = Bytes::from(vec![b'x'; 256]);
    for _ in 0..count {
        let key = Bytes::from(format!("key-{}", random.below(100_000)));
        client.write((key, value.clone())).await?;
    }
    Ok(count)
}
