//! The settings that all hosted cores have.

use std::collections::BTreeMap;
use std::path::PathBuf;

use quorate_core::{NodeId, SplitMix64};
use quorate_transport::tcp::AddressError;
use quorate_wal::data_dir::{OnRollback, Place};

use crate::StartError;
use crate::host::Part;

/// The id, the directory and the peers of a node. Make it with [`Config::new`], and change single
/// fields.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this node.
    pub node: NodeId,
    /// The directory for the log.
    ///
    /// Its file `NODE` has the id, the protocol and the cluster, separated by spaces.
    pub data: PathBuf,
    /// Begins a new log if `data` is missing or empty. Turn it off after the first start, so that a
    /// mistyped path or an unmounted disk fails the start. Default: `true`.
    pub creates_directory: bool,
    /// The address of each node, including this one, such as `db-2.internal:7100`. Names are
    /// resolved at each attempt to connect.
    pub peers: BTreeMap<NodeId, String>,
    /// The address at which this node listens, such as `0.0.0.0:7100`. Default: that in `peers`.
    pub listen: Option<String>,
    /// The name of the cluster: up to 64 letters, digits, `.`, `-` and `_`. Directories and peers
    /// with another name are refused, so give each deployment its own. Default: `default`.
    pub cluster: String,
    /// The number of requests in progress. Further callers wait for their turn. More requests share
    /// a sync, and need more memory. Default: 1,024.
    pub max_requests: usize,
    /// Starts on an old copy of the directory, or on a log with corrupt or missing records,
    /// although the node may then have forgotten what it has acknowledged. Set it for one start, if
    /// the peers cannot refill an emptied directory.
    ///
    /// It also makes peers accept a new directory of this node, if they
    /// [pin](crate::Boot::pin_directories) directories. An interrupted write needs no such
    /// permission. Default: `false`.
    pub accept_lost_records: bool,
    /// Names the build of the program. While a peer has another one, typed handles check that it
    /// can read each write. Default: a hash of the executable, and 0 in a simulation.
    pub program: Option<u64>,
    /// Whether the handle answers trials.
    #[doc(hidden)]
    pub has_trials: bool,
    /// Each typed handle sets this itself.
    #[doc(hidden)]
    pub on_rollback: OnRollback,
    /// The remedy for a node that stands back after a fork. `None` if the core handles forks.
    #[doc(hidden)]
    pub fork_remedy: Option<&'static str>,
    /// For a core that repairs an old copy itself. A rebuild then keeps the log, and appends the
    /// record for the peer that has seen a later state.
    #[doc(hidden)]
    pub rollback_records: BTreeMap<NodeId, Vec<u8>>,
    /// Set on a host, which then has the port, the certificates and the disk.
    #[doc(hidden)]
    pub part: Option<Part>,
    /// Whether the node opens no socket.
    pub(crate) is_local: bool,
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
            is_local: false,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Returns the settings for a core that needs only a directory: node 1, without peers. It opens
    /// no socket, so no peer can notice an old copy of the directory.
    #[doc(hidden)]
    pub fn local(data: impl Into<PathBuf>) -> Self {
        Self { is_local: true, ..Self::new(NodeId(1), data, [(NodeId(1), "127.0.0.1:0")]) }
    }

    /// Returns a name such as `register-1-2-3`, for a `protocol` whose voters are the peers. Nodes
    /// with different voters could form two majorities, and with different names they refuse each
    /// other. A hash replaces ids that do not fit.
    #[must_use]
    pub fn name_with_peers(&self, protocol: &str) -> String {
        let ids: String = self.peers.keys().map(|node| format!("-{}", node.0)).collect();
        if protocol.len() + ids.len() <= NAME_BYTES_MAX {
            return format!("{protocol}{ids}");
        }
        let hash =
            self.peers.keys().fold(0, |hash, node| SplitMix64::new(hash ^ node.0).next_u64());
        format!("{protocol}-of-voters-{hash:016x}")
    }

    /// Returns the directory, which may be on a disk of the user.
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
            // The host has checked its addresses, and ignores this one.
            return Ok("0.0.0.0:0");
        }

        let Some(own) = self.peers.get(&self.node) else {
            return Err(invalid("peers", format!("add the address of {} itself", self.node)));
        };
        let mut owners = BTreeMap::new();
        for (node, address) in &self.peers {
            if *node != self.node {
                AddressError::check(address).map_err(|it| invalid("peers", it.to_string()))?;
            }
            if let Some(other) = owners.insert(address.trim(), node) {
                return Err(invalid("peers", format!("{other} and {node} have the same address")));
            }
        }
        let listen = self.listen.as_ref().unwrap_or(own).trim();
        // Only a listener may have the port 0.
        let with_port = listen.strip_suffix(":0").map(|host| format!("{host}:1"));
        let key = if self.listen.is_some() { "listen" } else { "peers" };
        AddressError::check(with_port.as_deref().unwrap_or(listen))
            .map_err(|error| invalid(key, error.to_string()))?;
        Ok(listen)
    }
}

/// Implements serde. The argument is the field `tls`. Builds without that field refuse its key.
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
            skipped { has_trials, on_rollback, fork_remedy, rollback_records, part, is_local }
        }
    };
}

#[cfg(all(feature = "serde", feature = "tls"))]
serde_config!(tls);
#[cfg(all(feature = "serde", not(feature = "tls")))]
serde_config!();

pub(crate) fn check_name(key: &'static str, name: &str) -> Result<(), StartError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let reason = format!("use 1 to {NAME_BYTES_MAX} letters, digits, `.`, `-` and `_`");
    Err(StartError::Invalid { key, reason })
}

/// Two names must fit into the hello of a connection.
const NAME_BYTES_MAX: usize = 64;

/// Far more than any disk serves at once, and far below the limit of a semaphore.
const REQUESTS_MAX: usize = 1 << 20;
