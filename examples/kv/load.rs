//! Runs many clients, and records a history for a linearizability checker such as `sim_check`.
//!
//! Each line of the history is an operation:
//! `{"client","op","key","value","start_ns","end_ns","outcome"}`. The value is the written one, or
//! the one that was read (`null` if the key did not exist); for `cas`, it is `[old, new]`. The
//! outcome is `ok`, `fail` (the operation had no effect) or `unknown`. After `unknown`, a client
//! continues under a new number, because its last operation may still take effect.
//!
//! A load of one kind of operation measures speed, and records nothing.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use quorate::quorate_core::SplitMix64;
use serde::Serialize;
use serde_json::{Value, json};

use super::client::{Client, ClientError};
use super::state::{Operation, Outcome};

// The size of the load. A doc comment would appear in the help text.
#[derive(clap::Args, Debug)]
pub(super) struct Options {
    /// The number of clients
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..=1024))]
    clients: u64,
    /// The number of writes of all clients together; reads are not counted
    #[arg(long, default_value_t = 1000)]
    writes: u64,
    /// The minimum length of each value in bytes
    #[arg(long, default_value_t = 16)]
    value_bytes: usize,
    /// The number of keys, which all clients share
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
    /// Only put or get values, and count these as writes
    #[arg(long, conflicts_with = "history")]
    only: Option<Only>,
    /// The file for the history, as JSON lines
    #[arg(long)]
    history: Option<PathBuf>,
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
    fail: u64,
    unknown: u64,
    /// The time of the slowest operation.
    slowest_ms: u64,
}

/// The state that all clients share.
struct Load {
    options: Options,
    client: Client,
    began: Instant,
    /// A client continues under the next free number after `unknown`.
    last_client: AtomicU64,
    counts: Mutex<Counts>,
}

/// Runs the load, and writes its history.
#[expect(clippy::disallowed_methods, reason = "the history has real times")]
pub(super) async fn run(client: Client, options: Options) -> io::Result<Counts> {
    // The file is created before the load runs, so that an invalid path is reported at once.
    let history = options.history.as_deref().map(create).transpose()?;
    let Options { clients, writes, .. } = options;
    let last_client = AtomicU64::new(clients);
    let counts = Mutex::default();
    let load = Arc::new(Load { options, client, began: Instant::now(), last_client, counts });
    let workers = (1..=clients).map(|number| {
        let random = SplitMix64::new(number);
        let worker = Worker { load: Arc::clone(&load), number, random, lines: Vec::new() };
        tokio::spawn(worker.run((writes + clients - number) / clients))
    });
    let mut lines: Vec<Line> = try_join_all(workers).await?.into_iter().flatten().collect();
    lines.sort_by_key(|line| line.start_ns);
    if let Some(mut file) = history {
        for line in &lines {
            serde_json::to_writer(&mut file, line)?;
            file.write_all(b"\n")?;
        }
        file.into_inner()?.sync_all()?;
    }
    Ok(*load.counts.lock())
}

fn create(path: &Path) -> io::Result<BufWriter<File>> {
    let named = |error: io::Error| {
        io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display()))
    };
    File::create(path).map(BufWriter::new).map_err(named)
}

/// One client of the load.
struct Worker {
    load: Arc<Load>,
    number: u64,
    random: SplitMix64,
    lines: Vec<Line>,
}

impl Worker {
    /// Makes `writes` changes, or as many reads in a load of reads. Returns their history.
    async fn run(mut self, writes: u64) -> Vec<Line> {
        let Options { keys, only, value_bytes, .. } = self.load.options;
        let filler = Bytes::from(vec![b'x'; value_bytes]);
        let mut written = 0;
        // The last key that this client has read, with its value.
        let mut seen: Option<(Bytes, Bytes)> = None;
        while written < writes {
            let key = Bytes::from(format!("key-{}", self.random.below(keys)));
            let unique = || {
                let word = format!("c{}-{written}-", self.number);
                [word.as_bytes(), filler.get(word.len()..).unwrap_or_default()].concat().into()
            };
            let operation = match (only, self.random.below(10), &seen) {
                (Some(Only::Put), ..) => Operation::Put { key, value: filler.clone() },
                (Some(Only::Get), ..) | (None, 0..3, _) => {
                    seen = self.get(&key).await.map(|value| (key, value));
                    written += u64::from(only.is_some());
                    continue;
                }
                (None, 3..5, Some((key, old))) => {
                    Operation::Cas { key: key.clone(), old: old.clone(), new: unique() }
                }
                (None, 5, _) => Operation::Delete { key },
                (None, ..) => Operation::Put { key, value: unique() },
            };
            seen.take_if(|_| matches!(operation, Operation::Cas { .. }));
            self.change(operation).await;
            written += 1;
        }
        self.lines
    }

    async fn get(&mut self, key: &Bytes) -> Option<Bytes> {
        let start_ns = self.now_ns();
        let result = self.load.client.get(key.clone()).await;
        let found = result.as_ref().ok().cloned().flatten();
        let describe = || ("get", text(key), json!(found.as_ref().map(text)));
        self.record(start_ns, &result.map(|_| Outcome::Done), describe);
        found
    }

    async fn change(&mut self, operation: Operation) {
        let start_ns = self.now_ns();
        let result = self.load.client.change(operation.clone()).await;
        self.record(start_ns, &result, || match &operation {
            Operation::Put { key, value } => ("put", text(key), json!(text(value))),
            Operation::Delete { key } => ("delete", text(key), Value::Null),
            Operation::Cas { key, old, new } => ("cas", text(key), json!([text(old), text(new)])),
        });
    }

    /// Counts an operation. For a history, `describe` returns its name, its key and its value.
    fn record(
        &mut self,
        start_ns: u64,
        result: &Result<Outcome, ClientError>,
        describe: impl FnOnce() -> (&'static str, String, Value),
    ) {
        let end_ns = self.now_ns();
        let mut counts = self.load.counts.lock();
        counts.slowest_ms = counts.slowest_ms.max((end_ns - start_ns) / 1_000_000);
        let (outcome, count) = match result {
            Ok(Outcome::Done) => ("ok", &mut counts.ok),
            Ok(_) | Err(ClientError::Refused(_)) => ("fail", &mut counts.fail),
            Err(ClientError::Unknown(_)) => ("unknown", &mut counts.unknown),
        };
        *count += 1;
        if self.load.options.history.is_some() {
            let (op, key, value) = describe();
            self.lines.push(Line {
                client: self.number,
                op,
                key,
                value,
                start_ns,
                end_ns,
                outcome,
            });
        }
        if outcome == "unknown" {
            // The operation may still take effect, so the worker continues as a new client.
            self.number = self.load.last_client.fetch_add(1, Ordering::Relaxed) + 1;
        }
    }

    fn now_ns(&self) -> u64 {
        u64::try_from(self.load.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

fn text(value: &Bytes) -> String {
    String::from_utf8_lossy(value).into_owned()
}
