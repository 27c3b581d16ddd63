//! The configuration of a node.

pub(crate) mod addresses;
mod error;
mod part;
mod security;
#[cfg(feature = "toml")]
pub(crate) mod settings;
mod tuning;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use quorate_consensus::raft;
use quorate_core::NodeId;

use crate::server::Part;

pub use error::ConfigError;

/// The configuration of a [`Node`](crate::Node). Make it with [`Config::new`], and change single
/// fields.
///
/// All nodes need the same `founders`, timeouts, intervals, `lease_reads` and `max_command_bytes`.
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
/// config.request_timeout = Duration::from_secs(3);
///
/// assert_eq!(config.peers[&NodeId(2)], "db-2.internal:7100");
/// assert_eq!(config.founders.len(), 3);
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// This node. Its number must never be given to another machine.
    pub node: NodeId,
    /// The directory with the data of this node. Beside the log, it may have these files:
    ///
    /// | file | content |
    /// |---|---|
    /// | `NODE` | the node whose log is in the directory, such as `n1` |
    /// | `DIRECTORIES` | the numbers by which members recognize the former directories of a node |
    /// | `HISTORY` | the starts of this node, and how far its peers have synced their logs |
    /// | `set-aside-1/` | the files of an old copy, from before a rebuild; delete it when done |
    /// | `RESERVE` | holds up to 16 MiB, which a start on a full disk frees |
    /// | `REJOIN` | exists if the directory has ever lost its log, and prevents a bootstrap |
    /// | `REPLACED` | exists if the cluster was recovered without this node |
    /// | `YIELDED` | exists if this node had a second cluster, which gave way to the working one |
    /// | `RESTORING` | exists until a [`restore`](crate::restore) has finished |
    /// | `APPLIED` | the greatest index that the node had applied when it ended |
    /// | `SKIP` | one `index@term` in each line: the entries that the operator wants to skip |
    /// | `SHARDS` | exists if the node is one of `quorate-shards` |
    /// | `STORE` | exists if the state is on disk, in the files of its store |
    /// | `RESTORED`, `RECOVERING` | a restore or a recovery of such a state, until the next start |
    pub data: PathBuf,
    /// Begins a new log if `data` is missing or empty. Turn it off after the first start, so that a
    /// mistyped path or an unmounted disk fails the start. Default: `true`.
    pub creates_directory: bool,
    /// The addresses of all nodes, including this one: `10.0.0.7:7100`, or a name such as
    /// `db-2.internal:7100`.
    pub peers: BTreeMap<NodeId, String>,
    /// The first members of the cluster. Default: all peers. At the first start, all of them must
    /// run, with the same initial members. A node with data ignores this field. The bootstrap takes
    /// an election timeout.
    ///
    /// If it is empty, the node never bootstraps a cluster: it waits until it is
    /// [added](crate::Node::add). This is the safest setting: see
    /// [`found_alone`](crate::found_alone).
    pub founders: BTreeSet<NodeId>,
    /// The address at which this node listens. Default: its own entry in `peers`. Set it if the
    /// address is another one inside a container.
    pub listen: Option<String>,
    /// The address at which this node answers [`Client`](crate::Client)s. Default: none, so the
    /// port stays closed.
    pub client_address: Option<String>,
    /// Whether clients without TLS may call from other machines. They have all rights, so set this
    /// only in a private network. Default: no, so `client_address` must be on loopback.
    pub trusts_network: bool,
    /// The address for `/metrics`, `/livez` and `/readyz`. It needs the feature `http`. The port
    /// has no TLS, and shows no commands. Default: none, so the port stays closed.
    pub http_address: Option<String>,
    /// The certificates for mutual TLS on both ports. Default: none, so anyone who reaches a port
    /// can write.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::TlsConfig>,
    /// The name of the cluster. A node that sets it refuses directories and clusters with another
    /// name. All initial members need the same one. Default: none.
    ///
    /// Clusters do not need names to stay apart, because each one has a random
    /// [identity](crate::Status::identity). A name also keeps an empty node from joining the wrong
    /// cluster.
    pub cluster: Option<u64>,
    /// How long a request waits for a leader. Default: 10 s.
    pub request_timeout: Duration,
    /// The number of open requests at this node. Default: 4096.
    pub max_requests: usize,
    /// How long a node waits for its leader before it campaigns. Default: 1 to 2 s. See
    /// [`raft::Config::election_timeout`].
    pub election_timeout: Range<Duration>,
    /// The time between heartbeats of a leader. Default: 150 ms.
    pub heartbeat_interval: Duration,
    /// Whether reads at the leader rely on clocks, and then need no message. Default: no. See
    /// [`raft::Config::lease_reads`].
    pub lease_reads: bool,
    /// The size of the longest command. Default: 1 MiB. At most 4 MiB, because a long message
    /// delays heartbeats.
    pub max_command_bytes: usize,
    /// The version of the program. Default: a hash of the executable and of the name of the state.
    ///
    /// While the binaries of the members differ, each command takes a further round trip, snapshots
    /// are postponed, and states are not compared. Set this field if the nodes always run different
    /// builds, such as for two processor types, and change it with each change of the state.
    pub program: Option<u64>,
    /// The time after which the nodes compare their states again, if there were writes. They also
    /// do so after each start of a member. Each check clones the state. Default: 1 hour.
    ///
    /// ```text
    /// leader       appends an entry that marks the check
    /// every node   clones its state at this entry, and computes a fingerprint
    /// members      exchange their fingerprints
    /// ```
    ///
    /// A node that differs from a majority of the voters stops as
    /// [`Diverged`](crate::StopError::Diverged). The others write a snapshot and drop their logs,
    /// so that the node receives their state once its directory is emptied.
    ///
    /// The order of a list is compared, but not that of a set or a map.
    pub check_interval: Duration,
    /// The rate at which this node copies a state on disk from its leader, at least 1 KiB. It must
    /// exceed that of the writes. High values slow the leader down. Default: 100 MiB.
    pub copy_bytes_per_second: usize,
    /// Only for `quorate-shards`: the rack or data center of this node, in at most 255 bytes. The
    /// replicas of a range are in as many zones as possible. Default: none, a zone of its own.
    pub zone: Option<String>,
    /// Only for `quorate-shards`: how long a node may be silent before its replicas are replaced.
    /// It should exceed the time of a restart. Default: 5 minutes.
    pub replace_after: Duration,
    /// Only for `quorate-shards`: the size above which a range of an ordered layout splits. Large
    /// ranges move slowly, and small ones cost memory. Neighbors merge only below half of it.
    /// Default: 128 MiB.
    pub max_range_bytes: usize,
    /// Only for `quorate-shards`: the requests in a second above which a range of an ordered
    /// layout splits, after 10 such seconds. Default: 2,500.
    pub max_range_rate: usize,
    /// Set if the node runs on a host.
    pub(crate) part: Option<Part>,
}

impl Config {
    /// Makes the default configuration of `node`, with its data in the directory `data`.
    pub fn new(
        node: NodeId,
        data: impl Into<PathBuf>,
        peers: impl IntoIterator<Item = (NodeId, impl ToString)>,
    ) -> Self {
        let peers: BTreeMap<_, _> =
            peers.into_iter().map(|(node, address)| (node, address.to_string())).collect();
        let raft = raft::Config::new(node);
        Self {
            node,
            data: data.into(),
            creates_directory: true,
            founders: peers.keys().copied().collect(),
            peers,
            listen: None,
            client_address: None,
            trusts_network: false,
            http_address: None,
            #[cfg(feature = "tls")]
            tls: None,
            cluster: None,
            request_timeout: Duration::from_secs(10),
            max_requests: 4096,
            election_timeout: raft.election_timeout,
            heartbeat_interval: raft.heartbeat_interval,
            lease_reads: raft.lease_reads,
            max_command_bytes: raft.max_proposal_bytes,
            program: None,
            check_interval: Duration::from_secs(3600),
            copy_bytes_per_second: 100 << 20,
            zone: None,
            replace_after: Duration::from_secs(300),
            max_range_bytes: 128 << 20,
            max_range_rate: 2500,
            part: None,
        }
    }

    /// Returns the configuration of Raft.
    pub(crate) fn raft(&self) -> raft::Config {
        let mut raft = raft::Config::new(self.node);
        raft.election_timeout = self.election_timeout.clone();
        raft.heartbeat_interval = self.heartbeat_interval;
        raft.lease_reads = self.lease_reads;
        // An entry also names its request.
        raft.max_proposal_bytes = self.allowed_command_bytes() + 2048;
        // A node also has reads of its own.
        raft.max_pending_reads = self.max_requests.saturating_add(8);
        raft
    }

    pub(crate) fn allowed_command_bytes(&self) -> usize {
        self.max_command_bytes.min(COMMAND_BYTES_MAX)
    }

    /// Returns the identity that version 1 of the formats gave a new cluster.
    pub(crate) fn identity(&self) -> u64 {
        if let Some(cluster) = self.cluster {
            return cluster;
        }
        // The text is part of the format, including the `Debug` form of the address.
        let mut hash = FNV_BASIS;
        for node in &self.founders {
            let address = self.peers.get(node);
            for byte in format!("{node}={address:?};").bytes() {
                hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
            }
        }
        hash
    }
}

pub(crate) const COMMAND_BYTES_MAX: usize = 4 << 20;

/// The constants of the hash FNV-1a.
const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;
