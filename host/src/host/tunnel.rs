//! Connections through the HTTP or gRPC port of a service. The form of an address selects them.
//!
//! ```text
//! TCP --> WebSocket, or one bidirectional call --> preamble --> TLS --> hello of the part
//! ```
//!
//! Each stream has a TCP connection of its own, so a snapshot delays no other part.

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
            _ => {
                drop(stream);
                Err(io::Error::other(format!("this program has no tunnel to {target}")))
            }
        }
    };
    let silent = || io::Error::new(io::ErrorKind::TimedOut, "the service does not answer");
    runtime.within(PREAMBLE_WITHIN, open).await.ok_or_else(silent)?
}

/// Checks the address of a host, without a lookup. The error quotes nothing of it.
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
            "http" => return Err("it needs the feature `websocket` of quorate-host"),
            "grpc" => return Err("it needs the feature `grpc` of quorate-host"),
            _ => return Err(OTHER_SCHEME),
        }

        // Addresses appear in statuses and logs, so they must have no secret.
        if rest.contains(['@', '?', '#']) {
            return Err("a URL has no user and no query; `tls` authenticates the hosts");
        }
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if !path.chars().all(|it| it.is_ascii_alphanumeric() || "/-._~%".contains(it)) {
            return Err("a path has only ASCII letters, digits and `/-._~%`");
        }

        let has_port = authority.contains(':') && !authority.ends_with(']');
        let authority = if has_port { authority.to_owned() } else { format!("{authority}:80") };
        AddressError::check(&authority).map_err(|error| error.reason())?;
        Ok(Self { scheme, authority, path })
    }
}

const OTHER_SCHEME: &str = "write host:port, http://host:port/path or grpc://host:port; `tls` \
                            encrypts inside these, so name a port without HTTPS";
