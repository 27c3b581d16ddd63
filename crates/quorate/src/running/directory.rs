//! The data directory of a node with peers. `quorate_transport::directory` has the rules that need
//! no peers.

use std::path::PathBuf;

use quorate_transport::directory::{self, OwnDirectory, StartError};
use quorate_wal::data_dir::DataDir;

use crate::running::{CoreConfig, Environment};

impl CoreConfig {
    /// Gives this node's directory the name `protocol`, if `is_former` accepts its present one. Any
    /// other directory stays as it is, for the start to refuse.
    #[doc(hidden)]
    pub fn rename_protocol(
        &self,
        is_former: impl Fn(&str) -> bool,
        protocol: &str,
    ) -> Result<(), StartError> {
        let renamed = self.directory(protocol);
        let Some(files) = DataDir::find(self.place()).map_err(renamed.failed())? else {
            return Ok(());
        };
        let found = files.owner().map_err(renamed.failed())?.unwrap_or_default();
        let Some(former) = found.split(' ').nth(1).filter(|name| is_former(name)) else {
            return Ok(());
        };

        // This checks the node and the cluster, and takes the lock.
        let directory = OwnDirectory::acquire(&self.directory(former))?;
        directory.set_owner(&renamed.owner).map_err(renamed.failed())
    }

    /// Returns the settings of the directory, with no warnings yet.
    pub(crate) fn directory(&self, protocol: &str) -> directory::Config {
        let mut settings = directory::Config::new(&self.data, protocol);
        settings.place = self.place();
        settings.owner = format!("{} {protocol} {}", self.node, self.cluster);
        settings.accept_lost_records = self.accept_lost_records;
        settings.on_rollback = self.on_rollback;
        settings.is_part = true;
        settings.is_recovering = self.accept_lost_records;
        settings.health = directory::Health::new(self.node);
        settings
    }
}

/// Prepares a rolled-back directory for a rebuild, by moving its data into a subdirectory. A core
/// that repairs rollbacks itself keeps its data, and gets a log record instead. The storage must be
/// closed. Returns that subdirectory, if there is one.
pub(crate) fn prepare_rebuild(
    directory: &mut OwnDirectory,
    config: &CoreConfig,
    environment: &Environment,
) -> Result<Option<PathBuf>, StartError> {
    let records = &config.rollback_records;
    if let Some(witness) = environment.rollback_witness()
        && let Some(record) = records.get(&witness).or_else(|| records.get(&config.node))
    {
        // Without any peer, the core would take its old data for the whole cluster's.
        if config.peers.len() == 1 && !records.contains_key(&witness) {
            let reason = format!(
                "the directory is an old copy from before {witness} joined: list all members"
            );
            return Err(StartError::Invalid { key: "peers", reason });
        }

        directory.note_rollback(&environment.directory, record)?;
        return Ok(None);
    }

    directory.set_aside().map(Some).map_err(environment.directory.failed())
}
