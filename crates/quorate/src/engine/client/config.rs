//! The configuration of a remote client.

use std::time::Duration;

use quorate_transport::any_runtime::{AnyRuntime, ambient_runtime};
use quorate_transport::tcp::AddressError;

use crate::ConfigError;
use crate::server::{check_address, client_runtime};

/// The configuration of a [`Client`](crate::Client). Make it with [`ClientConfig::new`], and change
/// single fields.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ClientConfig {
    /// The [`client_address`](crate::Config::client_address) of some or all nodes, as this process
    /// reaches them. The client dials no other address. Writes are fastest if the leader is among
    /// them.
    pub addresses: Vec<String>,
    /// The name of the part, if the nodes run on [hosts](crate::Host). `addresses` are then those
    /// of the hosts. Default: none.
    pub part: Option<String>,
    /// How long a request is tried. One attempt gets a quarter of it at first, so that a node that
    /// hangs leaves time for the others. Default: 10 s.
    pub timeout: Duration,
    /// The number of open writes. Further ones end as [`Full`](crate::ClientError::Full). Default:
    /// 4096.
    pub max_writes: usize,
    /// The [identity](crate::Status::identity) of the cluster. The client then uses no node of
    /// another one, such as a node that was bootstrapped again by mistake. A restore changes the
    /// identity. Default: none, so the first cluster that answers counts.
    pub identity: Option<crate::ClusterId>,
    /// The certificates for mutual TLS. Default: none.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::TlsConfig>,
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
            if self.part.is_some() {
                let wrong = |reason| format!("the address of a host is wrong: {reason}");
                check_address(address).map_err(|reason| ConfigError::Invalid {
                    key: "addresses",
                    reason: wrong(reason),
                })?;
            } else if let Err(error) = AddressError::check(address) {
                let reason = format!("`{}` is wrong: {}", error.address(), error.reason());
                return Err(ConfigError::Invalid { key: "addresses", reason });
            }
        }
        self.dialer().map(drop)
    }

    /// Returns the runtime whose connections reach the nodes.
    pub(super) fn dialer(&self) -> Result<AnyRuntime, ConfigError> {
        let Some(part) = &self.part else { return Ok(ambient_runtime().clone()) };
        client_runtime(ambient_runtime(), part)
            .map_err(|reason| ConfigError::Invalid { key: "part", reason: reason.to_owned() })
    }
}
