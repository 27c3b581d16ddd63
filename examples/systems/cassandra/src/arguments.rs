//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand, value_parser};
use quorate::TlsConfig;
use quorate_core::NodeId;
use quorate_systems::parse_id;

/// A store for the clients of Cassandra. Without arguments: three nodes with temporary data.
#[derive(Debug, Parser)]
#[command(name = "mini-cassandra", version, mut_arg("join", |join| join.hide(true)))]
#[command(mut_arg("listen", |listen| listen.help(LISTEN_HELP)))]
#[command(args_conflicts_with_subcommands = true)]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) common: quorate_systems::Arguments,
    #[command(flatten)]
    pub(crate) options: Options,
    /// Lets the schema and the ring change again after half of the nodes have lost their
    /// directories. Stop all nodes, and run this once at one that has its data.
    #[arg(long, requires = "data")]
    pub(crate) recover: bool,
    #[command(subcommand)]
    pub(crate) tool: Option<Tool>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Tool {
    /// Lists the nodes as Up or Down, and Normal, Joining or Leaving. Says what a move waits for.
    Status(Host),
    /// Moves the rows of a running node to the others. The node then ends.
    Decommission {
        #[arg(value_name = "ID", value_parser = parse_id)]
        node: NodeId,
        #[command(flatten)]
        at: Host,
    },
    /// Removes a dead node for good, and restores its rows from the other replicas.
    Removenode {
        #[arg(value_name = "ID", value_parser = parse_id)]
        node: NodeId,
        /// Continues although the node has the last copy of some rows.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        at: Host,
    },
    /// Takes back a join or a decommission that has not finished.
    Cancel(Host),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Host {
    /// The --listen address of any node.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9042")]
    pub(crate) host: String,
    /// The files of `quorate certs`, with admin.pem. With TLS, a change of the ring needs them.
    #[arg(long, value_name = "DIR", requires = "tls_domain")]
    tls_dir: Option<PathBuf>,
    /// The --domain that `quorate certs` was given.
    #[arg(long, value_name = "NAME", requires = "tls_dir")]
    tls_domain: Option<String>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// Nodes and directories with another name are refused.
    #[arg(long, value_name = "NAME", default_value = "mini-cassandra")]
    pub(crate) cluster_name: String,
    /// Joins the cluster of the nodes with these --listen addresses. --peers then needs only the
    /// address of this node.
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',', requires = "id")]
    pub(crate) seed: Vec<String>,
    /// Joins in place of this dead node, and takes over its tokens.
    #[arg(long, value_name = "ID", value_parser = parse_id, requires = "seed")]
    pub(crate) replace: Option<NodeId>,
    /// Replaces a node although it has the last copy of some rows.
    #[arg(long, requires = "replace")]
    pub(crate) accept_data_loss: bool,
    /// The time in which the replicas of a partition must answer. Raise it at all nodes for slow
    /// links or disks.
    #[arg(long = "request-timeout-ms", value_name = "MS", default_value = "2000")]
    #[arg(value_parser = parse_millis)]
    pub(crate) request_timeout: Duration,
    /// The time between two heartbeats. It should be above two round trips.
    #[arg(long = "gossip-interval-ms", value_name = "MS", default_value = "250")]
    #[arg(value_parser = parse_millis)]
    pub(crate) gossip_interval: Duration,
    /// The pause between searches for tombstones and expired cells.
    #[arg(long = "sweep-interval-ms", value_name = "MS", default_value = "60000")]
    #[arg(value_parser = parse_millis)]
    pub(crate) sweep_interval: Duration,
    /// The size at which the store of a node refuses to grow.
    #[arg(long, value_name = "MIB", default_value_t = 1024)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    pub(crate) max_store_mib: u32,
    /// Starts once from the readable records of damaged logs, and refills them from the other
    /// nodes. Deleted rows may RETURN, so prefer an empty directory if other replicas exist. The
    /// next start refuses this flag.
    #[arg(long)]
    pub(crate) accept_lost_records: bool,
    /// For tests: files in the directory of a node break its links and its disk.
    #[arg(long, hide = true)]
    pub(crate) faults: bool,
}

impl Tool {
    pub(crate) const fn at(&self) -> &Host {
        match self {
            Self::Status(at)
            | Self::Cancel(at)
            | Self::Decommission { at, .. }
            | Self::Removenode { at, .. } => at,
        }
    }
}

impl Host {
    /// Returns the certificate of the administrator.
    pub(crate) fn tls(&self) -> Option<TlsConfig> {
        let directory = self.tls_dir.as_ref()?;
        let [authority, certificate, key] =
            ["ca.pem", "admin.pem", "admin.key"].map(|name| directory.join(name));
        Some(TlsConfig::new(self.tls_domain.as_ref()?, authority, certificate, key))
    }
}

fn parse_millis(text: &str) -> Result<Duration, &'static str> {
    match text.parse() {
        Ok(millis @ 10..=3_600_000) => Ok(Duration::from_millis(millis)),
        _ => Err("pass a number of milliseconds from 10 to 3600000"),
    }
}

const LISTEN_HELP: &str =
    "The address for clients. Further nodes take the next IP addresses, with the same port";
