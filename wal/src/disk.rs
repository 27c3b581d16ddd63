//! The places where a log can be stored: implementations of [`Disk`](quorate_core::Disk).

mod directory;
mod memory;
mod mount;
mod place;

pub use directory::{Directory, DirectoryFile, DirectoryLock};
pub use memory::{Memory, MemoryFile, MemoryLock};
pub use place::Place;
