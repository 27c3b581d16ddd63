//! Turns the stream of a state into changes of a new space.

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_core::{DecodeError, varint};

use super::layout::{Space, StateMeta};
use crate::store::Change;

/// A copy that is arriving. Its memory grows only with the bytes that have arrived.
pub(super) struct Incoming {
    pub(super) space: Space,
    /// The bytes of a field that is still incomplete.
    unread: BytesMut,
    meta: Option<StateMeta>,
    /// The key whose value comes next.
    key: Option<Bytes>,
    changes: Vec<Change>,
    /// The memory that `changes` use.
    pub(super) bytes: usize,
}

impl Incoming {
    pub(super) fn new(space: Space) -> Self {
        Self {
            space,
            unread: BytesMut::new(),
            meta: None,
            key: None,
            changes: Vec::new(),
            bytes: 0,
        }
    }

    /// Reads the next `piece`, which may end anywhere.
    pub(super) fn push(&mut self, piece: &[u8]) -> Result<(), DecodeError> {
        self.unread.extend_from_slice(piece);
        while let Some(field) = take_field(&mut self.unread)? {
            self.bytes += field.len() + size_of::<Change>();

            if self.meta.is_none() {
                self.meta = Some(StateMeta::decode(field)?);
            } else if let Some(key) = self.key.take() {
                self.changes.push(Change { key, value: Some(field) });
            } else {
                self.key = Some(self.space.key(&field));
            }
        }
        Ok(())
    }

    pub(super) fn take_changes(&mut self) -> Vec<Change> {
        self.bytes = 0;
        std::mem::take(&mut self.changes)
    }

    /// Returns the metadata and the last changes, unless the stream has ended within a pair.
    pub(super) fn finish(self) -> Option<(StateMeta, Vec<Change>)> {
        if self.key.is_some() || !self.unread.is_empty() {
            return None;
        }
        Some((self.meta?, self.changes))
    }
}

/// Removes the next field of a stream from `unread`, if it is complete.
#[doc(hidden)]
pub fn take_field(unread: &mut BytesMut) -> Result<Option<Bytes>, DecodeError> {
    let head = &unread[..unread.len().min(VARINT_BYTES_MAX)];
    // Only the last byte of a varint is below 128.
    if head.len() < VARINT_BYTES_MAX && !head.iter().any(|byte| *byte < 128) {
        return Ok(None);
    }

    let mut rest = Bytes::copy_from_slice(head);
    let length = usize::try_from(varint::take("length", &mut rest)?).unwrap_or(usize::MAX);
    let length_bytes = head.len() - rest.len();
    if unread.len() - length_bytes < length {
        return Ok(None);
    }

    unread.advance(length_bytes);
    Ok(Some(unread.split_to(length).freeze()))
}

const VARINT_BYTES_MAX: usize = 10;
