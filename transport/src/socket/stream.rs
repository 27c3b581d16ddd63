//! A byte stream, with or without TLS.

use std::io;

use bytes::Bytes;
use futures::future::Either;
use futures::io::{AsyncRead, AsyncWrite};

use super::{Settings, Socket};

/// The left stream is plain. The right one has TLS, and does not occur without that feature.
#[cfg(feature = "tls")]
pub(super) type Stream<S> = Either<S, Box<futures_rustls::TlsStream<S>>>;
#[cfg(not(feature = "tls"))]
pub(super) type Stream<S> = Either<S, S>;

/// Runs the handshake of TLS, if `settings` ask for it.
pub(super) async fn new<S: AsyncRead + AsyncWrite + Unpin>(
    plain: S,
    dialed: Option<&str>,
    settings: &Settings,
) -> io::Result<Stream<S>> {
    #[cfg(feature = "tls")]
    if let Some(tls) = &settings.tls {
        // The state of the handshake is large, and plain connections need no room for it.
        return Ok(Either::Right(Box::new(Box::pin(tls.handshake(plain, dialed)).await?)));
    }
    _ = (dialed, settings);
    Ok(Either::Left(plain))
}

impl<S> Socket<S> {
    /// Returns the verified certificate of the peer.
    pub(crate) fn certificate(&self) -> Option<Bytes> {
        match &self.stream {
            #[cfg(feature = "tls")]
            Either::Right(tls) => crate::tls::certificate(tls).map(|it| Bytes::copy_from_slice(it)),
            _ => None,
        }
    }

    /// With TLS, checks that the certificate of the peer is valid for the host of one of
    /// `addresses`, which are separated by commas.
    pub(crate) fn check_host(&self, addresses: &str) -> io::Result<()> {
        #[cfg(feature = "tls")]
        if let Either::Right(tls) = &self.stream {
            return crate::tls::check_host(tls, addresses);
        }
        _ = addresses;
        Ok(())
    }
}
