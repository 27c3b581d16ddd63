//! Stubs for builds without the feature `tls`, in which every caller has all rights. `secured.rs`
//! documents the methods.

use std::time::SystemTime;

use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::{rpc, tcp};

use super::Right;

#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Security(());

#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Access(());

#[doc(hidden)]
impl Security {
    #[must_use]
    pub fn secure(&self, config: tcp::Config) -> tcp::Config {
        config
    }

    #[must_use]
    pub fn rpc_config(&self) -> rpc::Config {
        rpc::Config::default()
    }

    pub(crate) fn peer_rpc_config(&self) -> rpc::Config {
        rpc::Config::default()
    }

    #[must_use]
    pub fn access(&self) -> Access {
        Access(())
    }

    pub async fn keep_reloading(self, _: AnyRuntime) {}

    pub fn reload_if_due(&self, _: &AnyRuntime) {}

    #[must_use]
    pub fn warning(&self) -> Option<String> {
        None
    }

    #[must_use]
    pub fn expires_at(&self) -> Option<SystemTime> {
        None
    }
}

#[doc(hidden)]
impl Access {
    #[must_use]
    pub fn requires_tls(&self) -> bool {
        false
    }

    #[must_use]
    pub fn right_of(&self, _: &rpc::Request) -> Option<Right> {
        Some(Right::Admin)
    }

    pub(crate) fn is_node(&self, _: &rpc::Request) -> bool {
        false
    }
}
