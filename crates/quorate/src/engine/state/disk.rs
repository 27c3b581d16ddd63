//! States that are larger than memory.
//!
//! | module | task |
//! |---|---|
//! | `data`, `pairs` | the map that users see: two buffers above a view of the store |
//! | `owned`, `writer` | the store with its first failure, and commits in the background |
//! | `layout`, `stream`, `outgoing`, `incoming` | the keys in the store, and copies of a state |
//! | `buffered` | the same map for `quorate-shards`, which decides about its keys and commits |
//! | `keeper`, `open` | when to commit, and the start |

#[doc(hidden)]
mod buffered;
mod data;
mod full_disk;
mod incoming;
mod keeper;
mod layout;
mod open;
mod outgoing;
mod owned;
mod pairs;
mod stream;
mod writer;

use std::fmt;
use std::marker::PhantomData;
use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use buffered::{Buffered, Export, horizon_of};
pub use data::Data;
pub(crate) use full_disk::FullDisk;
pub use incoming::take_field;
pub(crate) use layout::MARKER_TAG;
pub(crate) use open::{Erase, Opened, Tuning, after_marker, read_back};
pub(crate) use outgoing::Outgoing;
pub(crate) use owned::OwnedStore;
pub use pairs::Pairs;
pub(crate) use stream::Stream;
pub use writer::Commits;

/// A state that every node keeps in a [`Store`](crate::store::Store), as an ordered map of bytes.
///
/// [`Node::start_on`](crate::Node::start_on) replicates it as [`OnDisk`]. The rules of
/// [`StateMachine`](crate::StateMachine) hold for `apply` and for commands. You write no code for
/// snapshots or backups.
///
/// ```text
/// entry --> apply --> buffer --> one commit each second, or when the buffer is full:
///                                the changes, the last entry, the deduplication table
///                                  |
///           the log is compacted <-+ a small marker in the log stands for the snapshot
/// ```
///
/// The log of Raft is the write-ahead log, so a restart applies the entries after the last commit
/// again. A follower that lacks compacted entries copies the state from its leader, in chunks. It
/// writes the copy beside its old state, and switches in one commit.
///
/// Nodes compare the bytes of their states. So encode values in a fixed order, unlike that of a
/// `HashMap`. No migration runs on stored values: a new binary must read the old ones.
///
/// # Examples
///
/// A test needs neither a node nor a store.
///
/// ```
/// use quorate::{Data, DiskMachine};
///
/// struct Names;
///
/// impl DiskMachine for Names {
///     /// A name and its owner.
///     type Command = (String, String);
///     /// Whether the name was free.
///     type Answer = bool;
///
///     fn apply(data: &mut Data, (name, owner): (String, String)) -> bool {
///         let is_free = data.get(&name).is_none();
///         if is_free {
///             data.put(name, owner);
///         }
///         is_free
///     }
/// }
///
/// let mut data = Data::default();
/// assert!(Names::apply(&mut data, ("tea".into(), "cafe".into())));
/// assert!(!Names::apply(&mut data, ("tea".into(), "shop".into())));
/// ```
pub trait DiskMachine: 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a command.
    type Answer: Clone + Serialize + DeserializeOwned + Send + 'static;

    /// Applies `command`, and returns the answer for its writer. Its changes are atomic, and must
    /// fit into memory.
    fn apply(data: &mut Data, command: Self::Command) -> Self::Answer;

    /// Like [`StateMachine::after_restore`](crate::StateMachine::after_restore).
    fn after_restore(data: &mut Data, time: SystemTime) {
        _ = (data, time);
    }

    /// Like [`StateMachine::migrate_command`](crate::StateMachine::migrate_command).
    #[must_use]
    fn migrate_command(bytes: &[u8]) -> Option<Self::Command> {
        _ = bytes;
        None
    }
}

/// Names the [`DiskMachine`] `M` as the state of a [`Node`](crate::Node), a
/// [`Client`](crate::Client) or a [`Query`](crate::Query). Their readers see [`Data`].
pub struct OnDisk<M>(PhantomData<fn() -> M>);

impl<M> fmt::Debug for OnDisk<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnDisk")
    }
}
