//! The certificates of a process, and the rights of its callers.
//!
//! `secured.rs` is compiled with the feature `tls`, and `plain.rs` without it. They have the same
//! interface, so callers need no `cfg`.

#[cfg(not(feature = "tls"))]
mod plain;
#[cfg(feature = "tls")]
mod secured;

#[cfg(not(feature = "tls"))]
pub use plain::{Access, Security};
#[cfg(feature = "tls")]
pub use secured::{Access, Security};

/// Mirrors `quorate::Right`. Each right includes the ones before it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "`quorate` converts each right into its own")]
pub enum Right {
    Reader,
    Writer,
    Admin,
}
