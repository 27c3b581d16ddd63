//! The settings, the runtime and the directory that a host gives to a node.

use quorate_transport::any_runtime::{AnyRuntime, ambient_runtime};
use quorate_transport::tcp::AddressError;
use quorate_wal::data_dir::Place;

use super::{Config, ConfigError};
use crate::server::Part;

impl Config {
    /// Returns the settings of `part`. Its table overrides `tune`, which overrides the defaults.
    pub(crate) fn of_part(part: &Part, tune: impl FnOnce(&mut Self)) -> Result<Self, ConfigError> {
        if part.config().accept_lost_records {
            let reason = "a part with Raft would forget its votes: empty its directory if the \
                          other members have the data, or recover it";
            return Err(ConfigError::Invalid { key: "accept_lost_records", reason: reason.into() });
        }

        let mut given = Self::new(part.node(), part.place().path(), part.peers().clone());
        given.trusts_network = part.trusts_network();
        given.founders = part.members().clone();
        if !part.may_bootstrap() || !given.founders.contains(&given.node) {
            given.founders.clear();
        }

        let mut config = given.clone();
        tune(&mut config);
        config.check_unchanged(&given)?;

        let mut table = part.settings();
        config.read_tuning(&mut table)?;
        table.check_rest()?;

        // Set last, so that `tune` cannot keep a copy that starts a second node as this part.
        config.part = Some(part.clone());
        Ok(config)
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

    /// Returns why the host keeps the node from its peers.
    pub(crate) fn hold_reason(&self) -> Option<String> {
        Some(format!("the part is held: {}", self.part.as_ref()?.hold_reason()?))
    }

    fn check_unchanged(&self, given: &Self) -> Result<(), ConfigError> {
        let fields = [
            ("node", self.node != given.node),
            ("data", self.data != given.data),
            ("creates_directory", self.creates_directory != given.creates_directory),
            ("peers", self.peers != given.peers),
            ("founders", self.founders != given.founders),
            ("listen", self.listen != given.listen),
            ("trusts_network", self.trusts_network != given.trusts_network),
            #[cfg(feature = "tls")]
            ("tls", self.tls != given.tls),
        ];
        let Some((key, _)) = fields.into_iter().find(|(_, is_changed)| *is_changed) else {
            return Ok(());
        };
        let reason = "a part gets it from its host: change the `HostConfig` instead".to_owned();
        Err(ConfigError::Invalid { key, reason })
    }
}
