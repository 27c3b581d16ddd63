//! The command line. Its options are those of `kv node`.

use clap::Parser;
use quorate::host::Founding;
use quorate::{Config, Host, NodeId};

use crate::adapter::Result;

#[derive(Clone, Debug, Parser)]
pub(crate) struct Arguments {
    /// Several entry points need a host. Their parts have their names.
    #[arg(value_delimiter = ',', num_args = 1, required = true)]
    pub(crate) entry_points: Vec<String>,
    #[arg(skip = "table")]
    pub(crate) part_name: String,
    #[arg(long)]
    id: u64,
    #[arg(long, value_delimiter = ',', value_parser = parse_peer)]
    peers: Vec<(NodeId, String)>,
    /// The address of the line protocol.
    #[arg(long)]
    pub(crate) client: String,
    /// A directory, or the URL of a PostgreSQL database.
    #[arg(long)]
    pub(crate) data: String,
    /// Accepts that the first entry point has lost data, before the start.
    #[arg(long)]
    pub(crate) accept_lost_records: bool,
    /// Calls `recover_alone` before the start.
    #[arg(long)]
    pub(crate) recover: bool,
    /// Calls `restore` with this file before the start.
    #[arg(long)]
    pub(crate) restore: Option<String>,
    /// Keeps a node without a host from founding a cluster.
    #[arg(long)]
    needs_init: bool,
    /// Runs the entry point as a part. `peers` and `data` are then those of its host.
    #[arg(long)]
    pub(crate) on_host: bool,
    /// Ends after the restore, and starts nothing.
    #[arg(long)]
    pub(crate) only_restore: bool,
    /// Lets the host found a cluster.
    #[arg(long)]
    bootstrap: bool,
}

impl Arguments {
    pub(crate) const fn node(&self) -> NodeId {
        NodeId(self.id)
    }

    /// Returns the host and the name of the part, unless the entry point runs standalone.
    pub(crate) fn part(&self) -> Option<(&'static Host, &str)> {
        Some((crate::host::running()?, &self.part_name))
    }

    pub(crate) fn config(&self) -> Config {
        let mut config = Config::new(self.node(), &self.data, self.peers.clone());
        if self.needs_init || (self.on_host && !self.bootstrap) {
            config.founding = Founding::ByInit;
        }
        config
    }
}

fn parse_peer(text: &str) -> Result<(NodeId, String)> {
    let (id, address) = text.split_once('=').ok_or("expected a peer such as 1=host:7101")?;
    Ok((NodeId(id.parse()?), address.to_owned()))
}
