//! Finds mistakes in addresses, which would otherwise look like peers that are down.

use std::net::{IpAddr, SocketAddr};

use crate::config::Config;
use crate::error::StartError;

/// Returns what is wrong with `addresses`: one `host:port`, or several with commas.
pub(crate) fn mistake(addresses: &str) -> Option<&'static str> {
    addresses.split(',').find_map(|address| {
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        if address.contains('/') {
            Some("it is a URL or a path; write only host:port")
        } else if address.contains(char::is_whitespace) {
            Some("it contains a space; write host:port")
        } else if host.is_empty() {
            Some("it has no host; write host:port")
        } else if port.parse::<u16>().is_err() {
            Some("it has no port between 1 and 65535; write host:port")
        } else {
            None
        }
    })
}

/// Checks the addresses of the other founders, without which no cluster is founded.
pub(crate) fn check_founders(config: &Config) -> Result<(), StartError> {
    let others = config.peers.iter().filter(|(node, _)| **node != config.node);
    for (node, address) in others.filter(|(node, _)| config.founders.contains(node)) {
        if let Some(reason) = mistake(address) {
            return Err(StartError::Address { node: *node, address: address.clone(), reason });
        }
    }
    Ok(())
}

/// Returns the likely mistakes of a node that listens at `local`. They are no errors, because the
/// cluster may not need the addresses concerned.
pub(crate) fn warnings(config: &Config, local: SocketAddr) -> Vec<String> {
    let mut warnings = Vec::new();
    for (node, address) in &config.peers {
        if let Some(reason) = mistake(address) {
            warnings.push(format!("the address `{address}` of {node} is wrong: {reason}"));
        }
        if let Some((other, _)) = config.peers.range(..node).find(|(_, it)| *it == address) {
            warnings.push(format!("{other} and {node} have the same address, `{address}`"));
        }
    }
    for founder in config.founders.iter().filter(|it| !config.peers.contains_key(it)) {
        warnings.push(format!("`peers` has no address for the founder {founder}"));
    }
    if let Some(own) = config.peers.get(&config.node)
        && config.listen.is_none()
        && local.ip().is_loopback()
        && config.peers.values().any(|it| host(it) != host(own) && !is_loopback(host(it)))
    {
        warnings.push(format!(
            "this machine resolves `{own}` to {local}, which other machines cannot reach: set \
             `listen`, for example to 0.0.0.0:{}",
            local.port()
        ));
    }
    warnings
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

fn is_loopback(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use quorate_core::NodeId;

    use super::*;

    #[test]
    fn addresses_need_a_host_and_a_port() {
        for good in ["10.0.0.7:7100", "db-2.internal:7100", "[::1]:7100", "a:1,b:2"] {
            assert_eq!(mistake(good), None, "{good}");
        }
        for bad in ["", "b", "127.0.0.1", "[::1]", "http://b:7100", ":7100", "b:70000", " b:1"] {
            assert!(mistake(bad).is_some(), "{bad}");
        }
    }

    #[test]
    fn a_name_that_resolves_to_loopback_gets_a_warning_if_peers_are_elsewhere() {
        let warnings_for = |other: &str, local: &str| {
            let config = Config::new(NodeId(1), "", [(NodeId(1), "a:1"), (NodeId(2), other)]);
            warnings(&config, local.parse().expect("it is an address"))
        };
        assert!(warnings_for("b:1", "127.0.1.1:1")[0].contains("resolves `a:1` to 127.0.1.1:1"));
        for (other, local) in
            [("b:1", "10.0.0.1:1"), ("a:2", "127.0.1.1:1"), ("[::1]:2", "[::1]:1")]
        {
            assert_eq!(warnings_for(other, local), [""; 0]);
        }
    }
}
