//! Two-phase commit among three nodes, each with its own log on the disk.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use bytes::Bytes;
use quorate_core::{Instant, NodeId, Timer as _};
use quorate_transactions::two_phase::{Config, Delivery};
use quorate_transactions::{Decision, TwoPhaseCommit, Vote};
use quorate_transport::{Application, Driver, Network, TokioTimer, drive};
use quorate_wal::RecordStore;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::CONCURRENT;
use crate::folder::folder;
use crate::report::time;

/// The cost of one commit.
pub struct Cost {
    pub nanoseconds: f64,
    /// The syncs of the node that has most.
    pub syncs: f64,
}

/// Commits `count` transactions.
pub async fn ours(count: u32) -> io::Result<Cost> {
    let folder = folder()?;
    let network = Network::new();
    let mut drivers = JoinSet::new();
    let mut handles = Vec::new();
    let mut ends = Vec::new();
    let mut logs = Vec::new();
    for id in NODES {
        let path = folder.path().join(id.to_string());
        let opened = RecordStore::open(path, quorate_wal::Config::default());
        let (log, _) = opened.map_err(io::Error::other)?;
        logs.push((log.wal().clone(), log.wal().stats().syncs));
        let timer = TokioTimer::new();
        let core = TwoPhaseCommit::new(Config::new(id), [], timer.now());
        let (done, end) = oneshot::channel();
        let node = Node { unbegun: count, unapplied: count, done: Some(done) };
        let (driver, handle) = Driver::new(core.map_err(io::Error::other)?, node, 1);
        drivers.spawn(drive(driver, network.join(id), log, timer));
        handles.push(handle);
        ends.push(end);
    }
    let start = std::time::Instant::now();
    let begun = handles[0].with(|core, node, now| {
        (0..CONCURRENT).for_each(|_| node.begin(core, now));
    });
    begun.map_err(io::Error::other)?.await.map_err(io::Error::other)?;
    futures::future::try_join_all(ends).await.map_err(io::Error::other)?;
    let nanoseconds = start.elapsed().as_secs_f64() * 1e9 / f64::from(count);
    let syncs = logs.iter().map(|(log, before)| log.stats().syncs - before).max().unwrap_or(0);
    drivers.shutdown().await;
    Ok(Cost { nanoseconds, syncs: syncs as f64 / f64::from(count) })
}

/// Writes and syncs `count` times, in a file that was filled with zeros. Returns the nanoseconds
/// for each time.
pub fn raw(count: u32) -> io::Result<f64> {
    let folder = folder()?;
    let file = File::create_new(folder.path().join("raw"))?;
    file.write_all_at(&vec![0; count as usize * WORK.len()], 0)?;
    file.sync_all()?;
    let mut offset = 0;
    Ok(time(count, || {
        file.write_all_at(WORK, offset).and_then(|()| file.sync_data()).expect("the disk works");
        offset += WORK.len() as u64;
    }))
}

/// Votes yes, counts the commits, and begins a transaction for each one that it has decided.
struct Node {
    unbegun: u32,
    unapplied: u32,
    done: Option<oneshot::Sender<()>>,
}

impl Node {
    fn begin(&mut self, core: &mut TwoPhaseCommit, now: Instant) {
        if 0 < self.unbegun {
            self.unbegun -= 1;
            let work = NODES.map(|id| (id, Bytes::from_static(WORK)));
            core.commit(now, work).expect("few transactions are open");
        }
    }
}

impl Application<TwoPhaseCommit> for Node {
    fn deliver(&mut self, _: Delivery) {
        unreachable!("the driver calls `deliver_to`");
    }

    fn deliver_to(&mut self, core: &mut TwoPhaseCommit, now: Instant, delivery: Delivery) {
        match delivery {
            Delivery::Prepare { id, work } => {
                core.vote(now, id, Vote::Yes(work)).expect("the vote is due");
            }
            Delivery::Commit { .. } => self.unapplied -= 1,
            Delivery::Decided { decision, .. } => {
                assert_eq!(decision, Decision::Commit);
                self.begin(core, now);
            }
            // A repeated `Prepare` that arrives after the commit is aborted.
            Delivery::Abort { .. } | Delivery::InDoubt { .. } => {}
        }
        if let Some(done) = self.done.take_if(|_| self.unapplied == 0) {
            _ = done.send(());
        }
    }
}

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

const WORK: &[u8] = &[7; 16];
