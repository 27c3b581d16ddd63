//! Checks the isolation of transactions: which anomalies there are, and which consistency models
//! they exclude.
//!
//! ```text
//! T1  append x 1, read y -> [1]          T1 -ww-> T2   in x, 2 follows 1
//! T2  append x 2, append y 1             T2 -wr-> T1   T1 read the 1 that T2 appended to y
//! T3  read x -> [1,2]                    a cycle of ww and wr: G1c, which excludes read committed
//! ```
//!
//! The elements of a list show in which order they were appended. [`ListAppend`] therefore finds
//! most anomalies: it only misses those that depend on the order of appends that were never read.
//! Registers show less, and [`RwRegister`] only uses orders that are certain. Neither reports an
//! anomaly in a history of a serializable store. A transaction with an unknown outcome counts as
//! committed if its writes were read, and is ignored otherwise.
//!
//! The order of real time does not need an edge for each pair of transactions. When transactions
//! have ended, an intermediate node follows them. It has edges to the transactions that begin next,
//! and to the next intermediate node.
//!
//! Reads by predicate are not supported, so phantoms are not found.
//!
//! Source: Adya, "Weak consistency" (1999); Kingsbury and Alvaro, "Elle: inferring isolation
//! anomalies from experimental observations" (2020).
//!
//! # Examples
//!
//! Each transaction misses the write of the other (write skew), which snapshot isolation permits:
//!
//! ```rust
//! use quorate_check::history::transactions;
//! use quorate_check::transactions::{ConsistencyModel, ListAppend};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let text = r#"
//! {"process":0,"type":"invoke","value":[["append","x",1],["r","y",null]],"time":1}
//! {"process":1,"type":"invoke","value":[["append","y",1],["r","x",null]],"time":2}
//! {"process":0,"type":"ok","value":[["append","x",1],["r","y",[]]],"time":3}
//! {"process":1,"type":"ok","value":[["append","y",1],["r","x",[]]],"time":4}"#;
//!     let history = transactions::read(&ListAppend, text.as_bytes())?;
//!     let verdict = ListAppend.check(&history)?;
//!     assert!(verdict.permits(ConsistencyModel::SNAPSHOT));
//!     assert_eq!(
//!         format!("{verdict:#}"),
//!         "\
//! G2-item: T0 read y = [], without the 1 that T1 appended; T1 read x = [], without the 1 that T0 \
//! appended
//!   T0 (process 0): append x 1, read y -> []
//!   T1 (process 1): append y 1, read x -> []
//! not repeatable-read
//! at most strong-snapshot
//! "
//!     );
//!     Ok(())
//! }
//! ```

mod anomaly;
mod explain;
mod list_append;
mod list_key;
mod model;
mod register;
mod register_key;
mod times;
mod verdict;

pub use self::anomaly::{Anomaly, AnomalyKind, Dependency, Step};
pub use self::list_append::{ListAppend, ListHistory, ListOp};
pub use self::model::{ConsistencyModel, Level, Time, UnknownModel};
pub use self::register::{RegisterHistory, RwOp, RwRegister};
pub use self::verdict::Verdict;

use crate::history::{Outcome, Span, Value};

/// A value was written twice to a key, so reads do not show which of the two writes they saw.
/// Nothing was checked. Give each write a value of its own.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "expected each value to be written once to a key, found {value} of {key} in T{first} and \
     T{second}"
)]
#[non_exhaustive]
pub struct WrittenTwice {
    /// The key.
    pub key: Value,
    /// The value.
    pub value: i64,
    /// The transaction that wrote it, as a position in the history.
    pub first: usize,
    /// The transaction that wrote it again, which may be the same.
    pub second: usize,
}

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Status {
    /// It committed.
    Ok,
    /// It did not commit, and never will.
    Fail,
    /// It is unknown whether it committed.
    Info,
}

impl Status {
    fn of<O, R>(span: &Span<O, R>) -> Self {
        match span.outcome {
            Outcome::Ok { .. } => Self::Ok,
            Outcome::Fail { .. } => Self::Fail,
            Outcome::Info { .. } => Self::Info,
        }
    }
}
