//! Models of common objects. Their values are [`Value`]s. All models have a
//! [`Vocabulary`](crate::history::Vocabulary), so their histories can be read from files.
//!
//! | model | operations in a file: `f`, `value` of the call -> `value` of the return |
//! |---|---|
//! | [`Register`] | `read` -> v; `write` v; `cas` \[old, new\] -> null, or false if it differs |
//! | [`Versioned`] | the same with \[version, v\] instead of v; an unknown version is null |
//! | [`Kv`] | `get` -> v; `put` v; `append` text; `delete`; `cas` \[old, new\] |
//! | [`Set`] | `add` v; `remove` v; `contains` v -> boolean; `read` -> \[v, ..\] |
//! | [`Queue`] | `enqueue` v; `dequeue` -> v, or null if empty; `len` -> number |
//! | [`Stack`] | `push` v; `pop` -> v, or null if empty; `len` -> number |
//! | [`Counter`] | `add` number; `read` -> number |
//! | [`Lock`] | `acquire` client -> token, or null if the lock is held; `release` client |

mod counter;
mod kv;
mod lock;
mod register;
mod sequence;
mod set;
mod versioned;

pub use self::counter::{Counter, CounterOp, CounterReturn};
pub use self::kv::{Kv, KvOp, KvReturn};
pub use self::lock::{Lock, LockOp, LockReturn, LockState};
pub use self::register::{Register, RegisterOp, RegisterReturn};
pub use self::sequence::{Queue, QueueOp, SequenceReturn, Stack, StackOp};
pub use self::set::{Set, SetOp, SetReturn};
pub use self::versioned::{Versioned, VersionedOp, VersionedReturn, VersionedState};

use crate::history::Value;

/// Describes a state that is a single value.
fn holds(value: &Value) -> String {
    format!("holds {value}")
}

const CAS: &str = "cas with [old, new]";
const NOT_CAS: &str = "null, false or the arguments of the cas";
