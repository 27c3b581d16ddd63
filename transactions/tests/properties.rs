//! Laws that hold for any input.

mod graphs;
mod models;
