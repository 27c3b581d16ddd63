//! Upgrades a running cluster one node at a time, under writes.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_harness::wait;

use super::subject::{Nodes, TIMEOUT_SECONDS, attempt, insist};
use super::{Release, Subject};
use crate::{Cluster, Failure};

/// Replaces three nodes of `release` by today's, while a client writes to all of them in turn.
///
/// # Errors
///
/// If a cluster of both versions stops serving, or an acknowledged write is lost.
pub fn upgrade<S: Subject>(release: &Release) -> Result<(), Failure> {
    let mut cluster = Cluster::found(release.program(S::PROGRAM), 3, S::ARGUMENTS)?;
    let load = Load::new(Nodes::of(&cluster, 3));
    insist(async || S::create(load.nodes.target(1)).await)?;

    thread::scope(|scope| {
        scope.spawn(|| load.write_until_stopped::<S>());
        let replaced = replace_nodes::<S>(&mut cluster, &load);
        load.is_stopped.store(true, Ordering::Relaxed);
        replaced
    })?;
    Ok(load.expect_acknowledged::<S>()?)
}

fn replace_nodes<S: Subject>(cluster: &mut Cluster, load: &Load) -> Result<(), Failure> {
    cluster.set_program(S::PROGRAM);
    for id in load.nodes.ids() {
        load.wait_for_writes()?;
        cluster.start(id, S::ARGUMENTS)?;

        // Writes must pass in both directions between the new node and its peers.
        load.wait_for_writes()?;
        insist(async || S::use_upgrade(load.nodes.target(id), id).await)?;
        insist(async || load.write::<S>(id).await)?;
        load.expect_acknowledged::<S>()?;
    }
    Ok(())
}

/// The client that writes during the upgrade.
struct Load {
    nodes: Nodes,
    next_item: AtomicU32,
    acknowledged: Mutex<Vec<u32>>,
    /// Set during a check. Otherwise a slow check would leave more items for the next one.
    is_paused: AtomicBool,
    is_stopped: AtomicBool,
}

impl Load {
    fn new(nodes: Nodes) -> Self {
        Self {
            nodes,
            next_item: AtomicU32::new(0),
            acknowledged: Mutex::default(),
            is_paused: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
        }
    }

    fn write_until_stopped<S: Subject>(&self) {
        for id in self.nodes.ids().cycle() {
            if self.is_stopped.load(Ordering::Relaxed) {
                return;
            }
            if !self.is_paused.load(Ordering::Relaxed) {
                // Writes fail while a node is down. Only the acknowledged ones must stay.
                _ = attempt(async || self.write::<S>(id).await);
            }
            wait::pause(PAUSE);
        }
    }

    async fn write<S: Subject>(&self, id: u64) -> Result<(), Failure> {
        let item = self.next_item.fetch_add(1, Ordering::Relaxed);
        S::write(self.nodes.target(id), item).await?;
        self.acknowledged.lock().push(item);
        Ok(())
    }

    /// Waits until the cluster has acknowledged some more writes.
    fn wait_for_writes(&self) -> Result<(), String> {
        let expected = self.acknowledged.lock().len() + 6;
        wait::until(TIMEOUT_SECONDS, || {
            if self.acknowledged.lock().len() < expected {
                return Err("the cluster acknowledges no writes".to_owned());
            }
            Ok(())
        })
    }

    fn expect_acknowledged<S: Subject>(&self) -> Result<(), String> {
        self.is_paused.store(true, Ordering::Relaxed);
        let items = self.acknowledged.lock().clone();
        for id in self.nodes.ids() {
            self.nodes.expect_items::<S>(id, &items)?;
        }

        self.is_paused.store(false, Ordering::Relaxed);
        Ok(())
    }
}

/// The time between two writes, which leaves the processors to the nodes.
const PAUSE: Duration = Duration::from_millis(100);
