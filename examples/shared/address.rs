//! Reads the addresses in arguments.

use std::net::{SocketAddr, ToSocketAddrs as _};

use quorate_transport::tcp::AddressError;

/// Returns all addresses of `host:port`, where the host is a name or an IP address.
///
/// # Errors
///
/// The mistake in `text`, or the error of the lookup.
pub fn resolve(text: &str) -> Result<Vec<SocketAddr>, String> {
    // Only a listener may have port 0, which the check would refuse.
    if let Ok(address) = text.trim().parse() {
        return Ok(vec![address]);
    }
    AddressError::check(text).map_err(|error| error.reason().to_owned())?;
    let addresses = text.trim().to_socket_addrs();
    Ok(addresses.map_err(|error| format!("the name cannot be resolved: {error}"))?.collect())
}

/// Returns the first address of `host:port`.
///
/// # Errors
///
/// Those of [`resolve`].
pub fn resolve_first(text: &str) -> Result<SocketAddr, String> {
    resolve(text)?.first().copied().ok_or_else(|| "the name has no address".to_owned())
}
