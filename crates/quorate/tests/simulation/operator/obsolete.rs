//! Directories that have become obsolete: by a newer one of their node, or by a restore.

use std::time::Duration;

use futures::FutureExt as _;
use quorate::quorate_core::{Storage as _, WriteId};
use quorate::simulated::NodeConfig;
use quorate::{NodeId, StopError, simulated};

use super::super::SEEDS;
use super::super::cluster::SameStates;
use super::{OURS, Operator, Outcome, open_log};

#[test]
fn the_former_directory_of_a_node_loses_no_write() {
    let name = "the_former_directory_of_a_node_loses_no_write";
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, 0..SEEDS / 2, |seed| {
        let run = || -> Outcome<u64> {
            let mut operator = Operator::found(seed, seed.is_multiple_of(2), OURS)?;
            operator.return_to_former_directory()?;
            operator.finish()
        };
        run().map(|events| format!("{events} events")).map_err(|error| error.to_string())
    });
}

#[test]
fn a_restored_cluster_has_every_write_from_before_the_backup() {
    let name = "a_restored_cluster_has_every_write_from_before_the_backup";
    quorate_sim::check_seeds(env!("CARGO_PKG_NAME"), name, 0..SEEDS / 2, |seed| {
        let run = || Operator::found(seed, true, OURS)?.back_up_and_restore();
        run().map(|words| format!("{words} words")).map_err(|error| error.to_string())
    });
}

impl Operator {
    /// The victim acknowledges writes in a new directory, which only the witness shares. It then
    /// returns to its former directory, and forms a majority with the node that is behind.
    fn return_to_former_directory(&mut self) -> Outcome {
        let [victim, witness, behind] = self.shuffled_members();
        let former = self.files(victim)?;
        self.empty(victim)?;
        self.world.restart(victim)?;
        self.wait_until_healthy()?;
        if self.random.below(2) == 0 {
            self.cause_fault()?;
        }
        self.world.crash(behind)?;
        self.wait_for_progress()?;
        self.world.crash(witness)?;

        self.expect_stop_of(victim)?;
        self.install(victim, &former)?;
        self.world.restart(behind)?;
        self.world.run_for(Duration::from_secs(4))?;
        self.world.restart(witness)?;
        self.wait_for_stop(victim, |error| matches!(error, StopError::Superseded))?;
        self.wait_for_progress()?;
        self.empty(victim)?;
        self.world.restart(victim)?;
        self.wait_until_healthy()
    }

    /// Restores the first node, while the third one still has its directory. Returns the number of
    /// words in the backup.
    fn back_up_and_restore(mut self) -> Outcome<u64> {
        let [first, second, third] = OURS;
        self.cause_fault()?;
        let [source, lagging, _] = self.shuffled_members();
        let source = if self.random.below(2) == 0 { source } else { lagging };
        self.world.isolate(lagging);
        self.wait_for_progress()?;
        self.world.heal();
        let applied = OURS.map(|node| self.count(node)).into_iter().max().unwrap_or(0);
        let backup = self.take_backup(source)?;
        self.wait_for_progress()?;

        self.expect_stop_of(third)?;
        self.empty(first)?;
        self.empty(second)?;
        let config = NodeConfig::new(first, "", [(first, first)]);
        let records = simulated::restore(&config, &backup, self.random.next_u64())?;
        let storage = open_log(self.world.disk(first), 0)?;
        for (write, record) in (1..).map(WriteId).zip(records) {
            storage.append(write, record)?;
        }
        storage.sync().now_or_never().ok_or("the disk is full")??;
        drop(storage);
        self.world.restart(first)?;
        self.wait_until("the snapshot is loaded", |it| {
            it.status(first).is_some_and(|status| status.applied.0 > 0)
        })?;
        let restored = self.count(first);
        if restored < applied {
            return Err(format!("{applied} words were applied, and {restored} restored").into());
        }

        self.wait_for_stop(third, |error| matches!(error, StopError::Replaced))?;
        self.empty(third)?;
        for node in [second, third] {
            self.world.restart(node)?;
            while self.change(first, node, true)?.is_err() {}
        }
        self.cause_fault()?;
        Ok(restored)
    }

    fn take_backup(&mut self, source: NodeId) -> Outcome<Vec<u8>> {
        for _ in 0..20 {
            let mut taken = self.world.with(source, |node| {
                let now = node.now();
                node.application.node.backup(&mut node.core, now)
            })?;
            let mut result = None;
            self.wait_until("the backup ends", |_| {
                result = taken.try_recv().ok().flatten();
                result.is_some()
            })?;
            if let Some(Ok(backup)) = result {
                return Ok(backup);
            }
        }
        Err("no backup succeeds".into())
    }

    fn expect_stop_of(&mut self, node: NodeId) -> Outcome {
        self.world.law_mut::<SameStates>().ok_or("the law is missing")?.obsolete.insert(node);
        Ok(())
    }

    /// Waits for the end of `node`. Afterwards, it must not end again.
    fn wait_for_stop(&mut self, node: NodeId, is_expected: fn(&StopError) -> bool) -> Outcome {
        self.wait_until("the obsolete node ends", |it| {
            let stop = it.world.node(node).and_then(|node| node.application.stop.as_ref());
            stop.is_some_and(is_expected)
        })?;
        self.world.crash(node)?;
        self.world.law_mut::<SameStates>().ok_or("the law is missing")?.obsolete.remove(&node);
        Ok(())
    }

    /// Returns the number of words in the state of `node`.
    fn count(&self, node: NodeId) -> u64 {
        self.world.node(node).map_or(0, |node| node.application.node.state().1.count)
    }
}
