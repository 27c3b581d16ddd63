//! [`Register`], a linearizable value without a leader, and all of `quorate-consensus`.

mod register;

#[doc(no_inline)]
pub use quorate_consensus::paxos::Version;
#[doc(no_inline)]
pub use quorate_consensus::*;

pub use self::register::{CompareError, Register, Versioned};
