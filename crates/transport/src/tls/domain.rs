//! Identities as exact DNS names below a domain. The documentation of `Tls::in_domain` has the
//! rules.

use std::sync::Arc;

use futures_rustls::pki_types::DnsName;
use quorate_core::NodeId;

use super::TlsError;

/// A domain in lower case, below which each node has a valid DNS name.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Domain(Arc<str>);

impl Domain {
    pub(super) fn parse(text: &str) -> Result<Self, TlsError> {
        let domain = Self(text.to_ascii_lowercase().into());
        let longest = domain.node_name(NodeId(u64::MAX));
        // Names in certificates have no final dot.
        if longest.ends_with('.') || DnsName::try_from(longest).is_err() {
            return Err(TlsError::Domain);
        }
        Ok(domain)
    }

    /// Returns the name that the certificate of `node` must have.
    pub(crate) fn node_name(&self, node: NodeId) -> String {
        format!("n{}.{}", node.0, self.0)
    }

    /// Returns the name that clients require of a server.
    pub(super) fn server_name(&self) -> String {
        format!("node.{}", self.0)
    }
}

/// Checks that `required` is among the `names` of a certificate. The error is the reason, in ASCII.
pub(crate) fn check_name(names: &[String], required: &str) -> Result<(), String> {
    let of_any_node = required.split_once('.').and_then(|(label, domain)| {
        label.strip_prefix('n')?.parse::<u64>().ok().map(|_| format!("any-node.{domain}"))
    });
    let is_enough =
        |name: &String| name == required || name == ANY_NAME || Some(name) == of_any_node.as_ref();
    if names.iter().any(is_enough) {
        return Ok(());
    }
    let found = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    Err(format!(
        "the certificate lacks the name {required}; its exact DNS names are: {found} \
         (wildcards and the common name do not count)"
    ))
}

/// Stands for the names of all nodes. Only `TlsConfig::identities` grants it, because the names
/// that are read from a certificate never contain a wildcard.
pub(super) const ANY_NAME: &str = "*";
