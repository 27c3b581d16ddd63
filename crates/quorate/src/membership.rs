//! All of `quorate-membership`. With this module, [`Cluster::on`] takes a [`Host`](crate::Host),
//! and gossips over its connections.

mod part;
mod task;

#[doc(no_inline)]
pub use quorate_membership::*;
