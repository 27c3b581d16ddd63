//! Finds mistakes in addresses, which would otherwise look like peers that are down.

use std::net::SocketAddr;

use quorate_transport::tcp::loopback_warning;

use crate::engine::config::Config;
use crate::engine::error::StartError;
use crate::engine::node::start::{PROTOCOL, SHARDED_PROTOCOL};

/// Explains the `cause` of a failed dial that has reached another kind of port: that for HTTP, or
/// that for `others`. The transport only knows that the first bytes are wrong.
pub(crate) fn explain_other_port(cause: String, others: &str) -> String {
    let http = format!("a frame has {} bytes", u32::from_le_bytes(*b"HTTP"));
    let names = |protocol: u64| cause.contains(&format!("{protocol:#x}"));
    if names(PROTOCOL) && names(SHARDED_PROTOCOL) {
        "one of the two nodes is sharded, and the other is not".to_owned()
    } else if names(PROTOCOL) || names(SHARDED_PROTOCOL) {
        format!("this port is for {others}, or belongs to another program")
    } else if cause.contains("ended after 5 bytes of a frame") {
        // A host refuses with `QRTH` and one more byte, which is less than the head of a frame.
        format!("this port belongs to a host: {AT_HOST_REMEDY}")
    } else if cause.contains("the peer does not use TLS") {
        // TLS hides the first bytes of the answer.
        format!("{cause}; or this port belongs to a host: {AT_HOST_REMEDY}")
    } else if cause.contains(&http) {
        "this port is for HTTP".to_owned()
    } else {
        cause
    }
}

/// Checks the addresses of the other initial members, without which no cluster is bootstrapped.
pub(crate) fn check_founders(config: &Config) -> Result<(), StartError> {
    if is_checked_by_host(config) {
        return Ok(());
    }
    for (node, address) in &config.peers {
        if *node == config.node || !config.founders.contains(node) {
            continue;
        }
        if let Err(error) = config.check_address(address) {
            let address = error.address().to_owned();
            return Err(StartError::Address { node: *node, address, reason: error.reason() });
        }
    }
    Ok(())
}

/// Returns the likely mistakes of a node that listens at `local`. They are no errors, because the
/// cluster may not need the addresses concerned.
pub(crate) fn warnings(config: &Config, local: SocketAddr) -> Vec<String> {
    let mut warnings = Vec::new();
    if is_checked_by_host(config) {
        return warnings;
    }

    for (node, address) in &config.peers {
        // A node that no peer dials may leave its port to the system.
        let has_any_port = *node == config.node && address.trim_end().ends_with(":0");
        if let Err(error) = config.check_address(address)
            && !has_any_port
        {
            let address = error.address();
            let reason = error.reason();
            warnings.push(format!("the address `{address}` of {node} is wrong: {reason}"));
        } else if let Some((other, _)) = config.peers.range(..node).find(|(_, it)| *it == address) {
            warnings.push(format!("{other} and {node} have the same address, `{address}`"));
        }
    }
    for founder in config.founders.iter().filter(|it| !config.peers.contains_key(it)) {
        warnings.push(format!("`peers` has no address for the initial member {founder}"));
    }

    // A host has its own warning about its port.
    if config.listen.is_none() && config.part.is_none() {
        warnings.extend(loopback_warning(config.node, &config.peers, local));
    }
    warnings
}

fn is_checked_by_host(config: &Config) -> bool {
    config.part.as_ref().is_some_and(|part| !part.is_main())
}

const AT_HOST_REMEDY: &str = "a client must set `part`, and a node without a host must dial the \
                              address in the part's `former_peers`";

#[cfg(test)]
mod tests {
    use quorate_core::NodeId;

    use super::*;

    #[test]
    fn founders_need_a_host_and_a_port_and_no_error_has_a_password() {
        let check = |other: &str| {
            let config = Config::new(NodeId(1), "", [(NodeId(1), "a:0"), (NodeId(2), other)]);
            let warnings = warnings(&config, ([10, 0, 0, 1], 1).into());
            assert!(!warnings.concat().contains("secret"), "{warnings:?}");
            let checked = check_founders(&config).map_err(|error| format!("{error} {error:?}"));
            assert_eq!(warnings.is_empty(), checked.is_ok(), "{other}");
            checked
        };
        for good in ["10.0.0.7:7100", "db-2.internal:7100", "[::1]:7100", "a:1, b:2", " b:1 "] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in ["", "b", "[::1]", "::1", "http://u:secret@b:7100", ":7100", "b:0", "b:70000"] {
            assert!(check(bad).is_err_and(|error| !error.contains("secret")), "{bad}");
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
