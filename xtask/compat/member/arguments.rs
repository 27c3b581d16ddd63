//! The command line. Its options are those of `kv node`.

use std::collections::BTreeMap;

use clap::Parser;
use quorate::{Host, NodeId, host};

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
    #[arg(long, value_delimiter = ',')]
    pub(crate) founders: Vec<u64>,
    #[arg(long, conflicts_with = "founders")]
    pub(crate) joins: bool,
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
    #[arg(long)]
    pub(crate) restore: Option<String>,
    /// Turns `creates_directory` off.
    #[arg(long)]
    pub(crate) needs_directory: bool,
    /// Runs the entry point as a part. `peers` and `data` are then those of its host.
    #[arg(long)]
    pub(crate) on_host: bool,
    /// Makes the first entry point the `main_part` of the host.
    #[arg(long)]
    pub(crate) main_part: bool,
    /// Ends after the restore, and starts nothing.
    #[arg(long)]
    pub(crate) only_restore: bool,
    /// Sets the field of this name in the settings of the host.
    #[arg(long)]
    pub(crate) bootstrap: bool,
}

impl Arguments {
    pub(crate) const fn node(&self) -> NodeId {
        NodeId(self.id)
    }

    pub(crate) fn peers(&self) -> BTreeMap<NodeId, String> {
        self.peers.iter().cloned().collect()
    }

    /// Returns the host and the name of the part, unless the entry point runs standalone.
    pub(crate) fn part(&self) -> Option<(&'static Host, &str)> {
        Some((crate::host::running()?, &self.part_name))
    }

    /// Returns the settings of a hosted core.
    pub(crate) fn core_config(&self) -> host::Config {
        let mut config = host::Config::new(self.node(), &self.data, self.peers());
        config.accept_lost_records = self.accept_lost_records;
        config.creates_directory = !self.needs_directory;
        config
    }

    /// Returns the settings of an entry point that runs Raft.
    pub(crate) fn raft_config(&self) -> quorate::Config {
        let mut config = quorate::Config::new(self.node(), &self.data, self.peers());
        config.founders = self.founders.iter().copied().map(NodeId).collect();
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
