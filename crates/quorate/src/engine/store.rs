//! The database below a [state on disk](crate::DiskMachine). The crate `quorate-redb` has one.

use std::io;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_wal::data_dir::Place;

/// An ordered map of bytes with consistent views, and with commits that are atomic and durable.
///
/// A node owns its store, and calls it on threads that may block. After any error or panic, the
/// node stops, and commits nothing more.
///
/// Dropping the store must release its files and locks, even while views exist. These views may
/// fail afterwards.
#[expect(clippy::missing_errors_doc, reason = "one contract for all methods, above")]
pub trait Store: Send + 'static {
    /// Opens the store in the `directory` of its node, or creates an empty one. This is the first
    /// call. The node has locked the directory. All data that views show afterwards must be
    /// durable.
    ///
    /// On a host with its own disks or storage, `directory` is only a name and need not exist.
    fn open(&mut self, directory: &Path) -> io::Result<()>;

    /// Returns the state after the last commit. Later commits do not change it.
    fn view(&self) -> io::Result<Box<dyn View>>;

    /// Applies `changes` in their order, and returns when they are durable. After an error or a
    /// crash, the store has all of them or none.
    fn commit(&mut self, changes: &[Change]) -> io::Result<()>;

    /// Replaces `open` for a store that can also use the disks of a host's builder.
    #[doc(hidden)]
    fn open_in(&mut self, directory: &Place) -> io::Result<()> {
        self.open(directory.path())
    }

    /// Receives the pause for a store that can repeat a write. This call precedes `open`.
    #[doc(hidden)]
    fn on_full_disk(&mut self, pause: FullDiskPause) {
        drop(pause);
    }
}

/// Blocks after a write that has found no room, and returns whether to repeat that write.
#[doc(hidden)]
pub type FullDiskPause = Arc<dyn Fn() -> bool + Send + Sync>;

/// One state of a [`Store`]. It may be kept for hours, and is read during commits.
#[expect(clippy::missing_errors_doc, reason = "the contract of `Store` holds")]
pub trait View: Send + Sync {
    /// Returns the value of `key`.
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>>;

    /// Passes each key in `keys` with its value to `visit`, until that breaks.
    fn scan(&self, keys: Range<&[u8]>, order: Order, visit: &mut Visit<'_>) -> io::Result<()>;
}

/// The receiver of the pairs of a scan.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// The new value of a key.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "a store must handle every field")]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// `None` deletes the key, if it exists.
    pub value: Option<Bytes>,
}

/// The direction of a scan. Keys compare as slices of bytes do.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "there are two directions")]
pub enum Order {
    /// From the least key.
    Ascending,
    /// From the greatest key.
    Descending,
}
