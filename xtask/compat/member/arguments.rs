//! The command line. Its options are those of `kv node`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Parser;
use quorate::NodeId;

use crate::adapter::Result;

#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    pub(crate) entry_point: String,
    #[arg(long)]
    id: u64,
    #[arg(long, value_delimiter = ',', value_parser = parse_peer)]
    peers: Vec<(NodeId, String)>,
    #[arg(long, value_delimiter = ',')]
    founders: Vec<u64>,
    #[arg(long, conflicts_with = "founders")]
    joins: bool,
    /// The address of the line protocol.
    #[arg(long)]
    pub(crate) client: String,
    /// A directory, or the URL of a PostgreSQL database.
    #[arg(long)]
    pub(crate) data: String,
    /// Sets the field of this name in the settings of a hosted core.
    #[arg(long)]
    pub(crate) accept_lost_records: bool,
    /// Calls `recover_alone` before the start.
    #[arg(long)]
    pub(crate) recover: bool,
    /// Calls `restore` with this file before the start.
    #[cfg(not(feature = "only-0-1-0"))]
    #[arg(long)]
    pub(crate) restore: Option<String>,
    /// Turns `creates_directory` off.
    #[arg(long)]
    pub(crate) needs_directory: bool,
    /// Runs the entry point as a part. `peers` and `data` are then those of its host.
    #[arg(long)]
    pub(crate) on_host: bool,
    /// Sets the field of this name in the settings of the host.
    #[arg(long)]
    pub(crate) bootstrap: bool,
    /// Sets `data` in the settings of the part.
    #[arg(long)]
    pub(crate) part_data: Option<PathBuf>,
    /// Sets the field of this name in the settings of the part.
    #[arg(long, value_delimiter = ',', value_parser = parse_peer)]
    pub(crate) former_peers: Vec<(NodeId, String)>,
}

impl Arguments {
    pub(crate) const fn node(&self) -> NodeId {
        NodeId(self.id)
    }

    pub(crate) fn peers(&self) -> BTreeMap<NodeId, String> {
        self.peers.iter().cloned().collect()
    }

    /// Returns the settings of an entry point that runs Raft.
    pub(crate) fn raft_config(&self) -> quorate::Config {
        let mut config = quorate::Config::new(self.node(), &self.data, self.peers());
        config.founders = self.founders.iter().copied().map(NodeId).collect();
        #[cfg(feature = "unreleased")]
        if self.needs_directory {
            config.creates_directory = false;
        }
        config
    }
}

fn parse_peer(text: &str) -> Result<(NodeId, String)> {
    let (id, address) = text.split_once('=').ok_or("expected a peer such as 1=host:7101")?;
    Ok((NodeId(id.parse()?), address.to_owned()))
}
