//! The settings of a host and of its parts.

#[cfg(feature = "toml")]
mod file;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use quorate_core::NodeId;
use quorate_transport::tcp::AddressError;

use super::preamble::check_part_name;
use super::tunnel::{check_address, is_url};
use crate::StartError;
use crate::config::check_name;
use crate::settings::Reader;

/// The settings of a [`Host`](crate::Host). Read them with `HostConfig::from_file`, or make them
/// with [`HostConfig::new`] and change single fields.
#[doc(alias = "Settings")]
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct HostConfig {
    /// The id of this node.
    pub node: NodeId,
    /// The directory of the host. Each part has the subdirectory of its name.
    pub data: PathBuf,
    /// The address of each host, including this one. It names one node, and never a load balancer.
    ///
    /// | form | reaches |
    /// |---|---|
    /// | `shop-2:7100` | the port of the host |
    /// | `http://shop-2:8080/quorate` | its `http_service`, with the feature `websocket` |
    /// | `grpc://shop-2:50051` | its `grpc_service`, with the feature `grpc` |
    pub peers: BTreeMap<NodeId, String>,
    /// The address at which the host listens, such as `0.0.0.0:7100`. Default: its own one in
    /// `peers`. If that is a URL, the host opens no port.
    pub listen: Option<String>,
    /// The name of the cluster: up to 64 letters, digits, `.`, `-` and `_`. Directories and peers
    /// with another name are refused. Default: `default`.
    pub cluster: String,
    /// Begins a new cluster if all peers answer, and all have empty directories. Set it for the
    /// first start only, so that a wrong path at all hosts cannot begin another. Default: `false`.
    pub bootstrap: bool,
    /// Lets callers without TLS in from other machines, or through the port of the service. They
    /// have all rights, so set this only in a private network. Default: `false`.
    pub trusts_network: bool,
    /// The address for `/metrics`, `/livez` and `/readyz`. It needs the feature `http`, and has no
    /// TLS. Default: none.
    pub http_address: Option<String>,
    /// The files for mutual TLS, for all parts and their clients. Default: none.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::TlsConfig>,
    /// The settings of single parts, by their names. Most parts need none.
    pub parts: BTreeMap<String, PartConfig>,
}

/// The settings of one part. Start with the default, and change single fields.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct PartConfig {
    /// The members with which the part bootstraps. It stores them, and ignores this field later.
    /// Default: all hosts.
    pub members: Option<BTreeSet<NodeId>>,
    /// Starts the part on an empty directory without asking the other hosts. Set it for one start,
    /// if all its data are lost and it is to begin anew. Default: `false`.
    pub bootstrap: bool,
    /// See [`Config::accept_lost_records`](crate::Config::accept_lost_records). Default: `false`.
    pub accept_lost_records: bool,
    /// Another directory than the subdirectory of its name, such as the one that the handle had
    /// without a host. Default: none.
    pub data: Option<PathBuf>,
    /// The addresses that the handle had without a host, including its own. The part also listens
    /// and dials there, so that a cluster can move onto hosts node by node. Default: none.
    pub former_peers: BTreeMap<NodeId, String>,
    /// The address at which the handle listened, if that differs from its own in `former_peers`.
    /// Default: none.
    pub former_listen: Option<String>,
    /// The keys that only the family of the part knows.
    pub(super) rest: Reader,
}

impl HostConfig {
    /// Returns the default settings for `node`, which is one of `peers`.
    pub fn new(
        node: NodeId,
        data: impl Into<PathBuf>,
        peers: impl IntoIterator<Item = (NodeId, impl ToString)>,
    ) -> Self {
        Self {
            node,
            data: data.into(),
            peers: peers.into_iter().map(|(node, address)| (node, address.to_string())).collect(),
            listen: None,
            cluster: "default".to_owned(),
            bootstrap: false,
            trusts_network: false,
            http_address: None,
            #[cfg(feature = "tls")]
            tls: None,
            parts: BTreeMap::new(),
        }
    }

    /// Returns the address of the port, or `None` if peers come in through the service.
    pub(super) fn listen_address(&self) -> Option<&str> {
        let own = self.peers.get(&self.node).filter(|address| !is_url(address));
        self.listen.as_ref().or(own).map(|address| address.trim())
    }

    /// Checks all settings but the addresses, whose form depends on the transport.
    pub(super) fn check(&self) -> Result<(), StartError> {
        check_name("cluster", &self.cluster)?;
        if self.data.as_os_str().is_empty() {
            return Err(invalid("data", "name a directory"));
        }
        if !self.peers.contains_key(&self.node) {
            return Err(invalid("peers", format!("add the address of {} itself", self.node)));
        }
        if cfg!(not(feature = "http")) && self.http_address.is_some() {
            let reason = "this program was built without the feature `http` of quorate-host";
            return Err(invalid("http_address", reason));
        }

        for (name, part) in &self.parts {
            check_part_name(name)?;
            let wrong = |reason| StartError::Part { name: name.clone(), reason };
            part.check(self.node).map_err(wrong)?;
        }
        Ok(())
    }

    pub(super) fn check_addresses(&self) -> Result<(), StartError> {
        let mut owners = BTreeMap::new();
        for (node, address) in &self.peers {
            // A node that no peer dials may leave its port to the system.
            let has_any_port = *node == self.node && address.trim_end().ends_with(":0");
            if !has_any_port {
                let wrong = |reason| format!("the address of {node} is wrong: {reason}");
                check_address(address).map_err(|reason| invalid("peers", wrong(reason)))?;
            }
            if let Some(other) = owners.insert(address.trim(), node) {
                return Err(invalid("peers", format!("{other} and {node} have the same address")));
            }
        }
        Ok(())
    }
}

impl PartConfig {
    /// Returns the address of the former port of `node`, if the part keeps one.
    pub(super) fn former_port(&self, node: NodeId) -> Option<&str> {
        self.former_listen.as_ref().or_else(|| self.former_peers.get(&node)).map(String::as_str)
    }

    fn check(&self, node: NodeId) -> Result<(), String> {
        if self.members.as_ref().is_some_and(BTreeSet::is_empty) {
            return Err("`members` is empty: name at least one node".to_owned());
        }
        if !self.former_peers.is_empty() && !self.former_peers.contains_key(&node) {
            return Err(format!("`former_peers` lacks the address of {node} itself"));
        }
        for address in self.former_peers.values() {
            AddressError::check(address).map_err(|error| format!("in `former_peers`, {error}"))?;
        }
        Ok(())
    }
}

/// Implements serde. The argument is the field `tls`. Builds without that field refuse its key.
#[cfg(feature = "serde")]
macro_rules! serde_config {
    ($($tls:ident)?) => {
        quorate_core::serde_settings! {
            HostConfig,
            defaults: Self::new(node, data, peers),
            check: Self::check,
            required { node: NodeId, data: PathBuf, peers: BTreeMap<NodeId, String> }
            plain {
                listen: Option<String>,
                cluster: String,
                bootstrap: bool,
                trusts_network: bool,
                http_address: Option<String>,
                parts: BTreeMap<String, PartConfig>,
                $($tls: Option<crate::TlsConfig>,)?
            }
        }
    };
}

#[cfg(all(feature = "serde", feature = "tls"))]
serde_config!(tls);
#[cfg(all(feature = "serde", not(feature = "tls")))]
serde_config!();

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    PartConfig,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    writable: |config: &Self| {
        config.rest.check_rest().or(Err("only `from_file` has the keys of a handle: use `on_with`"))
    },
    plain {
        members: Option<BTreeSet<NodeId>>,
        bootstrap: bool,
        accept_lost_records: bool,
        data: Option<PathBuf>,
        former_peers: BTreeMap<NodeId, String>,
        former_listen: Option<String>,
    }
    skipped { rest }
}

pub(super) fn invalid(key: &'static str, reason: impl Into<String>) -> StartError {
    StartError::Invalid { key, reason: reason.into() }
}
