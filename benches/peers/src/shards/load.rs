//! The clients of all rows, and the data that they write.

use std::collections::BTreeSet;
use std::time::Instant;

use bytes::Bytes;
use futures::future::try_join_all;
use quorate_core::SplitMix64;
use tokio::runtime::{Builder, Runtime};

use super::Outcome;

/// Returns the runtime of three nodes and their clients.
pub fn runtime() -> Outcome<Runtime> {
    Ok(Builder::new_multi_thread().worker_threads(2).enable_all().build()?)
}

/// Runs a task for each client, and returns the microseconds for each of all `operations`.
pub async fn time_clients<F>(operations: u64, client: impl Fn(u64) -> F) -> Outcome<f64>
where
    F: Future<Output = Outcome<()>> + Send + 'static,
{
    let start = Instant::now();
    let tasks = (0..CLIENTS).map(|number| tokio::spawn(client(number)));
    try_join_all(tasks.map(async |task| task.await?)).await?;
    Ok(start.elapsed().as_secs_f64() * 1e6 / operations as f64)
}

/// Returns `count` random numbers below `end`. Each `client` draws the same ones in every run.
pub fn draws(client: u64, count: u64, end: u64) -> impl Iterator<Item = u64> {
    let mut random = SplitMix64::new(client);
    (0..count).map(move |_| random.below(end))
}

/// Returns the keys of the first `count` writes of `client`, which are those of `node::etcd`.
pub fn keys(client: u64, count: u64) -> impl Iterator<Item = Bytes> {
    draws(client, count, KEYS).map(|number| format!("key-{number}").into())
}

/// Returns the keys that exist after all clients have made `writes` together.
pub fn written_keys(writes: u64) -> BTreeSet<Bytes> {
    (0..CLIENTS).flat_map(|client| keys(client, writes / CLIENTS)).collect()
}

/// Returns a payload that cannot be compressed.
pub fn payload(seed: u64) -> Vec<u8> {
    let mut random = SplitMix64::new(seed);
    let mut payload = Vec::with_capacity(VALUE.len());
    while payload.len() < VALUE.len() {
        payload.extend(random.next_u64().to_le_bytes());
    }
    payload
}

pub const CLIENTS: u64 = 64;

/// The value of each key, which is that of `node::etcd`.
pub const VALUE: Bytes = Bytes::from_static(&[b'x'; 256]);

const KEYS: u64 = 100_000;
