//! The state that users replicate.

use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A state that every node holds, and that changes by commands.
///
/// `apply` runs on every node, and again after a restart. It must have the same effect everywhere,
/// so it reads no clock, no file and no random number, and sends nothing. Put such values into the
/// command. [`assert_deterministic`](crate::assert_deterministic) finds mistakes in a test.
///
/// Commands, answers and the state are stored with the names of their fields. A new field with
/// `#[serde(default)]` and a new variant of an enum can read old data. During a rolling upgrade, a
/// command that uses them is refused as [`NotUpgraded`](crate::WriteError::NotUpgraded) until all
/// nodes can read it. A new field counts as unused while it has its default, and that is `None`,
/// `false`, zero or empty.
pub trait StateMachine: Clone + Default + Serialize + DeserializeOwned + Send + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a command.
    type Answer: Clone + Serialize + DeserializeOwned + Send + 'static;

    /// Applies `command`, and returns the answer for its writer.
    ///
    /// The effect of an old command must never change, because nodes apply it again. If this method
    /// panics, the node stops, and continues at the same command when it is started again.
    fn apply(&mut self, command: Self::Command) -> Self::Answer;

    /// Handles a recovery by [`recover_alone`](crate::recover_alone), which may have lost
    /// acknowledged commands. `time` is the wall time of the recovery, and equal on all nodes.
    ///
    /// Raise counters that must never repeat, such as fencing tokens. The rules of `apply` hold.
    /// The default does nothing.
    fn after_restore(&mut self, time: SystemTime) {
        _ = time;
    }

    /// Reads a command that serde cannot read, or of which it would ignore a part. The node stops
    /// if this returns `None`, which is the default.
    #[must_use]
    fn migrate_command(bytes: &[u8]) -> Option<Self::Command> {
        _ = bytes;
        None
    }

    /// Reads a snapshot of the state that serde cannot read, or of which it would ignore a part.
    /// The node stops if this returns `None`, which is the default.
    #[must_use]
    fn migrate_state(bytes: &[u8]) -> Option<Self> {
        _ = bytes;
        None
    }
}
