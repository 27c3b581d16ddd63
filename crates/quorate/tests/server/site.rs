//! The settings of the nodes of a test.

use std::path::PathBuf;

use quorate::host::Config;
use quorate::{Host, NodeId};
use quorate_harness::Site;

/// Returns the settings of the node `id`, whose peers are `among`.
pub(crate) fn node_config(site: &Site, id: u64, among: &[u64]) -> Config {
    let peers = among.iter().map(|peer| (NodeId(*peer), site.address(*peer)));
    Config::new(NodeId(id), site.directory(id), peers)
}

/// Returns the directory of the part that `start` opens.
pub(crate) fn part_of(config: &Config) -> PathBuf {
    config.data.join("main")
}

/// Lets the next start of a stopped node accept that it has lost records.
pub(crate) fn accept_loss(config: &Config) {
    Host::builder(config.clone()).recover(None, &[]).unwrap();
}
