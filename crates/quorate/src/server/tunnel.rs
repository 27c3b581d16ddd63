//! Tunnels connections through the application's HTTP or gRPC port, so that a host needs no port of
//! its own. An `http://` or `grpc://` address selects a tunnel.
//!
//! ```text
//! TCP --> WebSocket, or one bidirectional call --> preamble --> TLS --> hello of the part
//! ```
//!
//! Each tunnel has its own TCP connection, so one part's snapshot transfer cannot delay another
//! part.

#[cfg(any(feature = "grpc", feature = "websocket"))]
mod entrance;
#[cfg(feature = "grpc")]
pub(super) mod grpc;
#[cfg(any(feature = "grpc", feature = "websocket"))]
mod stream;
#[cfg(feature = "websocket")]
pub(super) mod websocket;

use std::io;

use quorate_core::Runtime as _;
use quorate_transport::any_runtime::{AnyRuntime, AnyStream};
use quorate_transport::tcp::AddressError;

use super::router::PREAMBLE_WITHIN;

struct Url<'a> {
    scheme: &'a str,
    /// The host and the port.
    authority: String,
    path: &'a str,
}

/// Connects to a host: through a tunnel if `address` is a URL, and directly otherwise.
pub(super) async fn connect(runtime: &AnyRuntime, address: &str) -> io::Result<AnyStream> {
    if !is_url(address) {
        return runtime.connect(address).await;
    }
    let url = Url::parse(address).map_err(io::Error::other)?;
    let stream = runtime.connect(&url.authority).await?;

    let target = format!("{}{}", url.authority, url.path);
    let open = async {
        match url.scheme {
            #[cfg(feature = "websocket")]
            "http" => websocket::open(stream, &target).await,
            #[cfg(feature = "grpc")]
            "grpc" => grpc::open(runtime, stream, &target).await,
            // Only reached in theory: `Url::parse` rejects the schemes that this build lacks.
            _ => {
                drop(stream);
                Err(io::Error::other(format!("this binary cannot open a tunnel to {target}")))
            }
        }
    };
    let timed_out = || io::Error::new(io::ErrorKind::TimedOut, "the service does not answer");
    runtime.within(PREAMBLE_WITHIN, open).await.ok_or_else(timed_out)?
}

/// Checks the syntax of a host's address. The error never quotes it, in case it contains a secret.
#[doc(hidden)]
pub fn check_address(address: &str) -> Result<(), &'static str> {
    if address.contains(',') {
        return Err("it is a list; write one address");
    }
    if is_url(address) {
        return Url::parse(address).map(drop);
    }
    AddressError::check(address).map_err(|error| error.reason())
}

pub(super) fn is_url(address: &str) -> bool {
    address.contains("://")
}

impl<'a> Url<'a> {
    fn parse(address: &'a str) -> Result<Self, &'static str> {
        let (scheme, rest) = address.trim().split_once("://").unwrap_or_default();
        match scheme {
            "http" if cfg!(feature = "websocket") => {}
            "grpc" if cfg!(feature = "grpc") => {}
            "http" => return Err("it needs the feature `websocket` of quorate"),
            "grpc" => return Err("it needs the feature `grpc` of quorate"),
            _ => return Err(OTHER_SCHEME),
        }

        // Addresses appear in statuses and logs, so refuse the URL components that may hold
        // secrets.
        if rest.contains(['@', '?', '#']) {
            return Err("a URL must have no user or query; `tls` authenticates the hosts");
        }
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if !path.chars().all(|c| c.is_ascii_alphanumeric() || "/-._~%".contains(c)) {
            return Err("a path may contain only ASCII letters, digits and `/-._~%`");
        }

        let has_port = authority.contains(':') && !authority.ends_with(']');
        let authority = if has_port { authority.to_owned() } else { format!("{authority}:80") };
        AddressError::check(&authority).map_err(|error| error.reason())?;
        Ok(Self { scheme, authority, path })
    }
}

const OTHER_SCHEME: &str = "write host:port, http://host:port/path or grpc://host:port; `tls` \
                            encrypts inside these, so name a port without HTTPS";
