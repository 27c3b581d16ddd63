//! Runs many clients, and records a history for a linearizability checker such as `sim_check`.
//!
//! Each line of the history is an operation:
//! `{"client","op","key","value","start_ns","end_ns","outcome"}`. The value is the written one, or
//! the one that was read (`null` if the key did not exist); for `cas`, it is `[old, new]`. The
//! outcome is `ok`, `fail` (the operation had no effect) or `unknown`. After `unknown`, a client
//! continues under a new number, because its last operation may still take effect.
//!
//! A load of one kind of operation measures speed: it records nothing, and writes at the leader.
//! Other loads write at all nodes, so that their history also checks forwarded writes.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate::quorate_core::SplitMix64;
use serde::Serialize;
use serde_json::{Value, json};

use super::client::{Client, ClientError, follow_leader};
use super::link::Link;
use super::state::Operation;
use super::wire::Response;

/// The size of the load, and the file for its history.
#[derive(Clone)]
pub(super) struct Options {
    pub(super) nodes: Arc<[Link]>,
    pub(super) clients: u64,
    pub(super) writes: u64,
    pub(super) value_bytes: usize,
    pub(super) keys: u64,
    pub(super) only: Option<Only>,
    pub(super) history: Option<PathBuf>,
}

/// A load with one kind of operation.
#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub(super) enum Only {
    Put,
    Get,
}

/// One operation as one client saw it.
#[derive(Debug, Serialize)]
struct Line {
    client: u64,
    op: &'static str,
    key: String,
    value: Value,
    start_ns: u64,
    end_ns: u64,
    outcome: &'static str,
}

/// The number of operations with each outcome, and the slowest one.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Counts {
    pub(super) ok: u64,
    pub(super) fail: u64,
    pub(super) unknown: u64,
    /// The time of the slowest operation.
    pub(super) slowest_ms: u64,
}

/// Runs the load, and writes its history.
#[expect(clippy::disallowed_methods, reason = "the history has real times")]
pub(super) async fn run(options: Options) -> io::Result<Counts> {
    // The file is created before the load runs, so that an invalid path is reported at once.
    let mut history = options.history.as_deref().map(create).transpose()?;
    let options = Arc::new(options);
    let began = Instant::now();
    if let Some(only) = options.only {
        tokio::spawn(follow_leader(Arc::clone(&options.nodes)));
        return repeat(&options, only).await;
    }
    // A client continues under the next free number after `unknown`.
    let last_client = Arc::new(AtomicU64::new(options.clients));
    let workers: Vec<_> = (1..=options.clients)
        .map(|number| {
            let worker = Worker {
                options: Arc::clone(&options),
                began,
                number,
                last_client: Arc::clone(&last_client),
                random: SplitMix64::new(number),
            };
            tokio::spawn(worker.run(options.share(number)))
        })
        .collect();
    let mut lines = Vec::new();
    for worker in workers {
        lines.extend(worker.await.map_err(io::Error::other)?);
    }
    lines.sort_by_key(|line| line.start_ns);
    if let Some(mut file) = history.take() {
        for line in &lines {
            serde_json::to_writer(&mut file, line)?;
            file.write_all(b"\n")?;
        }
        file.into_inner()?.sync_all()?;
    }
    let count = |outcome| lines.iter().filter(|line| line.outcome == outcome).count() as u64;
    let slowest_ns = lines.iter().map(|line| line.end_ns - line.start_ns).max();
    Ok(Counts {
        ok: count("ok"),
        fail: count("fail"),
        unknown: count("unknown"),
        slowest_ms: slowest_ns.unwrap_or_default() / 1_000_000,
    })
}

/// Puts or gets values, without a history.
#[expect(clippy::disallowed_methods, reason = "people compare real times")]
async fn repeat(options: &Arc<Options>, only: Only) -> io::Result<Counts> {
    let value = Bytes::from(vec![b'x'; options.value_bytes]);
    let clients: Vec<_> = (1..=options.clients)
        .map(|number| {
            let (options, value) = (Arc::clone(options), value.clone());
            tokio::spawn(async move {
                let mut random = SplitMix64::new(number);
                let mut client = Client::new(&options.nodes, PATIENCE);
                let mut counts = Counts::default();
                for _ in 0..options.share(number) {
                    let key = format!("key-{}", random.below(options.keys)).into();
                    let began = Instant::now();
                    let result = match only {
                        Only::Put => {
                            let value = value.clone();
                            client.change(Operation::Put { key, value }).await.map(drop)
                        }
                        Only::Get => client.get(key).await.map(drop),
                    };
                    match result {
                        Ok(()) => counts.ok += 1,
                        Err(ClientError::Refused(_)) => counts.fail += 1,
                        Err(ClientError::Unknown(_)) => counts.unknown += 1,
                    }
                    let elapsed_ms = u64::try_from(began.elapsed().as_millis());
                    counts.slowest_ms = counts.slowest_ms.max(elapsed_ms.unwrap_or(u64::MAX));
                }
                counts
            })
        })
        .collect();
    let mut sum = Counts::default();
    for client in clients {
        let counts = client.await.map_err(io::Error::other)?;
        sum.ok += counts.ok;
        sum.fail += counts.fail;
        sum.unknown += counts.unknown;
        sum.slowest_ms = sum.slowest_ms.max(counts.slowest_ms);
    }
    Ok(sum)
}

impl Options {
    /// Returns how many operations the client `number` makes.
    fn share(&self, number: u64) -> u64 {
        (self.writes + self.clients - number) / self.clients
    }
}

fn create(path: &Path) -> io::Result<BufWriter<File>> {
    let named = |error: io::Error| {
        io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display()))
    };
    File::create(path).map(BufWriter::new).map_err(named)
}

struct Worker {
    options: Arc<Options>,
    began: Instant,
    number: u64,
    last_client: Arc<AtomicU64>,
    random: SplitMix64,
}

impl Worker {
    async fn run(mut self, writes: u64) -> Vec<Line> {
        let mut client = Client::new(&self.options.nodes, PATIENCE);
        let mut lines = Vec::new();
        let mut written = 0;
        let mut seen: Option<(String, String)> = None;
        while written < writes {
            let key = format!("key-{}", self.random.below(self.options.keys));
            let choice = self.random.below(10);
            let value = self.value(written);
            let start_ns = self.now_ns();
            let (op, value, result) = match (&seen, choice) {
                (_, 0..3) => {
                    let found = client.get(key.clone().into()).await;
                    let text = found.as_ref().ok().and_then(|it| it.as_ref().map(text));
                    seen = text.clone().map(|text| (key.clone(), text));
                    ("get", json!(text), found.map(|_| Response::Done))
                }
                (Some((seen_key, old)), 3..5) => {
                    let key = seen_key.clone();
                    let old = old.clone();
                    let cas = Operation::Cas {
                        key: key.clone().into(),
                        old: old.clone().into(),
                        new: value.clone().into(),
                    };
                    let result = client.change(cas).await;
                    lines.push(self.line("cas", key, json!([old, value]), start_ns, &result));
                    written += 1;
                    seen = None;
                    self.renew(&result, &mut client);
                    continue;
                }
                (_, 5) => {
                    written += 1;
                    let delete = Operation::Delete { key: key.clone().into() };
                    ("delete", Value::Null, client.change(delete).await)
                }
                _ => {
                    written += 1;
                    let put =
                        Operation::Put { key: key.clone().into(), value: value.clone().into() };
                    ("put", json!(value), client.change(put).await)
                }
            };
            lines.push(self.line(op, key, value, start_ns, &result));
            self.renew(&result, &mut client);
        }
        lines
    }

    fn line(
        &self,
        op: &'static str,
        key: String,
        value: Value,
        start_ns: u64,
        result: &Result<Response, ClientError>,
    ) -> Line {
        let outcome = match result {
            Ok(Response::Differs(_)) | Err(ClientError::Refused(_)) => "fail",
            Ok(_) => "ok",
            Err(ClientError::Unknown(_)) => "unknown",
        };
        Line { client: self.number, op, key, value, start_ns, end_ns: self.now_ns(), outcome }
    }

    /// Continues as a new client if the last operation may still take effect.
    fn renew(&mut self, result: &Result<Response, ClientError>, client: &mut Client) {
        if matches!(result, Err(ClientError::Unknown(_))) {
            self.number = self.last_client.fetch_add(1, Ordering::Relaxed) + 1;
            *client = Client::new(&self.options.nodes, PATIENCE);
        }
    }

    /// Returns a unique value.
    fn value(&self, written: u64) -> String {
        let word = format!("c{}-{written}-", self.number);
        let length = self.options.value_bytes.max(word.len());
        word.chars().chain(std::iter::repeat('x')).take(length).collect()
    }

    fn now_ns(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

fn text(value: &Bytes) -> String {
    String::from_utf8_lossy(value).into_owned()
}

/// The time for which a client repeats an operation.
const PATIENCE: Duration = Duration::from_secs(10);
