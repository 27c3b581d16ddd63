//! Callers of the lock service of etcd.
//!
//! Field numbers: `rpc.proto` and `v3lock.proto` of etcd 3.4.

use std::io;

use bytes::Bytes;
use futures::future::try_join_all;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::transport::Channel;

use super::{LOCK, Load, TIMEOUT};
use crate::node::cluster::{Cluster, Program};
use crate::node::etcd::{call_patiently as call, connect, leader};

/// Three running members, and a connection to each.
pub struct Clients<'a> {
    channels: Vec<Channel>,
    leader: usize,
    runtime: Runtime,
    _cluster: Cluster<'a>,
}

/// How long a caller uses a lease.
#[derive(Clone, Copy)]
pub enum Lease {
    /// Each lock has its own lease, as ours has.
    PerTurn,
    /// One lease serves all turns, as a session of the Go client does.
    Kept,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Grant {
    #[prost(uint64, tag = "1")]
    ttl_seconds: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Granted {
    #[prost(int64, tag = "2")]
    id: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Revoke {
    #[prost(int64, tag = "1")]
    id: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Lock {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(int64, tag = "2")]
    lease: i64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Locked {
    #[prost(bytes = "bytes", tag = "2")]
    key: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Unlock {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

impl<'a> Clients<'a> {
    pub fn start(program: &'a Program) -> io::Result<Self> {
        let cluster = Cluster::start(program)?;
        let leader = leader(cluster.addresses())?;
        let leader = leader.ok_or_else(|| io::Error::other("etcd has no leader"))?;
        let runtime = Runtime::new()?;
        let channels = runtime.block_on(async {
            cluster.addresses().iter().map(|it| connect(it)).collect::<io::Result<_>>()
        })?;
        Ok(Self { channels, leader, runtime, _cluster: cluster })
    }

    /// Runs the callers until each has had all its turns.
    pub(super) fn take_turns(&self, load: Load, lease: Lease) -> io::Result<()> {
        let (leases, turns) = match lease {
            Lease::PerTurn => (load.turns, 1),
            Lease::Kept => (1, load.turns),
        };
        let callers = load.places(self.leader).map(|member| {
            let mut grpc = Grpc::new(self.channels[member].clone());
            self.runtime.spawn(async move {
                for _ in 0..leases {
                    use_lease(&mut grpc, turns).await?;
                }
                io::Result::Ok(())
            })
        });
        let all = try_join_all(callers);
        self.runtime.block_on(async { timeout(TIMEOUT, all).await })??.into_iter().collect()
    }
}

/// Takes a lease, takes and releases the lock `turns` times with it, and revokes the lease.
async fn use_lease(grpc: &mut Grpc<Channel>, turns: usize) -> io::Result<()> {
    // The lease outlasts the run, so it needs no renewal.
    let grant = Grant { ttl_seconds: TIMEOUT.as_secs() };
    let Granted { id } = call(grpc, "/etcdserverpb.Lease/LeaseGrant", grant).await?;
    for _ in 0..turns {
        let lock = Lock { name: Bytes::from(LOCK), lease: id };
        let Locked { key } = call(grpc, "/v3lockpb.Lock/Lock", lock).await?;
        call::<_, ()>(grpc, "/v3lockpb.Lock/Unlock", Unlock { key }).await?;
    }
    call(grpc, "/etcdserverpb.Lease/LeaseRevoke", Revoke { id }).await
}
