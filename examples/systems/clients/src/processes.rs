//! The running servers of a cluster.

use std::collections::BTreeMap;
use std::process::Command;

use quorate_harness::Signal;

use crate::process::Process;

/// Processes by the ids of their nodes. Dropping kills all of them.
#[derive(Default)]
pub(crate) struct Processes(BTreeMap<u64, Process>);

impl Processes {
    pub(crate) fn start(&mut self, id: u64, command: &mut Command) -> Result<(), String> {
        self.0.insert(id, Process::start(&format!("n{id}"), command)?);
        Ok(())
    }

    /// Ends nodes with SIGKILL. Fails first if any node has ended by itself, so that no kill hides
    /// a crash.
    pub(crate) fn kill(&mut self, ids: &[u64]) -> Result<(), String> {
        self.ensure_running()?;
        self.0.retain(|id, _| !ids.contains(id));
        Ok(())
    }

    /// Returns the process of a node that is expected to end by itself, and no longer watches it.
    pub(crate) fn take(&mut self, id: u64) -> Result<Process, String> {
        self.0.remove(&id).ok_or_else(|| format!("n{id} does not run"))
    }

    /// Fails if a node has ended by itself.
    pub(crate) fn ensure_running(&mut self) -> Result<(), String> {
        self.0.values_mut().try_for_each(Process::ensure_running)
    }

    pub(crate) fn signal(&self, id: u64, signal: Signal) -> Result<(), String> {
        self.process(id)?.signal(signal)
    }

    pub(crate) fn process_id(&self, id: u64) -> Result<u32, String> {
        self.process(id).map(Process::id)
    }

    /// Returns the ids of the running nodes, in their order.
    pub(crate) fn running(&self) -> Vec<u64> {
        self.0.keys().copied().collect()
    }

    fn process(&self, id: u64) -> Result<&Process, String> {
        self.0.get(&id).ok_or_else(|| format!("n{id} does not run"))
    }
}
