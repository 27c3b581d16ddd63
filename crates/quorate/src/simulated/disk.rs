//! Nodes with a state on disk, without threads.

use std::fmt;

use quorate_consensus::raft::Record;
use quorate_core::{Instant, StorageError};

use super::{Application, Options, Relay, setup};
use crate::engine::config::NodeConfig;
use crate::engine::error::StartError;
use crate::engine::protocol::relay::Setup;
use crate::engine::state::disk::{Commits, DiskMachine, OnDisk, Opened, OwnedStore, Tuning};
use crate::engine::state::machine::erased;
use crate::store::Store;

/// The store of a node that has not started yet.
pub struct OpenStore {
    config: NodeConfig,
    state: Opened,
}

impl OpenStore {
    /// Opens `store`. A commit begins when the changes cost `buffer_bytes`, and runs at the next
    /// tick.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn new(
        config: NodeConfig,
        store: impl Store,
        buffer_bytes: usize,
    ) -> Result<Self, StartError> {
        let tuning = Tuning { buffer_bytes, commits: Commits::Deferred };
        Ok(Self { state: Opened::new(&OwnedStore::new(store), &config.data, tuning)?, config })
    }

    /// Like [`start`](super::start).
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn start<M: DiskMachine>(
        self,
        options: Options,
        seed: u64,
        records: impl Iterator<Item = Result<Record, StorageError>>,
        now: Instant,
    ) -> Result<(Relay, Application<OnDisk<M>>), StartError> {
        let setup = Setup { store: Some(self.state.facts()), ..setup(&self.config, options, seed) };
        let relay = Relay::start(setup, records, || now)?;
        let make = self.state.into_state(erased::state::<OnDisk<M>>);
        Ok((relay, Application::around(make())))
    }
}

impl fmt::Debug for OpenStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenStore").finish_non_exhaustive()
    }
}
