//! The settings of the nodes of a test.

use quorate::host::Config;
use quorate::{HostConfig, NodeId};
use quorate_harness::Site;

/// Returns the settings of the node `id`, whose peers are `among`.
pub(crate) fn node_config(site: &Site, id: u64, among: &[u64]) -> Config {
    let peers = among.iter().map(|peer| (NodeId(*peer), site.address(*peer)));
    Config::new(NodeId(id), site.directory(id), peers)
}

/// Returns the settings for the first start of the host `id`, whose peers are `among`.
pub(crate) fn host_config(site: &Site, id: u64, among: &[u64]) -> HostConfig {
    let Config { node, data, peers, .. } = node_config(site, id, among);
    let mut config = HostConfig::new(node, data, peers);
    config.bootstrap = true;
    config
}
