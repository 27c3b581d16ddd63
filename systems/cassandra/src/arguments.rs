//! The command line.

use std::time::Duration;

use clap::{Parser, value_parser};

/// A store for the clients of Cassandra. Without arguments: three nodes with temporary data.
#[derive(Debug, Parser)]
#[command(name = "mini-cassandra", version, mut_arg("join", |join| join.hide(true)))]
#[command(mut_arg("listen", |listen| listen.help(LISTEN_HELP)))]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) common: quorate_systems::Arguments,
    #[command(flatten)]
    pub(crate) options: Options,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// Nodes and directories with another name are refused.
    #[arg(long, value_name = "NAME", default_value = "mini-cassandra")]
    pub(crate) cluster_name: String,
    /// The port for forwarded requests, at this node's host in --peers. Default: a free one.
    #[arg(long, value_name = "PORT", requires = "id")]
    pub(crate) forward_port: Option<u16>,
    /// The time in which the replicas of a partition must answer. Raise it at all nodes for slow
    /// links or disks.
    #[arg(long = "request-timeout-ms", value_name = "MS", default_value = "2000")]
    #[arg(value_parser = parse_millis)]
    pub(crate) request_timeout: Duration,
    /// The time between two probes of gossip. It should be above two round trips.
    #[arg(long = "gossip-interval-ms", value_name = "MS", default_value = "250")]
    #[arg(value_parser = parse_millis)]
    pub(crate) gossip_interval: Duration,
    /// The pause between searches for tombstones, expired cells and rows of dropped tables.
    #[arg(long = "sweep-interval-ms", value_name = "MS", default_value = "60000")]
    #[arg(value_parser = parse_millis)]
    pub(crate) sweep_interval: Duration,
    /// The size at which the store of one set of replicas refuses to grow.
    #[arg(long, value_name = "MIB", default_value_t = 1024)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    pub(crate) max_store_mib: u32,
    /// Starts once from the readable records of damaged logs, and refills them from the other
    /// nodes. Deleted rows may RETURN, so prefer an empty directory if other replicas exist.
    #[arg(long)]
    pub(crate) accept_lost_records: bool,
    /// For tests: files in the directory of a node break its links and its disk.
    #[arg(long, hide = true)]
    pub(crate) faults: bool,
}

fn parse_millis(text: &str) -> Result<Duration, &'static str> {
    match text.parse() {
        Ok(millis @ 10..=3_600_000) => Ok(Duration::from_millis(millis)),
        _ => Err("pass a number of milliseconds from 10 to 3600000"),
    }
}

const LISTEN_HELP: &str =
    "The address for clients. Further nodes take the next IP addresses, with the same port";
