//! Gives a repair the directory of one part, while its host is stopped.

use std::path::PathBuf;

use quorate_transport::any_runtime::background_runtime;
use quorate_transport::directory::StartError;

use super::context::failed;
use super::disks::Disks;
use super::root::HostDirectory;
use super::{Config, Host};

/// The locked directory of a host.
pub(crate) struct StoppedHost {
    config: Config,
    disks: Disks,
    root: HostDirectory,
}

impl StoppedHost {
    /// Returns the directory of the part `name`, and changes nothing. Blocks on disk I/O.
    pub(crate) fn locate(config: &Config, name: &str) -> Result<PathBuf, StartError> {
        super::preamble::check_part_name(name)?;
        let (_, disks) = Host::builder(config.clone()).into_disks()?;
        Ok(disks.of_part(name)?.path().to_owned())
    }

    /// Fails if the host runs. Blocks on disk I/O.
    pub(crate) fn open(config: &Config) -> Result<Self, StartError> {
        let (config, disks) = Host::builder(config.clone()).into_disks()?;
        let root = HostDirectory::open(&config, &disks)?;
        Ok(Self { config, disks, root })
    }

    /// Lets the host serve without its peers, after a restore or a recovery of its only part. A
    /// host that is established keeps its identity, and the others join it again. Blocks on disk
    /// I/O.
    pub(crate) fn establish(self) -> Result<(), StartError> {
        let HostDirectory { mut catalog, old_data, lock: _lock, .. } = self.root;
        let runtime = background_runtime().map_err(StartError::Thread)?;
        let stored = catalog.identity.or_else(|| old_data?.identity);
        catalog.found(stored.unwrap_or_else(|| runtime.random().max(1)));
        catalog.agreement.overrule(|record| {
            record.insert_founders(&self.config.peers, true);
            record.recover(self.config.node, true);
        });

        let place = self.disks.of_host()?;
        catalog.save(&place).map_err(failed(&place))
    }
}
