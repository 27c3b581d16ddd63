//! The URL of a port, as the flags and the member list of etcd have it.

use std::fmt;
use std::str::FromStr;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Url {
    pub(crate) has_tls: bool,
    /// `HOST:PORT`.
    pub(crate) address: String,
}

impl Url {
    pub(crate) fn plain(address: &str) -> Self {
        Self { has_tls: false, address: address.to_owned() }
    }
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = "pass a URL with a host and a port, such as https://10.0.0.1:2380";
        let (has_tls, address) = match text.trim().split_once("://") {
            Some(("http", address)) => (false, address),
            Some(("https", address)) => (true, address),
            _ => return Err(invalid),
        };

        let address = address.trim_end_matches('/');
        let (host, port) = address.rsplit_once(':').ok_or(invalid)?;
        if host.is_empty() || host.contains(['/', ',', '@']) || port.parse::<u16>().is_err() {
            return Err(invalid);
        }
        Ok(Self { has_tls, address: address.to_owned() })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.address)
    }
}
