#![doc = include_str!("../README.md")]

// `history` has the input of all checkers, and each checker has its own module. `linear` searches
// for an order that a `model` allows, and `cycles` has the graph search behind `transactions`.

pub mod converge;
pub mod counter;
mod cycles;
pub mod history;
mod linear;
pub mod log;
mod model;
pub mod models;
mod report;
pub mod session;
pub mod set;
pub mod transactions;
pub mod watch;
#[doc(hidden)]
pub mod wording;

pub use history::History;
pub use linear::{Counterexample, Linearizable, Prefix, Row, Verdict};
pub use model::{At, Each, Keyed, Model, Whole};
pub use quorate_core::{self, Instant};
pub use report::{Finding, Report};
