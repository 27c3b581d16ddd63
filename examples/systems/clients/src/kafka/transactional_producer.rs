//! Directs the transactional producer of a client library step by step.

use quorate_harness::wait;

use super::client::Client;
use super::cluster::{Cluster, RECOVERY_SECONDS};
use crate::process::Process;
use crate::report::ensure;

/// The operation `transact` of a driver. All producers have the same transactional id.
pub(super) struct TransactionalProducer {
    process: Process,
    steps: usize,
}

impl TransactionalProducer {
    pub(super) fn start(cluster: &Cluster<'_>, client: Client) -> Result<Self, String> {
        Ok(Self { process: client.start(cluster, "transact writer")?, steps: 0 })
    }

    /// Does the steps of `script`, which are separated by semicolons.
    pub(super) fn run(&mut self, script: &str) -> Result<(), String> {
        for step in script.split("; ") {
            self.process.send(&format!("{step}\n"))?;
            self.steps += 1;
            wait::until(RECOVERY_SECONDS, || {
                let is_done = self.process.stdout()?.lines().count() == self.steps;
                let has_ended = self.process.ensure_running().is_err();
                ensure(is_done || has_ended, &format!("`{step}` does not return"))
            })?;
            self.process.ensure_running().map_err(|why| format!("`{step}`: {why}"))?;
        }
        Ok(())
    }

    /// Fails unless `step` ends the producer with an error about its epoch.
    pub(super) fn ensure_fenced_at(self, step: &str) -> Result<(), String> {
        self.process.send(&format!("{step}\n"))?;
        let output = self.process.finish(RECOVERY_SECONDS)?;
        ensure(output.stdout.lines().count() == self.steps, &format!("`{step}` has succeeded"))?;

        let error = output.stderr.to_lowercase();
        let is_fenced = error.contains("fenced") || error.contains("old epoch");
        ensure(is_fenced, &format!("`{step}` has another error: {}", output.stderr))
    }
}
