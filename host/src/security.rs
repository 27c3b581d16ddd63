//! The certificates of a process, and the rights of its callers.
//!
//! Both submodules have the same methods, so their users need not know the features of this crate.

#[cfg(not(feature = "tls"))]
mod plain;
#[cfg(feature = "tls")]
mod secured;

#[cfg(not(feature = "tls"))]
pub use plain::{Access, Security};
#[cfg(feature = "tls")]
pub use secured::{Access, Security};

/// The rights of `quorate::Right`. Each includes those before it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "`quorate` converts each right into its own")]
pub enum Right {
    Reader,
    Writer,
    Admin,
}
