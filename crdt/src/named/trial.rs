//! Keeps a write aside while peers with another version try to read its entries.
//!
//! A question and its echo have this form. `stored.rs` has that of an entry, and the frame of the
//! compatibility check carries the format version.
//!
//! ```text
//! varint length | name of the Rust type | key | content | key | content ..
//! ```

use std::any::type_name;
use std::fmt;

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, RequestError, Wire as _};

use super::Storable;
use super::stored::{Content, Key};
use super::view::{Whole, Written};
use crate::dots::{self, Dot};
use crate::store::Dotted;

/// A write that has not changed the store yet. No other local write may be made meanwhile.
pub struct Staged {
    written: Written,
    next_dot: Dot,
    /// The entries from which its totals of counters were computed.
    counts: Vec<Dotted<Content>>,
    questions: Questions,
}

/// The data of a [`Staged`] write, for [`answer_trial`](crate::Replicator::answer_trial) at peers
/// with another version.
#[derive(Clone, Debug)]
pub struct Questions {
    parts: Vec<Bytes>,
    differs: fn(&[u8], &[u8]) -> bool,
}

#[derive(Debug, PartialEq)]
pub(super) struct Question {
    pub(super) type_name: String,
    pub(super) entries: Vec<(Key, Content)>,
}

/// Reads the entries of a question as one type, and returns the echo or the reason for a refusal.
pub(super) type Reader = fn(&Question) -> Result<Option<Bytes>, String>;

impl Staged {
    pub(super) fn new<T: Storable>(written: Written, whole: &Whole) -> Self {
        let mut parts = Vec::new();
        let mut entries = written.entries.iter().peekable();
        while entries.peek().is_some() {
            let mut part = BytesMut::new();
            type_name::<T>().to_owned().encode(&mut part);
            while let Some(entry) = entries.next_if(|_| part.len() < QUESTION_BYTES) {
                entry.key.encode(&mut part);
                entry.payload.encode(&mut part);
            }
            parts.push(part.freeze());
        }

        Self {
            next_dot: whole.next_dot(),
            counts: counts_below(&written, whole),
            questions: Questions { parts, differs: differs::<T> },
            written,
        }
    }

    /// Returns what the peers must be able to read before the write is applied.
    #[must_use]
    pub const fn questions(&self) -> &Questions {
        &self.questions
    }

    /// Returns the last dot of the write.
    pub(super) fn last_dot(&self) -> Dot {
        let by = self.next_dot.by;
        Dot { by, counter: dots::last(&self.written.dots, by) }
    }

    /// Makes the write, which is concurrent with all changes that peers have sent meanwhile.
    pub(super) fn apply(self, whole: &mut Whole) -> Result<(), RequestError> {
        // The replicator has changed its id, or has used the dots of this write.
        if whole.next_dot() != self.next_dot {
            return Err(RequestError::Full);
        }
        // The tombstone of a reset may be collected already, so the old total would come back.
        if counts_below(&self.written, whole) != self.counts {
            return Err(RequestError::Full);
        }
        self.written.apply(whole);
        Ok(())
    }
}

impl fmt::Debug for Staged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Staged").finish_non_exhaustive()
    }
}

impl Questions {
    /// Returns the questions, of about 256 KiB each.
    #[must_use]
    pub fn parts(&self) -> &[Bytes] {
        &self.parts
    }

    /// Returns whether the `echo` of a peer has other values than the `question`.
    #[must_use]
    pub fn differs(&self, question: &[u8], echo: &[u8]) -> bool {
        (self.differs)(question, echo)
    }
}

impl Question {
    pub(super) fn decode(mut input: Bytes) -> Result<Self, DecodeError> {
        let type_name = String::decode(&mut input)?;
        let mut entries = Vec::new();
        while !input.is_empty() {
            entries.push((Key::decode(&mut input)?, Content::decode(&mut input)?));
        }
        Ok(Self { type_name, entries })
    }
}

/// The [`Reader`] for `T`.
pub(super) fn read<T: Storable>(question: &Question) -> Result<Option<Bytes>, String> {
    let mut echo = BytesMut::new();
    question.type_name.encode(&mut echo);
    let mut is_changed = false;

    for (key, content) in question.entries.iter().filter(|(key, _)| key.kind == T::KIND) {
        let typed = T::from_stored(&key.element, content);
        let (element, echoed) = match typed.and_then(|(key, payload)| T::to_stored(&key, &payload))
        {
            Ok(stored) => stored,
            Err(RequestError::Unreadable { reason }) => return Err(reason),
            Err(error) => return Err(error.to_string()),
        };
        is_changed |= *element != *key.element || echoed != *content;
        Key { element: element[..].into(), ..key.clone() }.encode(&mut echo);
        echoed.encode(&mut echo);
    }
    Ok(is_changed.then(|| echo.freeze()))
}

fn differs<T: Storable>(question: &[u8], echo: &[u8]) -> bool {
    let typed = |bytes| -> Option<Vec<_>> {
        let Question { entries, .. } = Question::decode(Bytes::copy_from_slice(bytes)).ok()?;
        entries.iter().map(|(key, content)| T::from_stored(&key.element, content).ok()).collect()
    };
    // An echo with fields that only the other version knows cannot be compared.
    typed(echo).is_some_and(|echoed| Some(echoed) != typed(question))
}

/// Returns the current totals of counters that `written` replaces.
fn counts_below(written: &Written, whole: &Whole) -> Vec<Dotted<Content>> {
    let counters = written.entries.iter().filter(|entry| !entry.payload.is_movable());
    let present = counters.filter_map(|entry| whole.entries().get(&entry.key)).flatten();
    present.filter(|entry| written.dots.contains(&entry.dot)).cloned().collect()
}

/// A longer write has several questions, so that each fits into a frame.
const QUESTION_BYTES: usize = 256 << 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OrSet;
    use crate::crdt::Value as _;

    #[test]
    fn a_question_keeps_its_format() {
        let stored = |element: &[u8]| {
            Bytes::from([b"\x01T\x01a", &[OrSet::<u8>::KIND][..], element, b"\0"].concat())
        };
        // The number 7 in a longer form than this version writes.
        let question = Question::decode(stored(b"\x02\xcc\x07")).unwrap();
        assert_eq!(read::<OrSet<u8>>(&question), Ok(Some(stored(b"\x01\x07"))));
    }
}
