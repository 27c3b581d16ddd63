//! Small data beside the keys.

use std::ops::Bound;

use bytes::Bytes;

use super::Store;
use crate::coordination::Refused;

impl Store {
    /// Returns the value that [`Command::SetNote`](crate::coordination::Command::SetNote) has given
    /// `name`.
    #[must_use]
    pub fn note(&self, name: &str) -> Option<&Bytes> {
        self.notes.get(name)
    }

    /// Returns the notes whose names begin with `prefix`, in order: the rest of each name, and its
    /// value.
    pub fn notes<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Bytes)> {
        let notes = self.notes.range::<_, str>((Bound::Included(prefix), Bound::Unbounded));
        notes.map_while(move |(name, value)| Some((name.strip_prefix(prefix)?, value)))
    }

    pub(super) fn set_note(&mut self, name: String, value: Option<Bytes>) -> Result<(), Refused> {
        let notes = &mut self.notes;
        let Some(value) = value else {
            notes.remove(&name);
            return Ok(());
        };
        let has_room = notes.len() < NOTES_MAX || notes.contains_key(&name);
        if !has_room || name.len() + value.len() > NOTE_BYTES_MAX {
            return Err(Refused::NoRoomForNote { max_notes: NOTES_MAX, max_bytes: NOTE_BYTES_MAX });
        }
        notes.insert(name, value);
        Ok(())
    }
}

const NOTES_MAX: usize = 1024;

/// The length of a name and its value.
const NOTE_BYTES_MAX: usize = 4096;
