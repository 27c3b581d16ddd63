//! The places where a log can be stored: implementations of [`Disk`](quorate_core::Disk).

mod directory;
pub(crate) mod journal;
mod memory;
mod mount;
mod place;
mod private;

pub use directory::{Directory, DirectoryFile, DirectoryLock};
#[doc(hidden)]
pub use journal::Journal;
pub use memory::{Memory, MemoryFile, MemoryLock};
#[doc(hidden)]
pub use place::Place;
