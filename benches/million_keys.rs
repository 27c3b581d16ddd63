//! The cost of `ConsistentCore::put` at ten times the usual size. Each line has its limit.
//!
//! This benchmark takes minutes, so it runs only by name:
//! `cargo bench --bench million_keys --features service`.
//!
//! Each store is a cluster of one member, with its log on the disk of the build folder. A put
//! replaces a random one of the keys, which have 20 bytes, with a value of 100 bytes.
//!
//! - `keys`: the time of a put with 1,000,000 keys, divided by that with 100,000.
//! - `watches`: the time of a put with 1,000 or 10,000 waiting watches of other keys, divided by
//!   that without watches. Half of them watch one key, and half a prefix. There are 100,000 keys.
//! - `snapshot`: the longest put of one caller, while a second caller rewrites 1,000 keys at a
//!   time until the member has made a whole snapshot of 1,000,000 keys. The figure includes the
//!   waits for the second caller, so a snapshot alone delays a write less.
//!
//! One caller mostly waits for the disk. So each ratio is also measured with 64 callers, which
//! share their syncs. The speed of a disk drifts, so the two stores take turns in short rounds,
//! and the figure is the median of the ratios of the rounds. Criterion cannot measure in turns.
//!
//! As a test, it runs each ratio once, with a hundredth of the keys and watches.

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use quorate::coordination::{ConsistentCore, Keys, Txn};
use quorate::{Config, NodeId};
use quorate_core::SplitMix64;
use tempfile::TempDir;
use tokio::time::Instant;

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| arguments.iter().any(|it| it == flag);
    let filter = arguments.iter().find(|it| !it.starts_with('-'));
    let is_chosen = |name: &str| !has("--list") && filter.is_none_or(|it| name.contains(it));
    let is_test = !has("--bench") || has("--test");
    let scale = if is_test { 100 } else { 1 };

    if is_chosen("coordination/keys") {
        let small = Member::start(100_000 / scale).await;
        let large = Member::start(1_000_000 / scale).await;
        compare("coordination/keys: 1000000 / 100000", [small, large], 1.5, is_test).await;
    }
    if is_chosen("coordination/watches") {
        for (watches, max_ratio) in [(1000, 1.2), (10_000, 2.0)] {
            let plain = Member::start(100_000 / scale).await;
            let watched = Member::start(100_000 / scale).await;
            watched.watch_other_keys(watches / scale).await;
            let name = format!("coordination/watches: {watches} / 0");
            compare(&name, [plain, watched], max_ratio, is_test).await;
        }
    }
    // A snapshot needs 32 MiB of log, which takes too long without optimization.
    if is_chosen("coordination/snapshot") && !is_test {
        let member = Member::start(1_000_000).await;
        let longest = member.longest_put().await.as_secs_f64();
        member.core.stop().await;
        println!("coordination/snapshot: longest put = {longest:.3} s, {}", verdict(longest, 0.5));
    }
}

/// Prints the time of a put at the second member, divided by that at the first one.
async fn compare(name: &str, members: [Member; 2], max_ratio: f64, is_test: bool) {
    let mut random = SplitMix64::new(1);
    for (callers, puts) in [(1, 100), (64, 50)] {
        let mut rounds = Vec::new();
        for round in 0..if is_test { 1 } else { ROUNDS } {
            let mut micros = [0.0; 2];
            for index in [round % 2, 1 - round % 2] {
                let puts = if is_test { 1 } else { puts };
                micros[index] = members[index].put_micros(callers, puts, &mut random).await;
            }
            rounds.push(micros);
        }
        let ratio = median(rounds.iter().map(|[usual, large]| large / usual));
        let [usual, large] = [0, 1].map(|index| median(rounds.iter().map(|it| it[index])));
        if !is_test {
            let verdict = verdict(ratio, max_ratio);
            let times = format!("callers {callers}, {large:.1} us and {usual:.1} us");
            println!("{name} = {ratio:.2}, {verdict} ({times})");
        }
    }
    for member in members {
        member.core.stop().await;
    }
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn verdict(value: f64, max: f64) -> String {
    format!("at most {max}: {}", if value <= max { "met" } else { "missed" })
}

/// The only member of a cluster.
struct Member {
    core: ConsistentCore,
    keys: u64,
    _folder: TempDir,
}

impl Member {
    /// Starts a member, and writes `keys` keys.
    async fn start(keys: u64) -> Self {
        // Temporary files of the system may be in memory.
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let config = Config::new(NodeId(1), folder.path(), [(NodeId(1), "127.0.0.1:0")]);
        let core = ConsistentCore::start(config).await.unwrap();
        let member = Self { core, keys, _folder: folder };
        for batch in 0..keys / BATCH_KEYS {
            member.write_batch(batch).await;
        }
        member
    }

    /// Starts tasks whose watches wait until the member stops.
    async fn watch_other_keys(&self, count: u64) {
        for number in 0..count {
            // These keys sort among those that are written.
            let other = format!("{}/", key(self.keys + number));
            let keys = if number % 2 == 0 { Keys::prefix(other) } else { other.into() };
            let mut watch = self.core.watch(keys);
            assert!(watch.next().await.unwrap().changes.is_empty());
            tokio::spawn(async move { watch.next().await.expect_err("the keys never change") });
        }
    }

    /// Lets each caller make `puts` puts. Returns the whole time, divided by the number of puts.
    async fn put_micros(&self, callers: u32, puts: u32, random: &mut SplitMix64) -> f64 {
        let call = |seed| async move {
            let mut random = SplitMix64::new(seed);
            for _ in 0..puts {
                self.put(&mut random).await;
            }
        };
        let start = Instant::now();
        join_all((0..callers).map(|_| call(random.next_u64()))).await;
        start.elapsed().as_secs_f64() * 1e6 / f64::from(callers * puts)
    }

    /// Returns the longest put until the member has begun and completed a snapshot.
    async fn longest_put(&self) -> Duration {
        let status = async || self.core.node().status().await.unwrap();
        let first = status().await.applied;
        let is_saved = Cell::new(false);
        // Only a log that is as long as the last snapshot causes the next one.
        let fill_log = async {
            let mut batches = (0..self.keys / BATCH_KEYS).cycle();
            while status().await.raft.snapshot_index <= first {
                assert_eq!(status().await.failed_snapshots, 0);
                self.write_batch(batches.next().unwrap()).await;
            }
            is_saved.set(true);
        };
        let mut random = SplitMix64::new(1);
        let mut longest = Duration::ZERO;
        let measure = async {
            while !is_saved.get() {
                let start = Instant::now();
                self.put(&mut random).await;
                longest = longest.max(start.elapsed());
            }
        };
        tokio::join!(measure, fill_log);
        longest
    }

    async fn put(&self, random: &mut SplitMix64) {
        self.core.put(key(random.below(self.keys)), VALUE).await.unwrap();
    }

    async fn write_batch(&self, batch: u64) {
        let numbers = batch * BATCH_KEYS..(batch + 1) * BATCH_KEYS;
        let txn = numbers.fold(Txn::new(), |txn, number| txn.put(key(number), VALUE));
        self.core.txn(txn).await.unwrap();
    }
}

/// Returns a key. Neighbors in the store were written at different times, as in real use.
fn key(number: u64) -> String {
    format!("key/{:016x}", SplitMix64::new(number).next_u64())
}

const VALUE: [u8; 100] = [b'x'; 100];

/// The number of keys in one transaction that fills the store or the log.
const BATCH_KEYS: u64 = 1000;

const ROUNDS: usize = 41;
