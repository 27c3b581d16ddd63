//! Writes the address of a member in the form that the local socket can send to.

use std::net::{IpAddr, SocketAddr, SocketAddrV6};

/// The properties of the local socket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    /// The address to which the socket is bound.
    pub(super) local: SocketAddr,
    /// The interface for link-local addresses, which messages carry without one. 0 if unknown.
    scope: u32,
}

impl Route {
    /// Takes the scope from the first of the `known` addresses that has one.
    pub(super) fn new(local: SocketAddr, known: impl Iterator<Item = SocketAddr>) -> Self {
        let mut scopes = [local].into_iter().chain(known).map(|address| match address {
            SocketAddr::V4(_) => 0,
            SocketAddr::V6(address) => address.scope_id(),
        });
        Self { local, scope: scopes.find(|scope| *scope != 0).unwrap_or(0) }
    }

    /// Takes the scope from the `known` addresses, unless there is one already.
    pub(super) fn with_scope_of(self, known: impl Iterator<Item = SocketAddr>) -> Self {
        if self.scope == 0 { Self::new(self.local, known) } else { self }
    }

    /// Returns `None` if the socket has the wrong IP version, or the interface is unknown.
    pub(super) fn to(self, address: SocketAddr) -> Option<SocketAddr> {
        let port = address.port();
        let is_dual_stack = self.local.is_ipv6() && self.local.ip().is_unspecified();
        let ip = address.ip().to_canonical();
        if ip.is_ipv4() != self.local.ip().to_canonical().is_ipv4() && !is_dual_stack {
            return None;
        }
        match (ip, address) {
            // An IPv6 socket reaches an IPv4 address in its mapped form.
            (IpAddr::V4(ip), _) if self.local.is_ipv6() => Some((ip.to_ipv6_mapped(), port).into()),
            // A link-local address without an interface gets the known one.
            (IpAddr::V6(ip), SocketAddr::V6(address))
                if ip.is_unicast_link_local() && address.scope_id() == 0 =>
            {
                if self.scope == 0 {
                    return None;
                }
                Some(SocketAddrV6::new(ip, port, 0, self.scope).into())
            }
            (IpAddr::V6(_), _) => Some(address),
            // An IPv4 socket needs the plain form, even if the address was written as mapped.
            (IpAddr::V4(_), _) => Some((ip, port).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_get_the_form_of_the_socket() {
        let parse = |text: &str| text.parse::<SocketAddr>().expect("it is an address");
        for (local, address, expected) in [
            ("0.0.0.0:1", "10.0.0.2:7", Some("10.0.0.2:7")),
            ("0.0.0.0:1", "[::ffff:10.0.0.2]:7", Some("10.0.0.2:7")),
            ("0.0.0.0:1", "[fd00::2]:7", None),
            ("[::]:1", "10.0.0.2:7", Some("[::ffff:10.0.0.2]:7")),
            ("[::]:1", "[fd00::2]:7", Some("[fd00::2]:7")),
            ("[fd00::1]:1", "10.0.0.2:7", None),
            ("[::]:1", "[fe80::2]:7", None),
            ("[::]:1", "[fe80::2%4]:7", Some("[fe80::2%4]:7")),
            ("[fe80::1%3]:1", "[fe80::2]:7", Some("[fe80::2%3]:7")),
        ] {
            let route = Route::new(parse(local), [].into_iter());
            assert_eq!(route.to(parse(address)), expected.map(parse), "{local} to {address}");
        }
    }
}
