//! [`Replicated`], which replicates named CRDTs among hosts, and all of `quorate-crdt`.

#[cfg(feature = "membership")]
mod follow;
mod members;
mod part;
mod replicated;
mod service;
mod value;
mod waiters;

pub use quorate_crdt::named::{Changes, ChangesError, Element, ParseTokenError, Storable, Token};
#[doc(no_inline)]
pub use quorate_crdt::*;

pub use self::replicated::Replicated;
pub use self::value::{Receipt, Value};
