//! The key of a rate limit for the address of a client.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The network from which a client calls: an IPv4 address, or a prefix of IPv6 addresses.
///
/// One IPv6 client can use every address of a /64, so a limit for each address would not bind it.
/// Behind a proxy, get the key from `http::Proxies`.
///
/// # Examples
///
/// ```
/// use std::net::IpAddr;
///
/// use quorate_resilience::KeyedRateLimiter;
/// use quorate_resilience::rate::ClientKey;
///
/// let limiter = KeyedRateLimiter::per_minute(1);
/// let client = |address: &str| address.parse::<IpAddr>().map(ClientKey::from);
/// assert!(limiter.check(client("2001:db8::1")?).is_ok());
/// assert!(limiter.check(client("2001:db8::2")?).is_err());
/// # Ok::<(), std::net::AddrParseError>(())
/// ```
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ClientKey([u8; 16]);

impl ClientKey {
    /// Returns the key of `address`, of which the first `ipv6_prefix` bits count if it is IPv6.
    /// `from` takes 64 bits. Many providers give each customer a prefix of 56 bits.
    #[must_use]
    pub fn with_prefix(address: IpAddr, ipv6_prefix: u8) -> Self {
        let network = match unwrap_ipv4(address) {
            IpAddr::V4(address) => address.to_ipv6_mapped(),
            IpAddr::V6(address) => {
                let host_bits = u128::MAX.checked_shr(ipv6_prefix.into()).unwrap_or(0);
                Ipv6Addr::from_bits(address.to_bits() & !host_bits)
            }
        };
        Self(network.octets())
    }
}

impl From<IpAddr> for ClientKey {
    fn from(address: IpAddr) -> Self {
        Self::with_prefix(address, DEFAULT_IPV6_PREFIX)
    }
}

/// Ignores the port, which changes with each connection.
impl From<SocketAddr> for ClientKey {
    fn from(address: SocketAddr) -> Self {
        address.ip().into()
    }
}

/// The key for a [`SharedLimiter`](crate::SharedLimiter).
impl AsRef<[u8]> for ClientKey {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for ClientKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientKey({self})")
    }
}

/// Shows the first address of the network.
impl fmt::Display for ClientKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Ipv6Addr::from(self.0).to_canonical().fmt(f)
    }
}

/// Returns the IPv4 address inside of an IPv6 one. All IPv4 clients of a dual-stack socket, or of a
/// translator (RFC 6052), would otherwise have one prefix.
fn unwrap_ipv4(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) if address.segments().starts_with(&NAT64) => {
            let [.., a, b, c, d] = address.octets();
            Ipv4Addr::new(a, b, c, d).into()
        }
        _ => address.to_canonical(),
    }
}

pub(crate) const DEFAULT_IPV6_PREFIX: u8 = 64;

/// `64:ff9b::/96`.
const NAT64: [u16; 6] = [0x64, 0xff9b, 0, 0, 0, 0];
