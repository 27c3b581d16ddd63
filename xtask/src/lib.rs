//! The commands of `cargo xtask`.

pub mod book;
pub mod ci;
pub mod clients;
pub mod compat;
mod families;
pub mod fuzz;
pub mod kubernetes;
pub mod metadata;
pub mod mutants;
pub mod outside;
pub mod patterns;
pub mod peers;
pub mod platforms;
mod programs;
pub mod shell;
pub mod sim;
pub mod soak;
pub mod test;
pub mod tidy;
pub mod tree;
