//! The reasons why a connection ends, and the events of the feature `tracing`.

use std::fmt::Display;
use std::io;

use thiserror::Error;

use crate::address::AddressError;
use crate::frame::{FrameError, HelloError};
#[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
use crate::tls::explain;

/// Why a connection has ended, or was never established.
#[derive(Debug, Error)]
pub(crate) enum End {
    #[error(transparent)]
    Io(io::Error),
    #[error(transparent)]
    Address(AddressError),
    #[error("TLS failed: {}", explain(.0))]
    Tls(io::Error),
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    #[error("cannot accept the peer: {0}")]
    Identity(String),
    /// The peer has sent this reason in place of its hello.
    #[error("the peer has refused this side: {0}")]
    Refused(String),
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
    #[error("one of the two nodes is still starting")]
    Starting,
    #[error("this node takes no part, because a data directory was rolled back")]
    WentBack,
    #[error("its data directory is an old copy or a clone, and its status has the remedy")]
    PeerWentBack,
    #[error("it may have acknowledged writes that this node lacks, and its status has the remedy")]
    PeerKeepsFirstHistory,
    #[error(
        "another process is connected with the id and the data of this node: if that lasts, this \
         one is a clone, whose writes reach no peer, so stop it"
    )]
    MayBeClone,
    #[error(
        "the two data directories are from different clusters: correct the address, or start the \
         node that most peers refuse on its own directory or an empty one"
    )]
    ForeignDirectory,
    #[error("the connection is no longer needed")]
    Replaced,
    #[error("this side has closed the connection")]
    Stopped,
}

impl End {
    /// Adds `hint` if a dialer has lost the connection before a hello. A peer that refuses a
    /// handshake closes with unread bytes, and the reset that follows may destroy its alert.
    pub(crate) fn with_hint(self, hint: &str) -> Self {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match self {
            Self::Io(error)
                if matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) =>
            {
                Self::Io(io::Error::new(error.kind(), format!("{error} before a hello; {hint}")))
            }
            other => other,
        }
    }

    /// Returns whether one side has rejected the other.
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            Self::Identity(_) => true,
            Self::Tls(_) | Self::Refused(_) | Self::Hello(_) => true,
            Self::NoHello | Self::TooMany(_) | Self::PeerWentBack | Self::ForeignDirectory => true,
            _ => false,
        }
    }

    pub(crate) const fn is_bad_frame(&self) -> bool {
        matches!(self, Self::Frame(_))
    }

    /// Emits the event for the end of a connection to `peer`. `side` names the owner.
    pub(crate) fn report(&self, side: &'static str, peer: &dyn Display) {
        #[cfg(feature = "tracing")]
        if matches!(self, Self::Hello(HelloError::Epoch { .. })) {
            // Two nodes have dialed each other at once.
            tracing::debug!(side, %peer, reason = %self, "connection ended");
        } else if self.is_refusal() {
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

#[cfg(not(any(feature = "tls", feature = "rustls-0_23-no-provider")))]
fn explain(error: &io::Error) -> String {
    error.to_string()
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
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            End::Identity(_) => io::ErrorKind::InvalidData,
            End::Tls(_) | End::Refused(_) | End::Frame(_) | End::Hello(_) => {
                io::ErrorKind::InvalidData
            }
            _ => io::ErrorKind::ConnectionAborted,
        };
        Self::new(kind, end)
    }
}
