//! A client that writes to all nodes in turn, and remembers what they have acknowledged.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_harness::wait;

use super::subject::{Nodes, Subject, TIMEOUT_SECONDS, attempt, insist};
use crate::Failure;

pub(crate) struct Load {
    nodes: Nodes,
    next_item: AtomicU32,
    acknowledged: Mutex<Vec<u32>>,
    is_stopped: AtomicBool,
}

impl Load {
    pub(crate) fn new(nodes: Nodes) -> Self {
        Self {
            nodes,
            next_item: AtomicU32::new(0),
            acknowledged: Mutex::default(),
            is_stopped: AtomicBool::new(false),
        }
    }

    /// Creates the table of the items, and writes until `work` has ended.
    pub(crate) fn run_during<S: Subject, T>(
        &self,
        work: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        insist(async || S::create(self.nodes.target(1)).await)?;
        thread::scope(|scope| {
            scope.spawn(|| self.write_until_stopped::<S>());
            let outcome = work();
            self.is_stopped.store(true, Ordering::Relaxed);
            outcome
        })
    }

    pub(crate) fn acknowledged(&self) -> Vec<u32> {
        self.acknowledged.lock().clone()
    }

    fn write_until_stopped<S: Subject>(&self) {
        for id in self.nodes.ids().cycle() {
            if self.is_stopped.load(Ordering::Relaxed) {
                return;
            }
            // Writes fail while a node is down. Only the acknowledged ones must stay.
            _ = attempt(async || self.write::<S>(id).await);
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
    pub(crate) fn wait_for_writes(&self) -> Result<(), String> {
        let expected = self.acknowledged.lock().len() + 6;
        wait::until(TIMEOUT_SECONDS, || {
            if self.acknowledged.lock().len() < expected {
                return Err("the cluster acknowledges no writes".to_owned());
            }
            Ok(())
        })
    }
}

/// The time between two writes, which leaves the processors to the nodes.
const PAUSE: Duration = Duration::from_millis(100);
