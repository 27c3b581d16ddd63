//! Runs one member of a `ConsistentCore`, with the arguments of `kv node`.
//!
//! Each connection to the address for clients carries one request, as a line of words. The answer
//! is `ok` and a result, or `error` and a reason.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Read as _;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Parser;
use quorate_coordination::{Config, ConsistentCore, Lock, NodeId, Txn};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

#[derive(Debug, Parser)]
struct Arguments {
    #[arg(long)]
    id: u64,
    #[arg(long, value_delimiter = ',')]
    peers: Vec<String>,
    #[arg(long, value_delimiter = ',')]
    founders: Vec<u64>,
    #[arg(long, conflicts_with = "founders")]
    joins: bool,
    #[arg(long)]
    client: String,
    #[arg(long)]
    data: PathBuf,
}

struct Member {
    core: ConsistentCore,
    addresses: BTreeMap<NodeId, String>,
    held: Mutex<Option<Lock>>,
}

type Failure = Box<dyn Error + Send + Sync>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let arguments = Arguments::parse();
    // The member must not outlive its parent process.
    std::thread::Builder::new().spawn(|| {
        _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    })?;

    let mut addresses = BTreeMap::new();
    for peer in &arguments.peers {
        let (id, address) = peer.split_once('=').ok_or("expected a peer such as 1=host:7101")?;
        addresses.insert(NodeId(id.parse()?), address.to_owned());
    }
    let mut config = Config::new(NodeId(arguments.id), arguments.data, addresses.clone());
    config.founders = arguments.founders.into_iter().map(NodeId).collect();
    let core = ConsistentCore::start(config).await?;
    let listener = TcpListener::bind(&arguments.client).await?;
    let member = Arc::new(Member { core, addresses, held: Mutex::new(None) });
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                tokio::spawn(Arc::clone(&member).serve(accepted?.0));
            }
            stopped = member.core.node().stopped() => return Ok(stopped?),
        }
    }
}

impl Member {
    async fn serve(self: Arc<Self>, mut stream: TcpStream) -> std::io::Result<()> {
        let mut line = String::new();
        BufReader::new(&mut stream).read_line(&mut line).await?;
        let words: Vec<&str> = line.split_whitespace().collect();
        let answer = match self.answer(&words).await {
            Ok(result) => format!("ok {result}"),
            Err(error) => format!("error {error}"),
        };
        stream.write_all(answer.as_bytes()).await
    }

    async fn answer(&self, words: &[&str]) -> Result<String, Failure> {
        match *words {
            ["get", key] => {
                let found = self.core.get(key).await?.ok_or("there is no such key")?;
                return Ok(String::from_utf8(found.value.to_vec())?);
            }
            ["status"] => return self.status().await,
            ["lock", name] => {
                let lock = self.core.lock(name).await?;
                let token = lock.token().0;
                *self.held.lock().await = Some(lock);
                return Ok(token.to_string());
            }
            ["lock-and-unlock", name] => {
                let lock = self.core.lock(name).await?;
                let token = lock.token().0;
                lock.unlock().await?;
                return Ok(token.to_string());
            }
            ["put", key, value] => {
                self.core.put(key, value).await?;
            }
            ["fill"] => {
                self.core.put("filler", vec![b'x'; 512 << 10]).await?;
            }
            ["add", node] => {
                let node = NodeId(node.parse()?);
                let address = self.addresses.get(&node).ok_or("the node is no peer")?;
                self.core.node().add(node, address).await?;
            }
            ["remove", node] => self.core.node().remove(NodeId(node.parse()?)).await?,
            ["write-under-lock"] => self.write_under_lock().await?,
            ["unlock"] => self.held.lock().await.take().ok_or("no lock is held")?.unlock().await?,
            _ => return Err("unknown request".into()),
        }
        Ok(String::new())
    }

    /// Returns some of the fields of `kv status`.
    async fn status(&self) -> Result<String, Failure> {
        let status = self.core.node().status().await?;
        let status = json!({
            "leader": status.raft.leader.map(|leader| leader.0),
            "commit_index": status.raft.commit_index.0,
            "snapshot_index": status.raft.snapshot_index.0,
            "members": status.membership.to_string(),
        });
        Ok(status.to_string())
    }

    /// Fails unless both this process and the store consider the lock held.
    async fn write_under_lock(&self) -> Result<(), Failure> {
        let held = self.held.lock().await;
        let lock = held.as_ref().ok_or("no lock is held")?;
        tokio::select! {
            biased;
            () = lock.lost() => Err("the holder has lost its lock".into()),
            applied = self.core.txn(Txn::under(lock).put("guarded", "")) => {
                if applied?.succeeded { Ok(()) } else { Err("the lock has ended".into()) }
            }
        }
    }
}
