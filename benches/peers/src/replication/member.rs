//! A child process with a `Store` or a `Node`. Each line of its input is `put` or `get`, the
//! number of keys for a client, and the numbers of the clients to run.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join_all;
use quorate::replication::Store;
use quorate::{Node, NodeId, StateMachine};
use quorate_consensus::raft::Role;
use quorate_replication::Copies;
use serde::{Deserialize, Serialize};
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;

use super::stores::key;

/// Runs a member until its input ends.
pub(super) fn run(arguments: &[String]) -> Outcome<()> {
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let member = Member::start(arguments).await?;
        while let Some(line) = spawn_blocking(|| io::stdin().lines().next()).await? {
            member.run_clients(&line?).await?;
            println!("{}", if member.is_leader().await? { "leader" } else { "replica" });
        }
        Ok(())
    })
}

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Clone)]
enum Member {
    Store(Store),
    Node(Node<Pairs>),
}

impl Member {
    async fn start(arguments: &[String]) -> Outcome<Self> {
        let [kind, id, addresses, directory] = arguments else {
            return Err("the arguments are invalid".into());
        };
        let id = NodeId(id.parse()?);
        let peers = (1..).map(NodeId).zip(addresses.split(','));
        if kind == "node" {
            return Ok(Self::Node(Node::start(quorate::Config::new(id, directory, peers)).await?));
        }
        let store = Store::start(quorate::host::Config::new(id, directory, peers)).await?;
        store.ready().await?;
        Ok(Self::Store(store))
    }

    async fn run_clients(&self, line: &str) -> Outcome<()> {
        let [operation, count, clients @ ..] = &line.split_whitespace().collect::<Vec<_>>()[..]
        else {
            return Err("the command is invalid".into());
        };
        let count: u64 = count.parse()?;
        let mut tasks = Vec::new();
        for client in clients {
            let first = client.parse::<u64>()? * count;
            let numbers = first..first + count;
            tasks.push(match *operation {
                "put" => tokio::spawn(self.clone().put_each(numbers)),
                _ => tokio::spawn(self.clone().get_each(numbers)),
            });
        }
        try_join_all(tasks).await?.into_iter().collect()
    }

    async fn put_each(self, numbers: Range<u64>) -> Outcome<()> {
        for key in numbers.map(key) {
            match &self {
                Self::Store(store) => drop(store.put(key, VALUE, Copies::Quorum).await?),
                Self::Node(node) => node.write((key, Bytes::from_static(VALUE))).await?,
            }
        }
        Ok(())
    }

    async fn get_each(self, numbers: Range<u64>) -> Outcome<()> {
        for key in numbers.map(key) {
            let value = match &self {
                Self::Store(store) => store.get(key, Copies::Quorum).await?.values.pop(),
                Self::Node(node) => node.read(move |pairs| pairs.0.get(&key).cloned()).await?,
            };
            if value.as_deref() != Some(VALUE) {
                return Err("a read has missed an acknowledged write".into());
            }
        }
        Ok(())
    }

    async fn is_leader(&self) -> Outcome<bool> {
        match self {
            Self::Store(_) => Ok(false),
            Self::Node(node) => Ok(node.status().await?.raft.role == Role::Leader),
        }
    }
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Pairs(BTreeMap<Bytes, Bytes>);

impl StateMachine for Pairs {
    type Command = (Bytes, Bytes);
    type Answer = ();

    fn apply(&mut self, (key, value): (Bytes, Bytes)) {
        self.0.insert(key, value);
    }
}

const VALUE: &[u8] = &[7; 256];
