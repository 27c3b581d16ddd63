//! A client of etcd: the few messages of its interface that the comparison needs.
//!
//! Field numbers: `rpc.proto` and `kv.proto` of etcd 3.4.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::SplitMix64;
use tokio::time::{sleep, timeout};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

#[derive(Clone, PartialEq, prost::Message)]
pub struct Put {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Range {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    #[prost(bool, tag = "9")]
    pub count_only: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Found {
    #[prost(message, optional, tag = "1")]
    pub header: Option<Header>,
    #[prost(message, repeated, tag = "2")]
    pub values: Vec<KeyValue>,
    #[prost(uint64, tag = "4")]
    pub count: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(uint64, tag = "3")]
    pub mod_revision: u64,
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Status {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Header {
    #[prost(uint64, tag = "2")]
    pub member: u64,
    #[prost(uint64, tag = "3")]
    pub revision: u64,
}

/// Returns the command that starts a member. Its folder follows as the last argument. The others
/// dial its address in `peers`, which leads to `listen`.
pub fn member(
    program: &Path,
    index: usize,
    peers: &[String],
    listen: &str,
    client: &str,
) -> Command {
    let url = |address: &str| format!("http://{address}");
    let all = peers.iter().enumerate().map(|(index, peer)| format!("m{index}={}", url(peer)));
    let mut command = Command::new(program);
    command.args(["--name", &format!("m{index}")]);
    command.args(["--initial-cluster", &all.collect::<Vec<_>>().join(",")]);
    command.args(["--initial-advertise-peer-urls", &url(&peers[index])]);
    command.args(["--listen-peer-urls", &url(listen)]);
    for flag in ["--listen-client-urls", "--advertise-client-urls"] {
        command.args([flag, &url(client)]);
    }
    command.arg("--data-dir");
    command
}

/// Returns the version that `program` prints.
pub fn version(program: &Path) -> io::Result<&'static str> {
    let output = Command::new(program).arg("--version").output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    let version = version.ok_or_else(|| io::Error::other("ETCD_BIN prints no version of etcd"))?;
    Ok(version.to_owned().leak())
}

/// Returns the index of the newest snapshot in the directory of a member, or 0.
pub fn snapshot_index(directory: &Path) -> io::Result<u64> {
    let mut newest = 0;
    for entry in fs::read_dir(directory.join("member/snap"))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if let Some((_term, index)) = name.strip_suffix(".snap").and_then(|it| it.split_once('-')) {
            newest = newest.max(u64::from_str_radix(index, 16).map_err(io::Error::other)?);
        }
    }
    Ok(newest)
}

/// Runs clients of etcd: `put` or `get`, their number, the number of operations, and the members.
pub fn run(arguments: &[String]) -> io::Result<()> {
    let [kind, clients, operations, members] = arguments else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let number = |text: &String| text.parse::<u64>().map_err(io::Error::other);
    let (clients, operations) = (number(clients)?, number(operations)?);
    let is_read = kind == "get";
    let runtime = tokio::runtime::Runtime::new()?;
    let done = runtime.block_on(async {
        // All clients share a connection to each member, as those of `kv` do.
        let members: Vec<Channel> =
            members.split(',').map(connect).collect::<io::Result<Vec<_>>>()?;
        let clients: Vec<_> = (0..clients)
            .map(|client| {
                let grpc = Grpc::new(members[client as usize % members.len()].clone());
                let share = (operations + clients - 1 - client) / clients;
                tokio::spawn(operate(grpc, SplitMix64::new(client), share, is_read))
            })
            .collect();
        let mut done = 0;
        for client in clients {
            done += client.await.map_err(io::Error::other)??;
        }
        io::Result::Ok(done)
    })?;
    println!("{{\"ok\":{done}}}");
    Ok(())
}

/// Makes `count` operations, and returns how many have succeeded.
async fn operate(
    mut grpc: Grpc<Channel>,
    mut random: SplitMix64,
    count: u64,
    is_read: bool,
) -> io::Result<u64> {
    let value = Bytes::from(vec![b'x'; 256]);
    // A member that has sent a single write to a killed leader answers after 7 s. Under load, a
    // short timeout would make etcd do its work twice.
    let within = Duration::from_millis(if count == 1 { 500 } else { 10_000 });
    for _ in 0..count {
        let key = Bytes::from(format!("key-{}", random.below(100_000)));
        // A new cluster has no leader yet.
        loop {
            let answer = if is_read {
                let range = Range { key: key.clone(), ..Range::default() };
                call::<_, Found>(&mut grpc, "/etcdserverpb.KV/Range", range, within).await.map(drop)
            } else {
                let put = Put { key: key.clone(), value: value.clone() };
                call::<_, ()>(&mut grpc, "/etcdserverpb.KV/Put", put, within).await
            };
            if answer.is_ok() {
                break;
            }
            sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(count)
}

/// Returns the index of the member that leads.
pub fn leader(members: &[String]) -> io::Result<Option<usize>> {
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(async {
        for (index, member) in members.iter().enumerate() {
            let mut grpc = Grpc::new(connect(member)?);
            let path = "/etcdserverpb.Maintenance/Status";
            let status: Status = call(&mut grpc, path, (), Duration::from_secs(10)).await?;
            if status.header.is_some_and(|it| it.member == status.leader) {
                return Ok(Some(index));
            }
        }
        Ok(None)
    })
}

/// Returns a connection that is opened by its first call.
pub fn connect(member: &str) -> io::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{member}")).map_err(io::Error::other)?;
    Ok(endpoint.tcp_nodelay(true).connect_lazy())
}

/// Calls the method `path`.
pub async fn call<Q: prost::Message + 'static, A: prost::Message + Default + 'static>(
    grpc: &mut Grpc<Channel>,
    path: &'static str,
    request: Q,
    within: Duration,
) -> io::Result<A> {
    grpc.ready().await.map_err(io::Error::other)?;
    let answer = call_patiently(grpc, path, request);
    timeout(within, answer).await.map_err(io::Error::other)?
}

/// Calls the method `path`, without a timeout.
pub async fn call_patiently<Q: prost::Message + 'static, A: prost::Message + Default + 'static>(
    grpc: &mut Grpc<Channel>,
    path: &'static str,
    request: Q,
) -> io::Result<A> {
    grpc.ready().await.map_err(io::Error::other)?;
    let path = PathAndQuery::from_static(path);
    let answer = grpc.unary(tonic::Request::new(request), path, ProstCodec::default()).await;
    Ok(answer.map_err(io::Error::other)?.into_inner())
}
