//! The use of TLS by a node or a client. Without the feature `tls`, these types do nothing.

#[cfg(not(feature = "tls"))]
mod plain;
#[cfg(feature = "tls")]
mod secured;

#[cfg(not(feature = "tls"))]
pub(crate) use plain::{Access, Security};
#[cfg(feature = "tls")]
pub(crate) use secured::{Access, Security};
