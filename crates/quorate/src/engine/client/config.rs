//! The configuration of a remote client.

use std::time::Duration;

use quorate_transport::any_runtime::{AnyRuntime, ambient_runtime};

use crate::ConfigError;
use crate::server::config::MAIN;
use crate::server::{check_address, client_runtime};

/// The configuration of a [`Client`](crate::Client). Make it with [`ClientConfig::new`], and change
/// single fields.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ClientConfig {
    /// The addresses of some or all hosts, as this process reaches them: those for peers, or else
    /// their [`client_address`](crate::Config::client_address). The client dials no other address.
    /// Writes are fastest if the leader is among them.
    pub addresses: Vec<String>,
    /// The name of the part. Default: none, which means `main`, the part that `start` opens.
    pub part: Option<String>,
    /// How long a request is tried. One attempt gets a quarter of it at first, so that a node that
    /// hangs leaves time for the others. Default: 10 s.
    pub timeout: Duration,
    /// The number of open writes. Further ones end as [`Full`](crate::ClientError::Full). Default:
    /// 4096.
    pub max_writes: usize,
    /// The [identity](crate::Status::identity) of the cluster. The client then uses no node of
    /// another one, such as a node that was bootstrapped again by mistake. A restore changes the
    /// identity. Default: none, so all addresses that answer must belong to one cluster.
    pub identity: Option<crate::ClusterId>,
    /// The certificates for mutual TLS. Default: none.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::TlsConfig>,
    /// False only in tests, for a server that is no host.
    pub(crate) calls_hosts: bool,
}

impl ClientConfig {
    /// Makes the default configuration for the nodes at `addresses`.
    pub fn new(addresses: impl IntoIterator<Item = impl ToString>) -> Self {
        Self {
            addresses: addresses.into_iter().map(|address| address.to_string()).collect(),
            timeout: Duration::from_secs(10),
            max_writes: 4096,
            identity: None,
            part: None,
            calls_hosts: true,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        if self.addresses.is_empty() {
            let reason = "name at least one node".to_owned();
            return Err(ConfigError::Invalid { key: "addresses", reason });
        }
        for address in &self.addresses {
            let wrong = |reason| format!("the address of a host is wrong: {reason}");
            check_address(address).map_err(|reason| ConfigError::Invalid {
                key: "addresses",
                reason: wrong(reason),
            })?;
        }
        self.dialer().map(drop)
    }

    /// Returns the runtime whose connections reach the nodes.
    pub(super) fn dialer(&self) -> Result<AnyRuntime, ConfigError> {
        if !self.calls_hosts {
            return Ok(ambient_runtime().clone());
        }
        client_runtime(ambient_runtime(), self.part.as_deref().unwrap_or(MAIN))
            .map_err(|reason| ConfigError::Invalid { key: "part", reason: reason.to_owned() })
    }
}
