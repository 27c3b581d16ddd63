//! Finds the address of a client behind trusted proxies.

use std::net::IpAddr;
use std::str::FromStr;

use http::HeaderMap;
use ipnet::IpNet;
use thiserror::Error;

use crate::rate::{ClientKey, DEFAULT_IPV6_PREFIX};

/// The proxies in front of a server, whose `X-Forwarded-For` is believed. The default has none.
///
/// Each proxy appends the address of its caller to that header, and a client can put anything
/// before it. The client is therefore the last address that is not of a trusted proxy. If that
/// entry is no address, such as `unknown`, the proxy that has written it counts as the client.
///
/// # Examples
///
/// ```
/// use http::HeaderMap;
/// use quorate_resilience::http::Proxies;
///
/// let proxies: Proxies = "10.0.0.0/8, fd00::/8".parse()?;
/// let mut headers = HeaderMap::new();
/// headers.insert("x-forwarded-for", "192.0.2.66, 198.51.100.7".parse()?);
///
/// let behind_proxy = proxies.client("10.1.2.3".parse()?, &headers);
/// assert_eq!(behind_proxy.to_string(), "198.51.100.7");
/// let direct = proxies.client("203.0.113.9".parse()?, &headers);
/// assert_eq!(direct.to_string(), "203.0.113.9"); // its header is ignored
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "X-Forwarded-For")]
#[derive(Clone, Debug)]
pub struct Proxies {
    trusted: Vec<IpNet>,
    ipv6_prefix: u8,
}

/// An entry in a list of proxies is neither an address nor a network.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("proxy number {position} is malformed: write an IP address, or a network as 10.0.0.0/8")]
#[non_exhaustive]
pub struct ParseProxiesError {
    /// The place of the entry in the list, from 1.
    pub position: usize,
}

impl Proxies {
    /// Sets how many bits of an IPv6 address tell clients apart. Default: 64.
    #[must_use]
    pub fn ipv6_prefix(self, bits: u8) -> Self {
        Self { ipv6_prefix: bits, ..self }
    }

    /// Returns the key of the client whose request has these `headers`. `peer` is the address at
    /// the other end of the connection.
    #[must_use]
    pub fn client(&self, peer: IpAddr, headers: &HeaderMap) -> ClientKey {
        // Split bytes, because the part that the client has written need not be text.
        let lines = headers.get_all("x-forwarded-for").into_iter().rev();
        let entries = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let mut callers = entries.map(<[u8]>::trim_ascii).filter(|entry| !entry.is_empty());

        let mut client = peer;
        while self.trusts(client)
            && let Some(caller) = callers.next().and_then(parse_address)
        {
            client = caller;
        }
        ClientKey::with_prefix(client, self.ipv6_prefix)
    }

    fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|network| network.contains(&address.to_canonical()))
    }
}

impl Default for Proxies {
    fn default() -> Self {
        Self { trusted: Vec::new(), ipv6_prefix: DEFAULT_IPV6_PREFIX }
    }
}

/// Reads addresses and networks, with commas or white space between them.
impl FromStr for Proxies {
    type Err = ParseProxiesError;

    fn from_str(list: &str) -> Result<Self, ParseProxiesError> {
        let mut proxies = Self::default();
        let entries = list.split([',', '\u{feff}']).flat_map(str::split_whitespace);
        for (position, entry) in (1..).zip(entries) {
            let network = entry.parse().or_else(|_| entry.parse::<IpAddr>().map(IpNet::from));
            let network = network.map_err(|_| ParseProxiesError { position })?;
            proxies.trusted.push(canonical(network));
        }
        Ok(proxies)
    }
}

/// Writes an IPv4 network that is mapped into IPv6 as an IPv4 network.
fn canonical(network: IpNet) -> IpNet {
    let IpNet::V6(mapped) = network else { return network };
    match (mapped.addr().to_ipv4_mapped(), mapped.prefix_len().checked_sub(96)) {
        (Some(address), Some(bits)) => IpNet::new_assert(address.into(), bits),
        _ => network,
    }
}

/// Some proxies write the port too, with or without brackets around an IPv6 address.
fn parse_address(entry: &[u8]) -> Option<IpAddr> {
    let entry = str::from_utf8(entry).ok()?;
    let parse = |address: &str| address.trim_matches(['[', ']']).parse().ok();
    parse(entry).or_else(|| {
        let (address, port) = entry.rsplit_once(':')?;
        port.parse::<u16>().ok()?;
        parse(address)
    })
}
