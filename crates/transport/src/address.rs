//! Reads the addresses of peers, as people write them.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use thiserror::Error;

/// A host and a port.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Address {
    /// A name or an IP address, without brackets. An IPv6 address may end with `%` and its zone.
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// The error for a text that is not of the form `host:port`. Its message says what to correct.
///
/// These addresses are valid:
///
/// ```text
/// 10.0.0.7:7100   db-2.internal:7100   [2001:db8::7]:7100   [fe80::1%eth0]:7100
/// ```
///
/// Spaces around an address are ignored. `[::ffff:10.0.0.7]` is `10.0.0.7`. Without brackets, the
/// number after the last colon is the port, as in the standard library: `::1:7100` is `[::1]:7100`.
///
/// URLs, port 0 and ambiguous numbers such as `10.0.0.010` are refused. A certificate names an IP
/// address without its zone, and a mapped IPv4 address in its plain form.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[error("the address `{address}` is wrong: {reason}")]
pub struct AddressError {
    /// Without a password.
    address: String,
    reason: &'static str,
}

/// The text that a user has given as an address. It is shown without the parts of a URL that may be
/// secret.
#[derive(Clone, Default, Eq, PartialEq)]
pub(crate) struct AddressText(pub(crate) String);

impl AddressError {
    /// Checks one address, or several with commas, without a lookup.
    ///
    /// # Errors
    ///
    /// The mistake in the first wrong address.
    pub fn check(addresses: &str) -> Result<(), Self> {
        let addresses = AddressText(addresses.to_owned());
        let mut items = addresses.items();
        Address::parse(items.next().unwrap_or_default())?;
        for item in items {
            Address::parse(item)?;
        }
        Ok(())
    }

    /// Returns the wrong address. The user, the password and the query of a URL are hidden.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the mistake, and how to correct it.
    #[must_use]
    pub const fn reason(&self) -> &'static str {
        self.reason
    }
}

impl Address {
    pub(crate) fn parse(text: &str) -> Result<Self, AddressError> {
        Self::from_trimmed(text.trim())
            .map_err(|reason| AddressError { address: redact(text), reason })
    }

    /// Returns the address of a socket, if the host needs no lookup.
    pub(crate) fn to_socket(&self) -> Option<SocketAddr> {
        self.to_string().parse().ok()
    }

    fn from_trimmed(text: &str) -> Result<Self, &'static str> {
        if text.contains(['/', '?']) {
            return Err("it is a URL or a path; write only host:port");
        }
        if text.contains('@') {
            return Err("it has a user name; write only host:port");
        }
        if text.contains(',') {
            return Err("it is a list; write one host:port");
        }
        if text.contains(char::is_whitespace) {
            return Err("it contains a space; write host:port");
        }
        let (host, port) = split(text);
        let host = read_host(host, text.starts_with('['))?;
        match port.parse() {
            Ok(port @ 1..) => Ok(Self { host, port }),
            _ => Err("it has no port between 1 and 65535; write host:port"),
        }
    }
}

impl AddressText {
    /// Returns the addresses of a list with commas. Empty items are skipped.
    pub(crate) fn items(&self) -> impl Iterator<Item = &str> {
        self.0.split(',').map(str::trim).filter(|item| !item.is_empty())
    }
}

/// Returns the host of an address without its brackets, and the text after the colon of the port.
pub(crate) fn split(address: &str) -> (&str, &str) {
    match address.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':').unwrap_or_default()),
        None => address.rsplit_once(':').unwrap_or((address, "")),
    }
}

/// Returns the IP address in `host`, without its zone. A mapped IPv4 address becomes a plain one.
pub(crate) fn ip(host: &str) -> Option<IpAddr> {
    let ip = host.split_once('%').map_or(host, |(ip, _)| ip);
    ip.parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

/// Hides the user, the password and the query of a URL.
pub(crate) fn redact(text: &str) -> String {
    let text = match text.rsplit_once('@') {
        Some((_, rest)) => format!("***@{rest}"),
        None => text.to_owned(),
    };
    match text.split_once('?') {
        Some((start, _)) => format!("{start}?***"),
        None => text,
    }
}

/// Returns `host` in the form that resolvers take.
fn read_host(host: &str, has_brackets: bool) -> Result<String, &'static str> {
    if host.is_empty() {
        return Err("it has no host; write host:port");
    }
    if has_brackets || host.contains(':') {
        return read_ipv6(host).ok_or(
            "an IPv6 address needs brackets and a port, and other hosts have no brackets or \
             colons; write [2001:db8::7]:7100 or host:port",
        );
    }
    if !host.chars().all(is_name_character) {
        return Err("a host has only ASCII letters, digits, dots, hyphens and underscores");
    }
    if is_misread_ipv4(host) {
        return Err("an IPv4 address has four numbers from 0 to 255, without leading zeros");
    }
    Ok(host.to_owned())
}

fn read_ipv6(host: &str) -> Option<String> {
    let ip = ip(host).filter(|_| host.contains(':'))?;
    let Some((_, zone)) = host.split_once('%') else { return Some(ip.to_string()) };
    // URLs write the percent sign as `%25`. A zone of digits only is the number of an interface.
    let zone = match zone.strip_prefix("25") {
        Some(name) if name.starts_with(char::is_alphabetic) => name,
        _ => zone,
    };
    let is_valid = ip.is_ipv6() && !zone.is_empty() && zone.chars().all(is_name_character);
    is_valid.then(|| format!("{ip}%{zone}"))
}

const fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '-' | '_')
}

/// Returns whether `host` has four numbers, but would not be dialed as it reads. Resolvers take
/// `010` for the octal number 8, and `10.0.0.256` for a name.
fn is_misread_ipv4(host: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    if host.split('.').count() != 4 || !host.split('.').all(is_number) {
        return false;
    }
    host.split('.').any(|part| match part.parse::<u8>() {
        Ok(number) => part.starts_with('0') && number >= 8,
        Err(_) => true,
    })
}

impl fmt::Debug for AddressText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&redact(&self.0), f)
    }
}

impl fmt::Display for AddressText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&redact(&self.0))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
