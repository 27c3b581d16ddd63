//! A replica that applies no further commands, and its agreement with the others about a skip.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::Index;

/// The point at which a replica has stopped. It has applied exactly the writes before `at`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Halt {
    pub(crate) at: Position,
    /// The placed key of the write. Empty if the replica has diverged.
    pub(crate) key: Bytes,
    pub(crate) cause: Cause,
    /// May quote data of the user, so it appears in no log and no status.
    pub(crate) message: String,
    /// Whether this replica is known never to have applied the write. A former binary of its node
    /// may have done so, and answered the writer, before a crash.
    pub(crate) is_unanswered: bool,
    /// A promise never to apply the write, even after a restart with a corrected program.
    pub(crate) consent: Option<Consent>,
}

/// One write in the log of a range.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Position {
    pub(crate) index: Index,
    /// The number of earlier writes in the same entry.
    pub(crate) write: u32,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cause {
    Panic,
    UnreadableCommand,
    UnreadableState,
    /// `apply` does not return, so it blocks all replicas of the node.
    Hang,
    Diverged,
}

/// The grounds on which a replica agrees to a skip.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Consent {
    /// The state of the key did not decode at the first attempt. All members must agree.
    Automatic,
    /// An operator has ordered the skip. A majority suffices.
    Operator,
}

/// A write that a replica has left out.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Skip {
    pub(crate) at: Position,
    /// Whether no member has ever applied the write, so that it ends with a definite error.
    pub(crate) is_refusal: bool,
}

/// The hash of the data of a replica at the entry of a check.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Fingerprint {
    pub(crate) index: Index,
    pub(crate) hash: u64,
}

/// The progress of a replica, which it sends to the other members after a halt or a check.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ReplicaProgress {
    pub(crate) program: u64,
    /// The first write that its store has not committed.
    pub(crate) next: Position,
    /// Its durable consent to skip `next`.
    pub(crate) consent: Option<Consent>,
    pub(crate) has_diverged: bool,
    pub(crate) skips: Vec<Skip>,
    pub(crate) skip_count: u64,
    pub(crate) fingerprint: Option<Fingerprint>,
}

/// The write that the thread of the state is applying. The relay reads it if that thread hangs.
pub(crate) type RunningWrite = Arc<Mutex<Option<(ReplicaWrite, Bytes)>>>;

/// A write in the log of one replica of this node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ReplicaWrite {
    pub(crate) number: u32,
    pub(crate) at: Position,
}

impl Halt {
    pub(crate) fn new(at: Position, key: &[u8], cause: Cause, message: &str) -> Self {
        let message = message.chars().take(MESSAGE_CHARS_MAX).collect();
        Self {
            at,
            key: Bytes::copy_from_slice(key),
            cause,
            message,
            is_unanswered: false,
            consent: None,
        }
    }
}

/// Returns the reason for which a write is refused if the state of its key does not decode.
pub(crate) fn unreadable_state(message: &str) -> String {
    format!(
        "cannot read the state of the key, so run the version that wrote it, or add \
         `migrate_state`: {message}"
    )
}

impl ReplicaWrite {
    /// Returns the text of the file `SKIP`: `directory id, replica, index, write`, with spaces.
    pub(crate) fn to_note(self, directory_id: u64) -> String {
        format!("{directory_id} {} {} {}\n", self.number, self.at.index.0, self.at.write)
    }

    /// Returns `None` unless `note` was written for this directory.
    pub(crate) fn from_note(note: &str, directory_id: u64) -> Option<Self> {
        let words = Vec::from_iter(note.split_whitespace());
        let [owner, number, index, write] = words[..] else { return None };
        if owner.parse() != Ok(directory_id) {
            return None;
        }
        let at = Position { index: Index(index.parse().ok()?), write: write.parse().ok()? };
        Some(Self { number: number.parse().ok()?, at })
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Panic => "`apply` has panicked",
            Self::UnreadableCommand => "a command does not decode",
            Self::UnreadableState => "the state of a key does not decode",
            Self::Hang => "`apply` does not return",
            Self::Diverged => "the replica differs from the others",
        })
    }
}

/// Each node repeats its halts to all others.
const MESSAGE_CHARS_MAX: usize = 300;
