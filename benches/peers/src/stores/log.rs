//! A log on a bucket, against SlateDB and against raw puts. `method.md` describes the work.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_harness::s3::{ACCESS_KEY, BUCKET, SECRET_KEY, Server};
use quorate_object_store::object_store::ObjectStoreExt as _;
use quorate_object_store::object_store::aws::{AmazonS3, AmazonS3Builder};
use quorate_object_store::{Bucket, Log};
use slatedb::{Db, Settings};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::report::{Family, Peer, Results, Row, peer};

pub fn run(is_quick: bool) -> io::Result<Results> {
    let server = Server::start().ok_or_else(|| io::Error::other("`stores-log` needs MinIO"))?;
    let runtime = Runtime::new()?;
    let bucket =
        runtime.block_on(Bucket::from_url(&server.url("ours"))).map_err(io::Error::other)?;
    let store = AmazonS3Builder::new()
        .with_endpoint(server.endpoint())
        .with_allow_http(true)
        .with_bucket_name(BUCKET)
        .with_access_key_id(ACCESS_KEY)
        .with_secret_access_key(SECRET_KEY)
        .build()?;

    let rounds = if is_quick { 1 } else { 5 };
    let time = Duration::from_millis(if is_quick { 300 } else { 2_000 });
    let bench = Bench { runtime, bucket, store, rounds, time };

    let mut rows = Vec::new();
    for bytes in [128, 1024, 16 << 10] {
        rows.push(bench.against_slatedb(Load { writers: 64, bytes }));
    }
    rows.push(bench.against_raw_put());
    Ok(rows.into())
}

struct Bench {
    runtime: Runtime,
    bucket: Bucket,
    store: AmazonS3,
    rounds: usize,
    time: Duration,
}

#[derive(Clone, Copy)]
struct Load {
    writers: usize,
    bytes: usize,
}

#[derive(Clone)]
enum Side {
    Ours(Log),
    /// Without an interval, each writer asks for a flush.
    SlateDb {
        db: Arc<Db>,
        has_interval: bool,
    },
    Raw(AmazonS3),
}

impl Bench {
    fn against_slatedb(&self, load: Load) -> Row {
        let intervals = [1, 2, 3, 5, 10, 20].map(|millis| Some(Duration::from_millis(millis)));
        let trials = intervals.into_iter().chain([None]).map(|it| (it, self.slatedb(it, load)));
        let (best, _) = trials.min_by(|a, b| a.1.total_cmp(&b.1)).expect("there are intervals");

        let mut row = Family("stores").row(
            format!("log on a bucket: durable {} B, {} writers", load.bytes, load.writers),
            peer("slatedb", "0.18.0", 1.5),
            self.rounds,
            || self.ours(load),
            || self.slatedb(best, load),
        );
        row.note = best.map_or("explicit flushes".into(), |it| format!("flush interval {it:?}"));
        row.note_floor(0.8);
        row
    }

    fn against_raw_put(&self) -> Row {
        let load = Load { writers: 1, bytes: 128 };
        let mut row = Family("stores").row(
            "log on a bucket: latency of one append",
            Peer { name: "raw put, object_store", version: "0.14", target: Some(0.67) },
            self.rounds,
            || self.ours(load),
            || self.nanoseconds_each(&Side::Raw(self.store.clone()), load),
        );
        row.note = format!("128 B, {:.2} raw puts", 1.0 / row.ratio());
        row.note_floor(0.4);
        row
    }

    fn ours(&self, load: Load) -> f64 {
        let name = unique().to_string();
        let token = quorate_object_store::Generation(1);
        let log = self.runtime.block_on(self.bucket.log(&name, token)).expect(RUNS);
        self.nanoseconds_each(&Side::Ours(log), load)
    }

    fn slatedb(&self, flush_interval: Option<Duration>, load: Load) -> f64 {
        let open = async {
            let builder =
                Db::builder(format!("slatedb/{}", unique()), Arc::new(self.store.clone()));
            builder.with_settings(Settings { flush_interval, ..Settings::default() }).build().await
        };
        let db = Arc::new(self.runtime.block_on(open).expect(RUNS));

        let side = Side::SlateDb { db: Arc::clone(&db), has_interval: flush_interval.is_some() };
        let nanoseconds = self.nanoseconds_each(&side, load);
        self.runtime.block_on(db.close()).expect(RUNS);
        nanoseconds
    }

    fn nanoseconds_each(&self, side: &Side, load: Load) -> f64 {
        let record = Bytes::from(vec![7; load.bytes]);
        let start = Instant::now();
        let mut tasks = JoinSet::new();
        for _ in 0..load.writers {
            let writer = side.clone().append_until(record.clone(), start + self.time);
            tasks.spawn_on(writer, self.runtime.handle());
        }

        let appends: u64 = self.runtime.block_on(tasks.join_all()).into_iter().sum();
        start.elapsed().as_nanos() as f64 / appends as f64
    }
}

impl Side {
    async fn append_until(self, record: Bytes, end: Instant) -> u64 {
        let mut count = 0;
        while Instant::now() < end {
            self.append(&record).await;
            count += 1;
        }
        count
    }

    async fn append(&self, record: &Bytes) {
        match self {
            Self::Ours(log) => {
                log.append(record).await.expect(RUNS);
            }
            Self::SlateDb { db, has_interval } => {
                let written = db.put(unique().to_be_bytes(), record).await.expect(RUNS);
                if !has_interval {
                    db.flush().await.expect(RUNS);
                }
                written.await_durable().await.expect(RUNS);
            }
            Self::Raw(store) => {
                let path = format!("raw/{}", unique()).into();
                store.put(&path, record.clone().into()).await.expect(RUNS);
            }
        }
    }
}

fn unique() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

const RUNS: &str = "MinIO runs, and has room";
