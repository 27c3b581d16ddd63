//! The reasons why a connection ends, and the events of the feature `tracing`.

use std::fmt::Display;
use std::io;

use thiserror::Error;

use crate::address::AddressError;
use crate::frame::{FrameError, HelloError};

/// Why a connection has ended, or was never established.
#[derive(Debug, Error)]
pub(crate) enum End {
    #[error(transparent)]
    Io(io::Error),
    #[error(transparent)]
    Address(AddressError),
    #[error("TLS failed: {0}")]
    Tls(io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Hello(#[from] HelloError),
    #[error("the peer has sent no hello in time")]
    NoHello,
    #[error("the peer sends or accepts no data")]
    Silence,
    #[error("the peer has closed the connection")]
    Closed,
    #[error("{0} connections are open already")]
    TooMany(usize),
    #[error("the connection is no longer needed")]
    Replaced,
    #[error("this side has closed the connection")]
    Stopped,
}

impl End {
    /// Adds a hint to a reset that a client without TLS gets in place of a hello. A server with
    /// TLS closes with unread bytes, and the reset that follows may destroy its alert.
    pub(super) fn with_tls_hint(self) -> Self {
        match self {
            Self::Io(error) if error.kind() == io::ErrorKind::ConnectionReset => {
                let message = format!("{error} before a hello; the peer may expect TLS");
                Self::Io(io::Error::new(error.kind(), message))
            }
            other => other,
        }
    }

    /// Returns whether one side has rejected the other.
    pub(crate) const fn is_refusal(&self) -> bool {
        matches!(self, Self::Tls(_) | Self::Hello(_) | Self::NoHello | Self::TooMany(_))
    }

    pub(crate) const fn is_bad_frame(&self) -> bool {
        matches!(self, Self::Frame(_))
    }

    /// Emits the event for the end of a connection to `peer`. `side` names the owner.
    pub(crate) fn report(&self, side: &'static str, peer: &dyn Display) {
        #[cfg(feature = "tracing")]
        if self.is_refusal() {
            tracing::warn!(side, %peer, reason = %self, "connection refused");
        } else if matches!(self, Self::Frame(_) | Self::Address(_)) {
            tracing::warn!(side, %peer, reason = %self, "connection ended");
        } else {
            tracing::debug!(side, %peer, reason = %self, "connection ended");
        }
        _ = (side, peer);
    }
}

/// Emits the event for an established connection.
pub(crate) fn report_begin(side: &'static str, peer: &dyn Display) {
    #[cfg(feature = "tracing")]
    tracing::debug!(side, %peer, "connection began");
    _ = (side, peer);
}

/// Emits the event for a connection that the system could not hand over.
pub(super) fn report_accept_error(error: &io::Error) {
    #[cfg(feature = "tracing")]
    tracing::warn!(reason = %error, "cannot accept a connection");
    _ = error;
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        // Sockets never report invalid data. Rustls does, for certificates and for other protocols.
        if error.kind() == io::ErrorKind::InvalidData { Self::Tls(error) } else { Self::Io(error) }
    }
}

impl From<End> for io::Error {
    fn from(end: End) -> Self {
        let kind = match end {
            End::Io(error) => return error,
            End::Address(error) => return Self::new(io::ErrorKind::InvalidInput, error),
            End::NoHello | End::Silence => io::ErrorKind::TimedOut,
            End::Tls(_) | End::Frame(_) | End::Hello(_) => io::ErrorKind::InvalidData,
            _ => io::ErrorKind::ConnectionAborted,
        };
        Self::new(kind, end)
    }
}
