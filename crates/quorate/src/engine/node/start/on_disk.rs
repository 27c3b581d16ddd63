//! Starts a node whose state is in a store.

use std::sync::Arc;

use quorate_core::{Instant, Storage as _};

use super::{Closing, Launch, Log, Opened, ReadLog, launch, read_log};
use crate::engine::admin::backup::StagedReader;
use crate::engine::admin::offline;
use crate::engine::config::NodeConfig;
use crate::engine::error::StartError;
use crate::engine::node::Node;
use crate::engine::protocol::relay::{NO_LOG, restore};
use crate::engine::server::directory;
use crate::engine::server::part::start_private;
use crate::engine::state::disk::{
    self, Commits, Data, DiskMachine, Erase, OnDisk, OwnedStore, Tuning,
};
use crate::engine::state::keeper::InitialState;
use crate::engine::state::machine::erased;
use crate::store::Store;

impl<M: DiskMachine> Node<OnDisk<M>> {
    /// Like [`start`](Node::start), for a state in `store`. All members of a cluster have their
    /// state on disk, or none has.
    ///
    /// The store is in the directory of the part, beside the log, and is emptied together with it.
    /// The time of a start does not depend on the size of the state, except after a
    /// [`restore`](crate::restore).
    ///
    /// # Errors
    ///
    /// [`StartError::Store`] if the store cannot be opened, [`StartError::OtherState`] if it does
    /// not belong to the log, and the errors of `start`.
    ///
    /// # Examples
    ///
    /// The README of `quorate-redb` has a whole program.
    ///
    /// ```
    /// use quorate::store::Store;
    /// use quorate::{Config, DiskMachine, Node, OnDisk};
    ///
    /// async fn is_empty<M: DiskMachine>(
    ///     config: Config,
    ///     store: impl Store,
    /// ) -> Result<bool, Box<dyn std::error::Error>> {
    ///     let node = Node::<OnDisk<M>>::start_on(config, store).await?;
    ///     Ok(node.read(|data| data.iter().next().is_none()).await?)
    /// }
    /// ```
    pub async fn start_on(config: crate::Config, store: impl Store) -> Result<Self, StartError> {
        start_private(config, |host, name| async move { Self::on_disk(&host, name, store).await })
            .await
    }

    /// Starts the node of a part that is being opened.
    pub(crate) async fn launch_on(
        config: NodeConfig,
        store: impl Store,
    ) -> Result<Self, StartError> {
        let store = Closing(OwnedStore::new(store));
        launch_on(config, store, erased::state::<OnDisk<M>>).await.map(Self::around)
    }
}

fn launch_on(config: NodeConfig, store: Closing, erase: Erase) -> Launch {
    Box::pin(launch(config, Box::new(move |config| prepare(config, store, erase))))
}

fn prepare(config: &NodeConfig, store: Closing, erase: Erase) -> Result<ReadLog, StartError> {
    let mut recovered = None;
    if directory::is_recovering(config)? {
        recovered = Some(recover(config, &store.0, erase)?);
    } else if directory::has_store(config)? && !directory::has_log(config)? {
        // Checked here, because a new log would replace the notes of the missing one.
        return Err(StartError::OtherState { path: config.data.clone(), reason: NO_LOG });
    }

    let parts = StoreParts { store, erase, recovered };
    Ok(Box::new(move |config, log| open(config, log, parts)))
}

/// A store that waits for its log.
struct StoreParts {
    store: Closing,
    erase: Erase,
    /// Set if a recovery has opened the store already.
    recovered: Option<disk::Opened>,
}

fn open(
    config: &NodeConfig,
    log: Log,
    StoreParts { store, erase, recovered }: StoreParts,
) -> Result<Opened, StartError> {
    if !directory::has_store(config)? {
        // Checked first, so that a mistake leaves no store in the directory.
        if restore(config, log.storage.replay(), 0, Instant::default())?.has_entries() {
            return Err(StartError::OtherState { path: config.data.clone(), reason: IN_MEMORY });
        }
        directory::write_has_store(config)?;
    }
    let state = recovered.map_or_else(|| open_store(config, &store.0, erase), Ok)?;
    let machine = erase(Data::default()).machine();
    let initial =
        InitialState { machine, facts: Some(state.facts()), make: state.into_state(erase) };
    let opened = read_log(config, log, initial)?;
    Ok(Opened { store: Some(store), ..opened })
}

/// Ends a call of `recover_alone`. After a crash, the next start recovers once more.
fn recover(
    config: &NodeConfig,
    store: &Arc<OwnedStore>,
    erase: Erase,
) -> Result<disk::Opened, StartError> {
    let storage = offline::open_for_recovery(config)?;
    let state = open_store(config, store, erase)?;
    let restored = restore(config, storage.replay(), 0, Instant::default())?;
    if restored.has_entries() {
        restored.check_store(config, &state.facts())?;
    }

    let records = offline::recovery_records(config, &storage, state.stored_state().as_ref())?;
    offline::finish_recovery(config, &storage, records)?;
    Ok(state)
}

fn open_store(
    config: &NodeConfig,
    store: &Arc<OwnedStore>,
    erase: Erase,
) -> Result<disk::Opened, StartError> {
    let tuning = Tuning { commits: Commits::of(config), ..Tuning::default() };
    let mut state = disk::Opened::new(store, config.place(), tuning)?;
    if let Some(backup) = StagedReader::open(config)? {
        state = state.import(backup, erase)?;
        directory::remove_restored(config)?;
    }
    Ok(state)
}

const IN_MEMORY: &str = "it has no file STORE: bring that back if it was deleted; otherwise the \
                         state is in memory, so start the node with `Node::start`";
