//! The running servers of a cluster.

use std::collections::BTreeMap;
use std::process::Command;

use super::process::{self, Process};

/// Processes by the ids of their nodes. Dropping kills all of them.
#[derive(Default)]
pub(super) struct Processes(BTreeMap<u64, Process>);

impl Processes {
    pub(super) fn start(&mut self, id: u64, command: &mut Command) -> Result<(), String> {
        self.0.insert(id, Process::start(&format!("n{id}"), command)?);
        Ok(())
    }

    /// Ends nodes with SIGKILL. Fails first if any node has ended by itself, so that no kill hides
    /// a crash.
    pub(super) fn kill(&mut self, ids: &[u64]) -> Result<(), String> {
        self.ensure_running()?;
        self.0.retain(|id, _| !ids.contains(id));
        Ok(())
    }

    /// Fails if a node has ended by itself.
    pub(super) fn ensure_running(&mut self) -> Result<(), String> {
        self.0.values_mut().try_for_each(Process::ensure_running)
    }

    /// Sends a signal, such as `STOP`, to a node.
    pub(super) fn signal(&self, id: u64, name: &str) -> Result<(), String> {
        process::signal(self.process_id(id)?, name)
    }

    pub(super) fn process_id(&self, id: u64) -> Result<u32, String> {
        self.0.get(&id).map(Process::id).ok_or_else(|| format!("n{id} does not run"))
    }

    /// Returns the ids of the running nodes, in their order.
    pub(super) fn running(&self) -> Vec<u64> {
        self.0.keys().copied().collect()
    }
}
