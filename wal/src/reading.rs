//! Reading a log: ranges of records, and its end as it grows.

pub(crate) mod records;
pub(crate) mod source;
pub(crate) mod tail;
pub(crate) mod walk;

pub use records::Records;
pub use tail::{Tail, TailError, Visible};
