//! The settings, the runtime and the directory that a host gives to a node.

use quorate_transport::any_runtime::{AnyRuntime, ambient_runtime};
use quorate_transport::tcp::AddressError;
use quorate_wal::data_dir::Place;

use super::{HELD, NodeConfig};
use crate::server::{self, Part, PartConfig, StoppedHost, Tuning, Value};
use crate::{ConfigError, StartError};

impl NodeConfig {
    /// Returns the settings of `part`. Its table overrides `tune`, which overrides those of the
    /// host.
    pub(crate) fn of_part(
        part: &Part,
        tune: impl FnOnce(&mut Tuning),
    ) -> Result<Self, ConfigError> {
        let mut config = Self::new(part.node(), part.place().path(), part.peers().clone());
        config.founders = part.members().clone();
        if !config.founders.contains(&config.node) {
            config.founders.clear();
        }

        config.tuning = part.host_config().tuning.clone();
        tune(&mut config.tuning);
        config.read_table(part.host_config(), part.name())?;
        config.part = Some(part.clone());
        Ok(config)
    }

    /// Returns the settings of the part `name` of a host that does not run. Blocks on disk I/O.
    #[doc(hidden)]
    pub fn of_stopped_part(host: &server::Config, name: &str) -> Result<Self, StartError> {
        let mut config = Self::new(host.node, StoppedHost::locate(host, name)?, host.peers.clone());
        if let Some(members) = host.parts.get(name).and_then(|part| part.members.clone()) {
            config.founders = members;
        }

        config.tuning = host.tuning.clone();
        config.read_table(host, name)?;
        Ok(config)
    }

    fn read_table(&mut self, host: &server::Config, name: &str) -> Result<(), ConfigError> {
        let PartConfig { cluster, rest: mut table, .. } =
            host.parts.get(name).cloned().unwrap_or_default();

        // Only a standalone node has the directory of its host, and its cluster name was a number.
        if self.data == host.data {
            self.cluster = host.cluster.parse().ok();
        }
        self.cluster = cluster.or(self.cluster);
        table.set("cluster", &mut self.cluster, Value::number)?;

        self.tuning.read(&mut table)?;
        table.check_rest()
    }

    /// Returns the part of a node that runs on a host.
    pub(crate) fn part(&self) -> &Part {
        self.part.as_ref().expect("only a part has a server")
    }

    /// Returns whether the host keeps the node from its peers. It must found no cluster meanwhile.
    #[doc(hidden)]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.hold_reason().is_some()
    }

    /// Returns the source of all tasks, timers, wall times and random numbers of the node.
    #[doc(hidden)]
    #[must_use]
    pub fn runtime(&self) -> &AnyRuntime {
        match &self.part {
            Some(part) => part.runtime(),
            None => ambient_runtime(),
        }
    }

    /// Returns the directory of the node. For a part, `data` only names it in messages.
    #[doc(hidden)]
    #[must_use]
    pub fn place(&self) -> Place {
        self.part.as_ref().map_or_else(|| Place::from(&self.data), Part::place)
    }

    /// Returns false in a simulation, in which all work runs inline.
    #[doc(hidden)]
    #[must_use]
    pub fn has_threads(&self) -> bool {
        !self.runtime().is_simulated()
    }

    /// Checks the address of a new member. A host dials further forms, such as URLs.
    #[doc(hidden)]
    pub fn check_address(&self, address: &str) -> Result<(), AddressError> {
        match &self.part {
            Some(part) if part.check_address(address).is_ok() => Ok(()),
            _ => AddressError::check(address),
        }
    }

    /// Returns whether the node was restored, and must serve nothing until its host releases it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_restore_unconfirmed(&self) -> bool {
        self.part.as_ref().is_some_and(Part::is_restore_unconfirmed)
    }

    /// Returns whether most hosts belong to another cluster, so that the node must serve nothing.
    pub(crate) fn is_refused(&self) -> bool {
        self.part.as_ref().is_some_and(|part| part.refusal().is_some())
    }

    /// Returns why the host keeps the node from its peers.
    pub(crate) fn hold_reason(&self) -> Option<String> {
        Some(format!("{HELD}: {}", self.part.as_ref()?.hold_reason()?))
    }
}
