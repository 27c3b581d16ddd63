//! Laws that hold for any input.

mod detached;
mod graphs;
mod models;
