//! A client of `kv` or etcd in this process, for loads that time each write.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use quorate::{ClientConfig, StateMachine};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};
use tonic::client::Grpc;
use tonic::transport::Channel;

use super::cluster::{Cluster, Program};
use super::etcd;

/// Writes at the leader. Clones share their connection.
#[derive(Clone)]
pub enum Writer {
    Kv(quorate::Client<Pairs>),
    Etcd(Grpc<Channel>),
}

impl Writer {
    /// Returns a client that runs on `runtime`.
    pub fn new(cluster: &Cluster<'_>, runtime: &Runtime) -> io::Result<Self> {
        let addresses = cluster.addresses();
        if let Program::Kv(_) = cluster.program {
            let mut config = ClientConfig::new(addresses);
            config.timeout = TIMEOUT;
            config.max_writes = MAX_OPEN_WRITES;
            let _context = runtime.enter();
            return quorate::Client::new(config).map(Self::Kv).map_err(io::Error::other);
        }

        let leader = etcd::leader(addresses)?;
        let leader = leader.ok_or_else(|| io::Error::other("there is no leader"))?;
        let _context = runtime.enter();
        Ok(Self::Etcd(Grpc::new(etcd::connect(&addresses[leader])?)))
    }

    /// Writes a value to the key with this number.
    pub async fn put(self, number: u64, value_bytes: usize) -> io::Result<()> {
        let key = Bytes::from(format!("key-{number}"));
        let value = Bytes::from(vec![b'x'; value_bytes]);
        match self {
            Self::Kv(client) => {
                let command = Command::Change(Operation::Put { key, value });
                client.write(command).await.map(drop).map_err(io::Error::other)
            }
            Self::Etcd(mut grpc) => {
                let put = etcd::Put { key, value };
                etcd::call(&mut grpc, "/etcdserverpb.KV/Put", put, TIMEOUT).await
            }
        }
    }
}

/// Returns a runtime with one thread, because the client shares the processors with the members.
pub fn runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(1).enable_all().build()
}

/// Stands for the state in `examples/kv/state.rs`. A client needs only the types of its messages.
#[derive(Clone, Default, Deserialize, Serialize)]
pub struct Pairs;

impl StateMachine for Pairs {
    type Command = Command;
    type Answer = Outcome;

    fn apply(&mut self, _command: Command) -> Outcome {
        unreachable!("only nodes apply commands")
    }
}

#[derive(Deserialize, Serialize)]
pub enum Command {
    Change(Operation),
}

#[derive(Deserialize, Serialize)]
pub enum Operation {
    Put { key: Bytes, value: Bytes },
}

#[derive(Clone, Deserialize, Serialize)]
pub enum Outcome {
    Done,
}

const TIMEOUT: Duration = Duration::from_secs(10);

/// More than any load starts within the timeout, so that a stall counts as latency.
const MAX_OPEN_WRITES: usize = 32_768;
