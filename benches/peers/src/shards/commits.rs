//! Durable commits in many Raft groups, whose three nodes run in this process.

mod openraft;
mod ours;
mod poller;
mod raft;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::load::{CLIENTS, draws, payload, runtime, time_clients};
use super::{Outcome, alternate, directory, ensure, medians, row};
use crate::report::{Results, Row, peer, short};

/// Runs the rows for both peers.
pub fn run(is_quick: bool) -> io::Result<Results> {
    compare(is_quick, &[Peer::Raft, Peer::Openraft])
}

/// Runs the rows for raft.
pub fn run_raft(is_quick: bool) -> io::Result<Results> {
    compare(is_quick, &[Peer::Raft])
}

/// Runs the rows for openraft.
pub fn run_openraft(is_quick: bool) -> io::Result<Results> {
    compare(is_quick, &[Peer::Openraft])
}

/// Three nodes, each with a replica of every group. The leaders are at [`leader_of`].
trait Cluster: Sized + Send + Sync + 'static {
    /// Starts the nodes. The elections may still run afterwards.
    async fn start(directory: &Path, size: Size) -> Outcome<Self>;

    /// Returns whether all groups have their leaders.
    async fn is_elected(&self) -> Outcome<bool>;

    /// Proposes an entry, and waits until the leader of `group` has applied it.
    fn write(&self, group: u32, payload: Vec<u8>) -> impl Future<Output = Outcome<()>> + Send;

    /// Returns the number of proposals that `node` has applied in each group.
    async fn applied(&self, node: u32) -> Outcome<Vec<u64>>;
}

#[derive(Clone, Copy)]
struct Size {
    groups: u32,
    /// The entries of all groups, with those of the warm-up.
    entries: u64,
}

#[derive(Clone, Copy)]
enum Peer {
    Raft,
    Openraft,
}

/// Measures one round, and returns the microseconds for each commit.
type Measure = fn(u32, u64) -> Outcome<f64>;

impl Peer {
    fn variants(self) -> &'static [Measure] {
        match self {
            Self::Raft => &[measure::<raft::Nodes<false>>, measure::<raft::Nodes<true>>],
            Self::Openraft => &[measure::<openraft::Nodes>],
        }
    }

    /// `theirs` has a time for each variant. The row has the best one.
    fn row(self, name: &str, ours: f64, theirs: &[f64]) -> Row {
        let best = theirs.iter().copied().fold(f64::INFINITY, f64::min);
        match self {
            Self::Raft => Row {
                note: format!(
                    "with raft-engine; {} us if the poller syncs, {} us with a writer thread",
                    short(theirs[0]),
                    short(theirs[1])
                ),
                ..row(name, peer("raft", "0.7.0", 1.3), "us/entry", ours, best)
            },
            Self::Openraft => Row {
                note: "with raft-engine; our messages are encoded, theirs are not".into(),
                ..row(name, peer("openraft", "0.9.25", 2.0), "us/entry", ours, best)
            },
        }
    }
}

fn compare(is_quick: bool, peers: &[Peer]) -> io::Result<Results> {
    let rounds = if is_quick { 1 } else { 5 };
    let commits = if is_quick { 9_600 } else { 38_400 };
    let mut sides: Vec<Measure> = vec![measure::<ours::Nodes>];
    sides.extend(peers.iter().flat_map(|peer| peer.variants()));
    let mut rows = Vec::new();
    for (groups, name) in [(64, "commit, 64 groups"), (1_000, "commit, 1,000 groups")] {
        eprintln!("shards: {name}");
        let samples = alternate(rounds, &sides, |measure| measure(groups, commits))?;
        let mut times = medians(&samples, |time| *time);
        let ours = times.remove(0);
        for peer in peers {
            let theirs: Vec<f64> = times.drain(..peer.variants().len()).collect();
            rows.push(peer.row(name, ours, &theirs));
        }
    }
    Ok(Results { rows, ..Results::default() })
}

fn measure<C: Cluster>(groups: u32, commits: u64) -> Outcome<f64> {
    let directory = directory()?;
    let size = Size { groups, entries: WARM_UP_COMMITS + commits };
    runtime()?.block_on(async {
        let cluster = Arc::new(C::start(directory.path(), size).await?);
        wait_until(async || cluster.is_elected().await, "a group lacks its leader").await?;
        commit(&cluster, groups, WARM_UP_COMMITS).await?;
        let time = commit(&cluster, groups, commits).await?;

        let mut proposed = vec![0; groups as usize];
        for client in 0..CLIENTS {
            for count in [WARM_UP_COMMITS, commits] {
                for group in draws(client, count / CLIENTS, groups.into()) {
                    proposed[group as usize] += 1;
                }
            }
        }
        for node in NODES {
            let has_all = async || Ok(cluster.applied(node).await? == proposed);
            wait_until(has_all, "a replica has not applied each proposal once").await?;
        }
        Ok(time)
    })
}

async fn commit<C: Cluster>(cluster: &Arc<C>, groups: u32, commits: u64) -> Outcome<f64> {
    let client = |client| {
        let cluster = Arc::clone(cluster);
        async move {
            for (seed, group) in
                (client << 32..).zip(draws(client, commits / CLIENTS, groups.into()))
            {
                cluster.write(group as u32, payload(seed)).await?;
            }
            Ok(())
        }
    };
    tokio::time::timeout(PATIENCE, time_clients(commits, client)).await?
}

async fn wait_until(holds: impl AsyncFn() -> Outcome<bool>, failure: &str) -> Outcome<()> {
    let start = Instant::now();
    while !holds().await? {
        ensure(start.elapsed() < PATIENCE, failure)?;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Returns the node that leads `group`.
const fn leader_of(group: u32) -> u32 {
    group % 3 + 1
}

const NODES: [u32; 3] = [1, 2, 3];

/// Enough to reach nearly all of 1,000 groups.
const WARM_UP_COMMITS: u64 = 3_200;

/// Ends a round in which an election or a commit is missing.
const PATIENCE: Duration = Duration::from_secs(60);
