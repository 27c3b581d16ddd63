//! Two-phase commit over TCP on the loopback interface, through a relay that throttles.
//!
//! This command chooses another speed than 128 kbit/s, and prints the figures:
//!
//! ```text
//! BYTES_PER_SECOND=1250000 cargo test -p quorate-transactions sockets -- --nocapture
//! ```

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Instant, NodeId, Timer as _};
use quorate_sim::Disk;
use quorate_transactions::two_phase::{Config, Delivery};
use quorate_transactions::{TransactionId, TwoPhaseCommit, Vote};
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Application, Driver, Tokio, TokioTimer, drive};
use quorate_wal::RecordStore;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

#[tokio::test]
async fn a_slow_connection_stays_open_and_carries_each_byte_about_once() {
    let rate = std::env::var("BYTES_PER_SECOND").map_or(16_000, |text| text.parse().unwrap());
    // The work of each node keeps its direction busy for one and a half seconds.
    let work_bytes = usize::try_from(rate * 3 / 2 / TRANSACTIONS).unwrap();
    let limit = Duration::from_secs(120);
    let fast = timeout(limit, run(work_bytes, None)).await.unwrap();
    let slow = timeout(limit, run(work_bytes, Some(rate))).await.unwrap();
    println!("{fast} bytes on a fast link, and {slow} at {rate} bytes per second");
    assert!(slow >= 2 * TRANSACTIONS * work_bytes as u64, "the work has passed the relay");
    assert!(slow * 100 <= fast * 120, "{slow} bytes instead of {fast}");
}

/// Lets each of two nodes commit work at the other one. Returns the bytes through the relay.
async fn run(work_bytes: usize, rate: Option<u64>) -> u64 {
    let any_port: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let listener = TcpListener::bind(any_port).await.unwrap();
    let relay_address = listener.local_addr().unwrap();
    // The lower id dials.
    let [first, second] = [(1, 2), (2, 1)].map(|(id, peer)| {
        let peers = BTreeMap::from([(NodeId(peer), relay_address)]);
        Tcp::start(Tokio, tcp::Config::new(NodeId(id), any_port, peers, 1)).unwrap()
    });
    let carried = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    tasks.spawn(relay(listener, second.local_address(), rate, Arc::clone(&carried)));
    while first.stats().sessions == 0 || second.stats().sessions == 0 {
        sleep(Duration::from_millis(10)).await;
    }

    let mut handles = Vec::new();
    for (id, peer, tcp) in [(1, 2, first.clone()), (2, 1, second)] {
        let mut config = Config::new(NodeId(id));
        config.vote_timeout = Duration::from_secs(60);
        let timer = TokioTimer::new();
        let mut core = TwoPhaseCommit::new(config, [], timer.now()).unwrap();
        for _ in 0..TRANSACTIONS {
            core.commit(timer.now(), [(NodeId(peer), Bytes::from(vec![7; work_bytes]))]).unwrap();
        }
        let mut log_config = quorate_wal::Config::default();
        log_config.segment_bytes = 1 << 16;
        let (log, _) = RecordStore::open_inline(Disk::new(), log_config).unwrap();
        let (driver, handle) = Driver::new(core, Commits::default(), 1);
        tasks.spawn(async move { drive(driver, tcp, log, timer).await.map_err(io::Error::other) });
        handles.push(handle);
    }
    for handle in handles {
        let is_done = |core: &mut TwoPhaseCommit, commits: &mut Commits, _| {
            let is_idle = quorate_core::Protocol::poll_timeout(core).is_none();
            is_idle && commits.0.len() as u64 == TRANSACTIONS
        };
        while !handle.with(is_done).unwrap().await.unwrap() {
            sleep(Duration::from_millis(10)).await;
        }
    }
    assert_eq!(first.stats().sessions, 1, "the connection was never closed");
    carried.load(Ordering::Relaxed)
}

/// Votes yes, and notes the commits.
#[derive(Default)]
struct Commits(Vec<TransactionId>);

impl Application<TwoPhaseCommit> for Commits {
    fn deliver(&mut self, _: Delivery) {
        unreachable!("the driver calls `deliver_to`");
    }

    fn deliver_to(&mut self, core: &mut TwoPhaseCommit, now: Instant, delivery: Delivery) {
        match delivery {
            Delivery::Prepare { id, .. } => core.vote(now, id, Vote::Yes(Bytes::new())).unwrap(),
            Delivery::Commit { id, .. } => self.0.push(id),
            _ => {}
        }
    }
}

/// Passes one connection on to `target`.
async fn relay(
    listener: TcpListener,
    target: SocketAddr,
    rate: Option<u64>,
    carried: Arc<AtomicU64>,
) -> io::Result<()> {
    let (caller, _) = listener.accept().await?;
    let callee = TcpStream::connect(target).await?;
    caller.set_nodelay(true)?;
    callee.set_nodelay(true)?;
    let (from_caller, to_caller) = caller.into_split();
    let (from_callee, to_callee) = callee.into_split();
    let forward = copy(from_caller, to_callee, rate, &carried);
    let backward = copy(from_callee, to_caller, rate, &carried);
    tokio::try_join!(forward, backward).map(drop)
}

async fn copy(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    rate: Option<u64>,
    carried: &AtomicU64,
) -> io::Result<()> {
    // Pieces of 20 ms.
    let mut buffer = vec![0; usize::try_from(rate.map_or(1 << 16, |rate| rate / 50)).unwrap()];
    loop {
        let length = from.read(&mut buffer).await?;
        if length == 0 {
            return Ok(());
        }
        carried.fetch_add(length as u64, Ordering::Relaxed);
        if let Some(rate) = rate {
            sleep(Duration::from_nanos(length as u64 * 1_000_000_000 / rate)).await;
        }
        to.write_all(&buffer[..length]).await?;
    }
}

const TRANSACTIONS: u64 = 10;
