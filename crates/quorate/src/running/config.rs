//! The settings of a single core, shared by `Running` and the typed handles that are built on it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use quorate_core::{NodeId, SplitMix64};
use quorate_transport::directory::StartError;
use quorate_transport::tcp::AddressError;
use quorate_wal::data_dir::{OnRollback, Place};

use crate::server::Part;
use crate::server::config::{NAME_BYTES_MAX, check_name};

/// The id, directory and peers of a node. Create it with [`Config::new`], and then set the fields
/// that you need.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this node.
    pub node: NodeId,
    /// The directory for the log.
    ///
    /// Its file `NODE` has the id, the protocol and the cluster, separated by spaces.
    pub data: PathBuf,
    /// Whether to create a new log if `data` is missing or empty. Turn this off after the first
    /// start, so that a mistyped path or an unmounted disk is an error. Default: `true`.
    pub creates_directory: bool,
    /// The address of each node, including this one, such as `db-2.internal:7100`. Names are
    /// resolved at each attempt to connect.
    pub peers: BTreeMap<NodeId, String>,
    /// The address to listen on, such as `0.0.0.0:7100`. Set it if this node's entry in `peers`
    /// names a proxy. Default: that entry.
    pub listen: Option<String>,
    /// The name of the cluster: up to 64 letters, digits, `.`, `-` and `_`. Directories and peers
    /// with another name are refused, so give each deployment its own. Default: `default`.
    pub cluster: String,
    /// The maximum number of requests in progress. Further callers wait (backpressure). A higher
    /// limit lets more requests share a sync, but needs more memory. Default: 1,024.
    pub max_requests: usize,
    /// Allows a start on an old copy of the directory, or on a log with corrupt or missing records.
    /// The node may then have forgotten writes that it acknowledged. Set this for one start, and
    /// only if the peers cannot rebuild the node from an empty directory.
    ///
    /// It also makes peers accept a new directory of this node, if they
    /// [pin](crate::host::Boot::pin_directories) directories. An interrupted write needs no such
    /// permission. Default: `false`.
    pub accept_lost_records: bool,
    /// Identifies the version of the binary. While a peer runs another version, typed handles check
    /// that the peer can read each write. Default: a hash of the executable, or 0 in a simulation.
    ///
    /// Only connected peers are checked. A peer that is down during an upgrade may later receive a
    /// value that it cannot read.
    pub program: Option<u64>,
    /// Whether the handle takes part in compatibility checks ("trials"). See `trials.rs`.
    #[doc(hidden)]
    pub has_trials: bool,
    /// How to react if the directory was rolled back to an old copy. Set by each typed handle.
    #[doc(hidden)]
    pub on_rollback: OnRollback,
    /// The advice to show if this node withdraws because of a fork, that is, because a peer has
    /// taken part with an old copy. `None` if the core resolves forks itself.
    #[doc(hidden)]
    pub fork_remedy: Option<&'static str>,
    /// Set for a core that repairs a rollback itself. A rebuild then keeps the log and appends one
    /// of these records: the one under the id of the peer that detected the rollback, or else the
    /// one under its own id.
    #[doc(hidden)]
    pub rollback_records: BTreeMap<NodeId, Vec<u8>>,
    /// Set if the node runs on a host, which then provides the port, certificates and disk.
    #[doc(hidden)]
    pub part: Option<Part>,
    /// The files for mutual TLS. Without them, anyone who reaches the port can act as a peer.
    /// Default: none.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::TlsConfig>,
}

impl Config {
    /// Returns the default settings for `node`, which is one of `peers`.
    pub fn new(
        node: NodeId,
        data: impl Into<PathBuf>,
        peers: impl IntoIterator<Item = (NodeId, impl ToString)>,
    ) -> Self {
        Self {
            node,
            data: data.into(),
            creates_directory: true,
            peers: peers.into_iter().map(|(node, address)| (node, address.to_string())).collect(),
            listen: None,
            cluster: "default".to_owned(),
            max_requests: 1024,
            accept_lost_records: false,
            program: None,
            has_trials: false,
            on_rollback: OnRollback::Ignore,
            fork_remedy: None,
            rollback_records: BTreeMap::new(),
            part: None,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Returns a protocol name that includes the ids of the peers, such as `register-1-2-3`.
    ///
    /// Use it if the peers are the voters of the protocol. Nodes that disagree about the voters
    /// could form two majorities, but with different names they refuse to connect. If the name
    /// would be too long, a hash replaces the ids.
    #[must_use]
    pub fn name_with_peers(&self, protocol: &str) -> String {
        Self::name_with_ids(protocol, &self.peers.keys().copied().collect())
    }

    /// Like `name_with_peers`, for a cluster that keeps the name of its first members.
    #[doc(hidden)]
    #[must_use]
    pub fn name_with_ids(protocol: &str, nodes: &BTreeSet<NodeId>) -> String {
        let ids: String = nodes.iter().map(|node| format!("-{}", node.0)).collect();
        if protocol.len() + ids.len() <= NAME_BYTES_MAX {
            return format!("{protocol}{ids}");
        }
        let hash = nodes.iter().fold(0, |hash, node| SplitMix64::new(hash ^ node.0).next_u64());
        format!("{protocol}-of-voters-{hash:016x}")
    }

    /// Returns the location of the directory, which may be on a user-supplied disk.
    #[doc(hidden)]
    #[must_use]
    pub fn place(&self) -> Place {
        self.part.as_ref().map_or_else(|| Place::from(&self.data), Part::place)
    }

    /// Checks all settings, and returns the address at which the node listens.
    pub(crate) fn check(&self, protocol: &str) -> Result<&str, StartError> {
        let invalid = |key, reason| StartError::Invalid { key, reason };
        check_name("protocol", protocol)?;
        check_name("cluster", &self.cluster)?;
        if !(1..=REQUESTS_MAX).contains(&self.max_requests) {
            return Err(invalid("max_requests", format!("use 1 to {REQUESTS_MAX}")));
        }
        if self.data.as_os_str().is_empty() {
            return Err(invalid("data", "name a directory".to_owned()));
        }

        if self.part.is_some() {
            // A part uses the port of its host, so this address is only a placeholder.
            return Ok("0.0.0.0:0");
        }

        let Some(own_address) = self.peers.get(&self.node) else {
            return Err(invalid("peers", format!("add the address of {} itself", self.node)));
        };
        let mut owners = BTreeMap::new();
        for (node, address) in &self.peers {
            if *node != self.node {
                AddressError::check(address)
                    .map_err(|error| invalid("peers", error.to_string()))?;
            }
            if let Some(other) = owners.insert(address.trim(), node) {
                return Err(invalid("peers", format!("{other} and {node} have the same address")));
            }
        }

        let listen = self.listen.as_ref().unwrap_or(own_address).trim();
        // Port 0 is valid for a listener, but `AddressError::check` would reject it.
        let with_port = listen.strip_suffix(":0").map(|host| format!("{host}:1"));
        let key = if self.listen.is_some() { "listen" } else { "peers" };
        AddressError::check(with_port.as_deref().unwrap_or(listen))
            .map_err(|error| invalid(key, error.to_string()))?;
        Ok(listen)
    }
}

/// Implements serde. Pass `tls` to include that field; without it, the key `tls` is an error.
#[cfg(feature = "serde")]
macro_rules! serde_config {
    ($($tls:ident)?) => {
        quorate_core::serde_settings! {
            Config,
            defaults: Self::new(node, data, peers),
            check: |config: &Self| config.check("any-protocol").map(drop),
            required { node: NodeId, data: PathBuf, peers: BTreeMap<NodeId, String> }
            plain {
                creates_directory: bool,
                listen: Option<String>,
                cluster: String,
                max_requests: usize,
                accept_lost_records: bool,
                program: Option<u64>,
                $($tls: Option<crate::TlsConfig>,)?
            }
            skipped { has_trials, on_rollback, fork_remedy, rollback_records, part }
        }
    };
}

#[cfg(all(feature = "serde", feature = "tls"))]
serde_config!(tls);
#[cfg(all(feature = "serde", not(feature = "tls")))]
serde_config!();

/// Far more than any disk serves at once, and far below the limit of a semaphore.
const REQUESTS_MAX: usize = 1 << 20;
