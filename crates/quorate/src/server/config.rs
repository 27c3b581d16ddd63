//! The settings of a host and of its parts.

#[cfg(feature = "toml")]
mod file;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use quorate_core::NodeId;
use quorate_transport::directory::StartError;
use quorate_transport::tcp::AddressError;

use super::preamble::check_part_name;
use super::tunnel::{check_address, is_url};
use crate::server::settings::Reader;

/// The settings of a [`Host`](crate::Host). Read them with `HostConfig::from_file`, or create them
/// with [`HostConfig::new`] and then set the fields that you need.
#[doc(alias = "Settings")]
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct HostConfig {
    /// The id of this node.
    pub node: NodeId,
    /// The directory of the host. Each part gets a subdirectory named after it.
    pub data: PathBuf,
    /// The address of each host, including this one. Each must lead to a single host, never to a
    /// load balancer.
    ///
    /// | form | reaches |
    /// |---|---|
    /// | `shop-2:7100` | the port of the host |
    /// | `http://shop-2:8080/quorate` | its `http_service`, with the feature `websocket` |
    /// | `grpc://shop-2:50051` | its `grpc_service`, with the feature `grpc` |
    pub peers: BTreeMap<NodeId, String>,
    /// The address to listen on, such as `0.0.0.0:7100`. Default: this host's entry in `peers`. If
    /// that entry is a URL, the host opens no port.
    pub listen: Option<String>,
    /// The name of the cluster: up to 64 letters, digits, `.`, `-` and `_`. Directories and peers
    /// with another name are refused. Default: `default`.
    pub cluster: String,
    /// Bootstraps a new cluster if all peers answer and have empty directories. Set it for the
    /// first start only, or a wrong path at all hosts would bootstrap a second cluster. Default:
    /// `false`.
    pub bootstrap: bool,
    /// Accepts connections without TLS from other machines, and through the application's HTTP or
    /// gRPC port. Such callers have all rights, so set this only in a private network. Default:
    /// `false`.
    pub trusts_network: bool,
    /// The address for `/metrics`, `/livez` and `/readyz`. It needs the feature `http`, and has no
    /// TLS. Default: none.
    pub http_address: Option<String>,
    /// The files for mutual TLS, for all parts and their clients. Default: none.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::TlsConfig>,
    /// The part that decides which hosts the cluster has. It must be a `Node`, `Shards` or another
    /// handle with Raft, and have this name at all hosts. Default: none.
    ///
    /// Set this if the application adds and removes members through that handle, or to move a
    /// standalone handle onto a host without changing an address:
    ///
    /// - The part talks to its peers as a standalone handle does, on the port of the host. Its
    ///   peers may therefore run with or without a host.
    /// - Its metrics have no label `part`.
    /// - The hosts are its members. `peers` applies until the part knows them, and adds addresses.
    /// - With [`bootstrap`](Self::bootstrap), it bootstraps as a standalone handle does. Without
    ///   that, and after a restore or a recovery, an empty part waits until it is added or rebuilt.
    ///
    /// To keep the directory of a standalone handle, name it as [`PartConfig::data`]. The `data` of
    /// the host may be `_host` inside that directory.
    pub main_part: Option<String>,
    /// The settings of individual parts, by name. Most parts need none.
    pub parts: BTreeMap<String, PartConfig>,
}

/// The settings of one part. Start with the default, and set the fields that you need.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct PartConfig {
    /// The initial members of the part. This field is ignored after the bootstrap. Default: all
    /// hosts.
    pub members: Option<BTreeSet<NodeId>>,
    /// Starts the part on an empty directory without asking the other hosts. Set it for one start,
    /// to start over after all the part's data is lost. Default: `false`.
    pub bootstrap: bool,
    /// See [`Config::accept_lost_records`](crate::host::Config::accept_lost_records). Default: `false`.
    pub accept_lost_records: bool,
    /// Overrides the directory of the part, for example with the one that the handle used when it
    /// ran standalone. Default: none.
    pub data: Option<PathBuf>,
    /// The addresses that the handle used when it ran standalone, including this node's. The part
    /// keeps using them too, so that a cluster can migrate to hosts one node at a time. Default:
    /// none.
    pub former_peers: BTreeMap<NodeId, String>,
    /// The address on which the standalone handle listened, if it differs from this node's entry in
    /// `former_peers`. Default: none.
    pub former_listen: Option<String>,
    /// The remaining keys, which the handle reads when the part is opened.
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
            main_part: None,
            parts: BTreeMap::new(),
        }
    }

    /// Returns the address to listen on, or `None` if peers connect through an HTTP or gRPC tunnel.
    pub(super) fn listen_address(&self) -> Option<&str> {
        let own = self.peers.get(&self.node).filter(|address| !is_url(address));
        self.listen.as_ref().or(own).map(|address| address.trim())
    }

    pub(super) fn is_main_part(&self, name: &str) -> bool {
        self.main_part.as_deref() == Some(name)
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
            let reason = "this binary was built without the feature `http` of quorate";
            return Err(invalid("http_address", reason));
        }

        if let Some(name) = &self.main_part {
            check_part_name(name)?;
        }
        for (name, part) in &self.parts {
            check_part_name(name)?;
            let wrong = |reason| StartError::Part { name: name.clone(), reason };
            part.check(self.node).map_err(wrong)?;
        }
        Ok(())
    }

    pub(super) fn check_addresses(&self) -> Result<(), StartError> {
        // A main part has the rules of a standalone handle. For example, `peers` may still list a
        // removed member at the address of its successor.
        if self.main_part.is_some() {
            return Ok(());
        }

        let mut owners = BTreeMap::new();
        for (node, address) in &self.peers {
            // This host may use port 0, which works as long as no peer has to dial it.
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
    /// Returns the address on which `node` listened standalone, if the part still listens there.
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

/// Implements serde. Pass `tls` to include that field; without it, the key `tls` is an error.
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
                main_part: Option<String>,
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

/// Checks the name of a protocol or cluster. `key` names the setting in the error.
pub(crate) fn check_name(key: &'static str, name: &str) -> Result<(), StartError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let reason = format!("use 1 to {NAME_BYTES_MAX} letters, digits, `.`, `-` and `_`");
    Err(StartError::Invalid { key, reason })
}

/// The protocol name and the cluster name must both fit into the handshake of a connection.
pub(crate) const NAME_BYTES_MAX: usize = 64;
