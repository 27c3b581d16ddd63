//! `Shards` on redb and etcd: three processes each, and clients in a fourth one.

use std::env;
use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use quorate::{ClientConfig, OnDisk};
use quorate_shards::Client;
use tonic::client::Grpc;

use super::load::{CLIENTS, runtime, written_keys};
use super::value::{self, Get, Value};
use super::{Outcome, alternate, ensure, medians, row};
use crate::node::cluster::{Cluster, Cost, Load, Program};
use crate::node::etcd::{self, Found, Range};
use crate::report::{Peer, Results, peer};

/// Runs the rows for etcd. Without `ETCD_BIN`, they have only our values.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let name = "write to 64 ranges, on redb";
    eprintln!("shards: {name}");
    let rounds = if is_quick { 1 } else { 3 };
    // Commits of the store cost more once it has most keys, so a short run would flatter us.
    let writes = if is_quick { 9_600 } else { 256_000 };
    let mut programs = vec![Program::Shards];
    let mut version = "";
    if let Some(path) = env::var_os("ETCD_BIN").map(PathBuf::from) {
        version = etcd::version(&path)?;
        programs.push(Program::Etcd(path));
    } else {
        eprintln!("shards: ETCD_BIN is not set, so the rows have no values for etcd");
    }
    let samples = alternate(rounds, &programs, |program| measure(program, writes))?;
    let compare = |name: &str, peer, figure: fn(&Cost) -> f64| {
        let values = medians(&samples, figure);
        row(name, peer, "us", values[0], values.get(1).copied().unwrap_or(f64::NAN))
    };
    let etcd = peer("etcd", version, 5.0);
    let mut time = compare(name, etcd, |cost| cost.time);
    time.note_floor(2.7);
    let rows = vec![
        time,
        compare(&format!("{name}, CPU time"), Peer { target: None, ..etcd }, |cost| cost.cpu),
    ];
    Ok(Results { rows, ..Results::default() })
}

fn measure(program: &Program, writes: u64) -> Outcome<Cost> {
    let load = |operations| Load { clients: CLIENTS, operations, is_read: false };
    let mut cluster = Cluster::start(program)?;
    cluster.load(&load(WARM_UP_WRITES))?;
    let cost = cluster.load(&load(writes))?;
    cluster.check_running()?;
    match program {
        Program::Shards => runtime()?.block_on(check_ours(cluster.addresses(), writes))?,
        _ => runtime()?.block_on(check_etcd(cluster.addresses(), writes))?,
    }
    Ok(cost)
}

async fn check_ours(addresses: &[String], writes: u64) -> Outcome<()> {
    let client = Client::<OnDisk<Value>>::new(ClientConfig::new(addresses))?;
    value::read_back(writes, async |key| client.read(key, Get).await).await
}

async fn check_etcd(addresses: &[String], writes: u64) -> Outcome<()> {
    let keys = written_keys(writes).len() as u64;
    // For etcd, a zero byte at both ends means all keys.
    let zero = Bytes::from_static(&[0]);
    let all = Range { key: zero.clone(), range_end: zero, count_only: true };
    for address in addresses {
        let mut grpc = Grpc::new(etcd::connect(address)?);
        let path = "/etcdserverpb.KV/Range";
        let found: Found = etcd::call_patiently(&mut grpc, path, all.clone()).await?;
        ensure(found.count == keys, "etcd has other keys than were written")?;
        let revision = found.header.map_or(0, |header| header.revision);
        ensure(revision > WARM_UP_WRITES + writes, "etcd has fewer revisions than writes")?;
    }
    Ok(())
}

/// Enough to wait for the leaders of all ranges.
const WARM_UP_WRITES: u64 = 1_280;
