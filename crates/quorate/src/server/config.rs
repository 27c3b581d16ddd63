//! The settings of a host and of its parts.

mod declared;
#[cfg(feature = "toml")]
mod file;
mod tuning;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use quorate_core::{NodeId, SplitMix64};
use quorate_transport::directory::StartError;
use quorate_transport::tcp::AddressError;

use self::declared::Declared;
use super::BackupSchedule;
use super::preamble::check_part_name;
use super::settings::Reader;
use super::tunnel::{check_address, is_url};

pub(super) use self::declared::{PLACEHOLDER, REPLICAS_MAX};
pub use self::tuning::Tuning;

/// The settings of a [`Host`](crate::Host), and of every handle that `start` runs on a host of its
/// own. Read them with `Config::from_file`, or create them with [`Config::new`] and then set the
/// fields that you need.
///
/// The fields of [`Tuning`] can be set on a `Config` too, and then apply to all its parts.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate::{Config, NodeId};
///
/// let peers = [1, 2, 3].map(|n| (NodeId(n), format!("db-{n}.internal:7100")));
/// let mut config = Config::new(NodeId(2), "data", peers);
/// config.listen = Some("0.0.0.0:7100".to_owned());
/// config.trusts_network = true;
/// config.request_timeout = Duration::from_secs(3);
///
/// assert_eq!(config.peers[&NodeId(2)], "db-2.internal:7100");
/// ```
#[doc(alias = "Settings")]
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this host. Two machines must never have the same id at the same time.
    pub node: NodeId,
    /// The directory of the host. Each part gets a subdirectory with its name, which is `main`
    /// after a `start`. `docs/FORMAT.md` lists the files.
    pub data: PathBuf,
    /// The address of each host, including this one. Each must lead to a single host, never to a
    /// load balancer.
    ///
    /// | form | reaches |
    /// |---|---|
    /// | `shop-2:7100` | the port of the host |
    /// | `http://shop-2:8080/quorate` | its `http_service`, with the feature `websocket` |
    /// | `grpc://shop-2:50051` | its `grpc_service`, with the feature `grpc` |
    ///
    /// [`init`](crate::Host::init) makes these hosts the first members. Later members are
    /// [added](crate::Host::add), and need at least one running member among their peers.
    pub peers: BTreeMap<NodeId, String>,
    /// The address to listen on, such as `0.0.0.0:7100`. Default: this host's entry in `peers`. If
    /// that entry is a URL, the host opens no port.
    pub listen: Option<String>,
    /// The address of a second port, which admits clients and the `quorate` tool, but no peers.
    /// Default: none, so clients use the port for peers.
    pub client_address: Option<String>,
    /// The name of the cluster: up to 64 letters, digits, `.`, `-` and `_`. Directories and peers
    /// with another name are refused. Clusters stay apart without names too, because each has a
    /// random identity. Default: `default`.
    pub cluster: String,
    /// Accepts connections without TLS from other machines, and through the application's HTTP or
    /// gRPC port. Such callers have all rights, so set this only in a private network. Default:
    /// `false`, so a port beyond loopback needs TLS.
    pub trusts_network: bool,
    /// The address for `/metrics`, `/livez` and `/readyz`. It needs the feature `http`, and has no
    /// TLS. Default: none.
    pub http_address: Option<String>,
    /// The files for mutual TLS, for all parts and their clients. Default: none.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::TlsConfig>,
    /// The place and the times of scheduled backups. Default: none.
    pub backup: Option<BackupSchedule>,
    /// The settings of individual parts, by name. Most parts need none.
    pub parts: BTreeMap<String, PartConfig>,
    /// When this host may be a first member of a new cluster. A file has no such key, and always
    /// means [`Founding::ByInit`]. Default: [`Founding::OnLoopback`].
    pub founding: Founding,
    pub(crate) tuning: Tuning,
    /// Set if `peers` follows from a template.
    pub(crate) declared: Option<Declared>,
}

/// When an empty host may be a first member of a new cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Founding {
    /// Without [`init`](crate::Host::init) if all peers are on loopback, and otherwise by `init`.
    OnLoopback,
    /// Only by `init`.
    ByInit,
    /// Never: the host only joins a running cluster, and `init` fails while it is among the peers.
    Never,
}

/// The settings of one part. Start with the default, and set the fields that you need.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct PartConfig {
    /// The initial members of the part. If they are not all hosts, the part is *limited*, and gains
    /// a later host only if an operator names the part. This field is ignored once the part exists.
    /// Default: all hosts.
    pub members: Option<BTreeSet<NodeId>>,
    /// Overrides the directory of the part, for example with one on another disk. Default: none.
    pub data: Option<PathBuf>,
    /// Only for a part with Raft: a number that tells its cluster from others with the same hosts.
    /// A node with a number neither founds nor joins a part that has another one. Default: none.
    pub cluster: Option<u64>,
    /// The remaining keys, which the handle reads when the part is opened.
    pub(crate) rest: Reader,
}

impl Config {
    /// Returns the default settings for `node`, which is one of `peers`.
    ///
    /// If all addresses are on loopback, the hosts found a cluster as soon as all of them run on
    /// empty directories. Any other cluster waits for [`init`](crate::Host::init).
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
            client_address: None,
            cluster: "default".to_owned(),
            trusts_network: false,
            http_address: None,
            #[cfg(feature = "tls")]
            tls: None,
            backup: None,
            parts: BTreeMap::new(),
            founding: Founding::OnLoopback,
            tuning: Tuning::default(),
            declared: None,
        }
    }

    /// Returns a protocol name that includes the ids of the peers, such as `register-1-2-3`.
    ///
    /// Pass it to [`Running::start`](crate::Running::start) if the peers are the voters of the
    /// protocol. A directory then refuses to start with other voters. If the name would be too
    /// long, a hash replaces the ids.
    #[must_use]
    pub fn name_with_peers(&self, protocol: &str) -> String {
        name_with_ids(protocol, &self.peers.keys().copied().collect())
    }

    /// Returns `founding`, which is `OnLoopback` only if the cluster is on one machine.
    pub(super) fn effective_founding(&self) -> Founding {
        let mut addresses = self.peers.values().flat_map(|list| split_addresses(list));
        match self.founding {
            Founding::OnLoopback if !addresses.all(is_on_loopback) => Founding::ByInit,
            founding => founding,
        }
    }

    /// Returns the address to listen on, or `None` if peers connect through an HTTP or gRPC tunnel.
    pub(super) fn listen_address(&self) -> Option<&str> {
        let own = self.peers.get(&self.node).filter(|address| !is_url(address));
        self.listen.as_ref().or(own).map(|address| address.trim())
    }

    /// Checks all settings but the addresses of the peers, whose form depends on the transport.
    pub(crate) fn check(&self) -> Result<(), StartError> {
        check_name("cluster", &self.cluster)?;
        if self.data.as_os_str().is_empty() {
            return Err(invalid("data", "name a directory"));
        }
        if let Some(declared) = &self.declared {
            declared.check(declared.replicas).map_err(|reason| invalid("peers", reason))?;
        }
        if !self.peers.contains_key(&self.node) {
            return Err(invalid("peers", format!("add the address of {} itself", self.node)));
        }
        if self.max_requests == 0 {
            return Err(invalid("max_requests", "use at least 1"));
        }
        self.tuning.check()?;
        if let Some(schedule) = &self.backup {
            schedule.check().map_err(|reason| invalid("backup", reason))?;
        }
        let ports = [
            ("listen", &self.listen),
            ("client_address", &self.client_address),
            ("http_address", &self.http_address),
        ];
        for (key, address) in ports {
            // Port 0 is valid for a listener, but not for an address that is dialed.
            let Some(address) = address.as_deref().map(str::trim) else { continue };
            let with_port = address.strip_suffix(":0").map(|host| format!("{host}:1"));
            AddressError::check(with_port.as_deref().unwrap_or(address))
                .map_err(|error| invalid(key, error.to_string()))?;
        }
        if cfg!(not(feature = "http")) && self.http_address.is_some() {
            let reason = "this binary was built without the feature `http` of quorate";
            return Err(invalid("http_address", reason));
        }

        for (name, part) in &self.parts {
            check_part_name(name)?;
            if part.members.as_ref().is_some_and(BTreeSet::is_empty) {
                let reason = "`members` is empty: name at least one node".to_owned();
                return Err(StartError::Part { name: name.clone(), reason });
            }
        }
        Ok(())
    }

    pub(super) fn check_addresses(&self) -> Result<(), StartError> {
        let mut owners = BTreeMap::new();
        for (node, list) in &self.peers {
            for address in split_addresses(list) {
                // This host may use port 0, which works as long as no peer has to dial it.
                let has_any_port = *node == self.node && address.ends_with(":0");
                if !has_any_port {
                    let wrong = |reason| format!("the address of {node} is wrong: {reason}");
                    check_address(address).map_err(|reason| invalid("peers", wrong(reason)))?;
                }
                if let Some(other) = owners.insert(address, node) {
                    let reason = format!("{other} and {node} have the same address");
                    return Err(invalid("peers", reason));
                }
            }
        }
        Ok(())
    }
}

impl Deref for Config {
    type Target = Tuning;

    fn deref(&self) -> &Tuning {
        &self.tuning
    }
}

impl DerefMut for Config {
    fn deref_mut(&mut self) -> &mut Tuning {
        &mut self.tuning
    }
}

/// Returns the addresses of one host, which may have several with commas between them.
pub(super) fn split_addresses(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

/// Names are not resolved, because the same settings must mean the same on every machine.
fn is_on_loopback(address: &str) -> bool {
    let without_scheme = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host_and_port = without_scheme.split('/').next().unwrap_or_default();
    match host_and_port.parse::<SocketAddr>() {
        Ok(socket) => socket.ip().to_canonical().is_loopback(),
        Err(_) => host_and_port.starts_with("localhost:"),
    }
}

/// See [`Config::name_with_peers`].
pub(crate) fn name_with_ids(protocol: &str, nodes: &BTreeSet<NodeId>) -> String {
    let ids: String = nodes.iter().map(|node| format!("-{}", node.0)).collect();
    if protocol.len() + ids.len() <= NAME_BYTES_MAX {
        return format!("{protocol}{ids}");
    }
    let hash = nodes.iter().fold(0, |hash, node| SplitMix64::new(hash ^ node.0).next_u64());
    format!("{protocol}-of-voters-{hash:016x}")
}

/// Checks the name of a protocol or cluster. `key` names the setting in the error.
pub(crate) fn check_name(key: &'static str, name: &str) -> Result<(), StartError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(invalid(key, format!("use 1 to {NAME_BYTES_MAX} letters, digits, `.`, `-` and `_`")))
}

pub(super) fn invalid(key: &'static str, reason: impl Into<String>) -> StartError {
    StartError::Invalid { key, reason: reason.into() }
}

/// The name of the part that `start` opens.
pub(crate) const MAIN: &str = "main";

/// Far more than any disk serves at once, and far below the limit of a semaphore.
pub(crate) const REQUESTS_MAX: usize = 1 << 20;

pub(crate) const COMMAND_BYTES_MAX: usize = 4 << 20;

/// The protocol name and the cluster name must both fit into the handshake of a connection.
const NAME_BYTES_MAX: usize = 64;
