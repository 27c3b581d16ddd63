//! Finds a node that listens on loopback by mistake.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use quorate_core::NodeId;

/// Returns a warning if the address of `node` has resolved to the loopback address `local`, while
/// some of its `peers` are elsewhere. Many systems resolve their own name in this way.
#[doc(hidden)]
#[must_use]
pub fn loopback_warning(
    node: NodeId,
    peers: &BTreeMap<NodeId, String>,
    local: SocketAddr,
) -> Option<String> {
    let own = peers.get(&node)?;
    let is_elsewhere = |peer: &String| host(peer) != host(own) && !is_loopback(host(peer));
    if !local.ip().is_loopback() || !peers.values().any(is_elsewhere) {
        return None;
    }
    Some(format!(
        "this machine resolves `{own}` to {local}, which other machines cannot reach: set \
         `listen`, for example to 0.0.0.0:{}",
        local.port()
    ))
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim()
}

fn is_loopback(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.is_loopback())
}
