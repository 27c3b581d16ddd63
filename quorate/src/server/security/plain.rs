//! Connections without TLS. `secured.rs` documents the methods.

use quorate_transport::{rpc, tcp};

use crate::admin::status::Status;
use crate::client::{ClientConfig, Right};
use crate::config::{Config, ConfigError};

#[derive(Clone, Debug)]
pub(crate) struct Security;

#[derive(Debug)]
pub(crate) struct Access;

impl Security {
    pub(crate) const fn of_node(_: &Config) -> Result<Self, ConfigError> {
        Ok(Self)
    }

    pub(crate) const fn of_client(_: &ClientConfig) -> Result<Self, ConfigError> {
        Ok(Self)
    }

    pub(crate) const fn secure(&self, config: tcp::Config) -> tcp::Config {
        config
    }

    pub(crate) fn rpc_config(&self) -> rpc::Config {
        rpc::Config::default()
    }

    pub(crate) async fn keep_reloading(self) {}

    pub(crate) const fn reload_if_due(&self) {}

    pub(crate) const fn warning(&self) -> Option<String> {
        None
    }

    pub(crate) fn measure(&self, status: &mut Status) {
        status.certificate_expires_at = None;
    }
}

impl Access {
    pub(crate) const fn new(_: &Config) -> Self {
        Self
    }

    pub(crate) const fn requires_tls(&self) -> bool {
        false
    }

    pub(crate) const fn right_of(&self, _: &rpc::Request) -> Option<Right> {
        Some(Right::Admin)
    }
}
