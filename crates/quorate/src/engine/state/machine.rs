//! The state that users replicate.

mod either;
pub(crate) mod erased;
mod keyed;

use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use either::Machine;
pub use keyed::KeyError;

/// A state that every node holds, and that changes by commands.
///
/// `apply` runs on every node, and again after a restart. It must have the same effect everywhere,
/// so it reads no clock, no file and no random number, and sends nothing. Put such values into the
/// command. [`assert_deterministic`](crate::assert_deterministic) finds mistakes in a test.
///
/// # Stored values
///
/// Commands, answers and the state are stored as MessagePack with field names, using
/// `quorate-codec`. Serde does not guarantee that a value round-trips, so a node decodes each
/// command and snapshot before it stores them. A command that fails this check is refused as
/// [`Unreadable`](crate::WriteError::Unreadable), and
/// [`Status::command_error`](crate::Status::command_error) names the field. A snapshot that fails
/// it never replaces the log, and the [health](crate::Node::health) of the node says so.
///
/// A command may be nested 1,024 levels deep, or less in a debug build, and a state 16,384 levels.
/// Serde cannot read `u128` inside `tag`, `untagged` or `flatten`, and drops the scope of an IPv6
/// address.
///
/// `Some(None)`, `Some(())` and `Some(Value::Null)` are preserved, at four bytes each. A field that
/// holds `Some` of an empty value, such as `Some(0)`, takes four more bytes.
///
/// A directory does not record the type of its state. If you start an unrelated program on it, that
/// program may log a write before it reaches an unreadable command and stops.
///
/// # Rolling upgrades
///
/// You can add enum variants, and fields with `#[serde(default)]`. For other changes, implement
/// [`migrate_command`](Self::migrate_command) and [`migrate_state`](Self::migrate_state). While the
/// members run different [versions](crate::Tuning::program), each command first passes a
/// *compatibility check*:
///
/// ```text
/// writer --> command --> each member with another program: reads it, and does not apply it
///                          all read it without a loss:  the command is written
///                          one does not:                the command is refused as NotUpgraded
/// ```
///
/// A command that uses a new field or variant is therefore refused as
/// [`NotUpgraded`](crate::WriteError::NotUpgraded) until all nodes can read it. A new field counts
/// as unused while it has its default, provided that the default is `None`, `false`, zero or empty.
/// Members that do not answer are not checked, because restarting the last old node would otherwise
/// stop all writes. Such a member, or one that is rolled back, stops as
/// [`Unreadable`](crate::StopError::Unreadable) at the first command that uses a new field. Every
/// `Some` counts as a use, also `Some(0)`.
///
/// # Examples
///
/// A state is a plain type, so its tests need no node. [`Node`](crate::Node) replicates it.
///
/// ```
/// use std::collections::BTreeMap;
///
/// use quorate::{StateMachine, assert_deterministic};
/// use serde::{Deserialize, Serialize};
///
/// /// The guest of each reserved seat.
/// #[derive(Clone, Default, Deserialize, Serialize)]
/// struct Seats(BTreeMap<u32, String>);
///
/// #[derive(Deserialize, Serialize)]
/// enum Command {
///     Reserve { seat: u32, guest: String },
///     Cancel { seat: u32 },
/// }
///
/// impl StateMachine for Seats {
///     type Command = Command;
///     /// Whether the command has changed the state.
///     type Answer = bool;
///
///     fn apply(&mut self, command: Command) -> bool {
///         match command {
///             Command::Reserve { seat, .. } if self.0.contains_key(&seat) => false,
///             Command::Reserve { seat, guest } => {
///                 self.0.insert(seat, guest);
///                 true
///             }
///             Command::Cancel { seat } => self.0.remove(&seat).is_some(),
///         }
///     }
/// }
///
/// let reserve = |guest: &str| Command::Reserve { seat: 7, guest: guest.to_owned() };
/// let mut seats = Seats::default();
/// assert!(seats.apply(reserve("Ada")));
/// assert!(!seats.apply(reserve("Bob")));
///
/// assert_deterministic::<Seats>([reserve("Ada"), Command::Cancel { seat: 7 }, reserve("Bob")]);
/// ```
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

    /// Puts random ids into a command, at its writer. Ids from the state would repeat in a cluster
    /// that is bootstrapped again. For `coordination`, and not part of the API.
    #[doc(hidden)]
    fn draw_random_ids(command: &mut Self::Command, random: impl FnMut() -> u64) {
        _ = (command, random);
    }

    /// Whether [`after_time_change`](Self::after_time_change) must precede the first command of a
    /// new cluster. For `coordination`, and not part of the API.
    #[doc(hidden)]
    const NEEDS_START_TIME: bool = false;

    /// Receives the replicated time, which never goes back. The rules of `apply` hold. For
    /// `coordination`, and not part of the API.
    #[doc(hidden)]
    fn after_time_change(&mut self, time: SystemTime) {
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
