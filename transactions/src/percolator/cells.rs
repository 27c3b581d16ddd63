//! The stored form of a row.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_clocks::Timestamp;
use quorate_core::{DecodeError, Wire};

use super::{ClientId, Lock, Owner, Response};
use crate::wire::{take_optional_copy, take_version};

/// The storage of one row: a small ordered map of bytes. Implement it to keep rows in a store of
/// your own; [`Row`](super::Row) keeps one in memory.
///
/// Each old version has its own cell, so a request costs the same however often its key was
/// written. The names of all cells are below `[3]`.
///
/// ```text
/// name                       value
/// (empty)                    u8 1 | option (lock | option value) | option version
/// 1 | commit timestamp       version: an older one
/// 2 | start | client         (empty): a rollback mark
///
/// version = commit timestamp | owner | option value
/// ```
///
/// Numbers in names have 8 bytes, big-endian. [`Message`](super::Message) has the other fields.
pub trait Cells {
    /// Returns the value of the cell `name`.
    fn get(&self, name: &[u8]) -> Option<Bytes>;

    /// Returns the names and values from `first` on, and before `end`, which is greater.
    fn range(&self, first: &[u8], end: &[u8]) -> impl DoubleEndedIterator<Item = (Bytes, Bytes)>;

    /// Returns the oldest snapshot that the row serves. Rows may share one horizon, which must then
    /// move with them. It never decreases.
    fn horizon(&self) -> Timestamp;
}

/// The new value of one cell.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Change {
    /// The name of the cell.
    pub name: Bytes,
    /// Its value, or `None` to remove it.
    pub value: Option<Bytes>,
}

/// The cell that answers most requests alone.
#[derive(Default)]
pub(super) struct Head {
    pub(super) intent: Option<Intent>,
    pub(super) newest: Option<Version>,
}

/// A prewritten value. `None` is a deletion, here and in a version.
pub(super) struct Intent {
    pub(super) lock: Lock,
    pub(super) value: Option<Bytes>,
}

/// A committed value, which is also the outcome of its transaction.
#[derive(Clone)]
pub(super) struct Version {
    pub(super) commit: Timestamp,
    pub(super) owner: Owner,
    pub(super) value: Option<Bytes>,
}

/// A row whose head is decoded.
pub(super) struct View<'a, C> {
    pub(super) cells: &'a C,
    pub(super) head: Head,
}

impl<'a, C: Cells> View<'a, C> {
    pub(super) fn open(cells: &'a C) -> Result<Self, DecodeError> {
        let head = cells.get(HEAD).map(take_all).transpose()?.unwrap_or_default();
        Ok(Self { cells, head })
    }

    pub(super) fn lock(&self) -> Option<&Lock> {
        self.head.intent.as_ref().map(|intent| &intent.lock)
    }

    pub(super) fn is_locked_by(&self, owner: Owner) -> bool {
        self.lock().is_some_and(|lock| lock.owner == owner)
    }

    /// Returns the refusal of a transaction that began before the horizon.
    pub(super) fn too_old(&self, start: Timestamp) -> Option<Response> {
        let horizon = self.cells.horizon();
        if start < horizon { Some(Response::TooOld { horizon }) } else { None }
    }

    /// Returns the newest version that is not above `at`.
    pub(super) fn visible_at(&self, at: Timestamp) -> Result<Option<Version>, DecodeError> {
        match &self.head.newest {
            // The key was written after the snapshot, so the value is in an older cell.
            Some(newest) if at < newest.commit => {
                let older = self.cells.range(&[VERSIONS], &after_version(at)).next_back();
                older.map(|(_, version)| take_all(version)).transpose()
            }
            // The usual case needs no search.
            newest => Ok(newest.clone()),
        }
    }

    /// Returns the oldest version that is above `at`.
    pub(super) fn first_after(&self, at: Timestamp) -> Result<Option<Version>, DecodeError> {
        let Some(newest) = self.head.newest.as_ref().filter(|newest| at < newest.commit) else {
            return Ok(None);
        };

        match self.cells.range(&after_version(at), &[MARKS]).next() {
            Some((_, version)) => take_all(version).map(Some),
            None => Ok(Some(newest.clone())),
        }
    }

    /// Returns what this row knows about a transaction.
    pub(super) fn status(&self, owner: Owner) -> Result<Response, DecodeError> {
        if self.is_locked_by(owner) {
            return Ok(Response::Held);
        }

        // A transaction commits a key only if no other one has since its start.
        if let Some(version) = self.first_after(owner.start)?
            && version.owner == owner
        {
            return Ok(Response::Committed(version.commit));
        }

        if self.has_mark(owner) {
            return Ok(Response::RolledBack);
        }
        // Before the horizon, a missing outcome may be a collected one.
        Ok(self.too_old(owner.start).unwrap_or(Response::Missing))
    }

    pub(super) fn has_mark(&self, owner: Owner) -> bool {
        self.cells.get(&mark_name(owner)).is_some()
    }

    /// Returns up to `max` cells that no transaction from `horizon` on needs.
    pub(super) fn garbage(
        &self,
        horizon: Timestamp,
        max: usize,
    ) -> Result<Vec<Bytes>, DecodeError> {
        let mut names = Vec::new();
        if let Some(visible) = self.visible_at(horizon)? {
            let end = match visible.value {
                // Snapshots at the horizon still read this value.
                Some(_) => version_name(visible.commit),
                // A deletion reads the same as no version at all.
                None => after_version(visible.commit),
            };
            // Oldest first: a deletion that went before an older value would uncover that value.
            names.extend(self.cells.range(&[VERSIONS], &end).take(max).map(|(name, _)| name));
        }

        // The horizon refuses the prewrites against which these marks protect.
        let end = mark_name(Owner { start: horizon, client: ClientId(0) });
        let marks = self.cells.range(&[MARKS], &end).map(|(name, _)| name);
        names.extend(marks.take(max - names.len()));
        Ok(names)
    }

    /// Returns whether the newest version is a deletion that all snapshots from `horizon` on see.
    pub(super) fn is_deleted_at(&self, horizon: Timestamp) -> bool {
        self.head.newest.as_ref().is_some_and(|it| it.value.is_none() && it.commit <= horizon)
    }
}

impl Change {
    pub(super) fn head(head: &Head) -> Self {
        let is_empty = head.intent.is_none() && head.newest.is_none();
        Self { name: Bytes::from_static(HEAD), value: (!is_empty).then(|| to_bytes(head)) }
    }

    pub(super) fn older_version(version: &Version) -> Self {
        Self { name: version_name(version.commit).into(), value: Some(to_bytes(version)) }
    }

    pub(super) fn mark(owner: Owner) -> Self {
        Self { name: mark_name(owner).into(), value: Some(Bytes::new()) }
    }

    /// Fails unless a row can read the cell.
    pub(super) fn check(&self) -> Result<(), DecodeError> {
        let Some(value) = self.value.clone() else { return Ok(()) };
        let is_valid = match self.name.first() {
            None => take_all::<Head>(value).is_ok(),
            Some(&VERSIONS) => self.name == version_name(take_all::<Version>(value)?.commit),
            Some(&MARKS) => self.name.len() == MARK_NAME_BYTES && value.is_empty(),
            Some(_) => false,
        };
        if is_valid { Ok(()) } else { Err(DecodeError::Mismatch { field: "cell" }) }
    }
}

impl Wire for Head {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(1);
        self.intent.encode(out);
        self.newest.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, 1)?;
        Ok(Self { intent: Wire::decode(input)?, newest: Wire::decode(input)? })
    }
}

impl Wire for Intent {
    fn encode(&self, out: &mut BytesMut) {
        self.lock.encode(out);
        self.value.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { lock: Wire::decode(input)?, value: take_optional_copy(input)? })
    }
}

impl Wire for Version {
    fn encode(&self, out: &mut BytesMut) {
        self.commit.encode(out);
        self.owner.encode(out);
        self.value.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let commit = Wire::decode(input)?;
        Ok(Self { commit, owner: Wire::decode(input)?, value: take_optional_copy(input)? })
    }
}

/// Returns the time of the deletion if the head cell has no lock, and a deletion as its newest
/// version. It allocates nothing, so that a scan can pass many such rows.
#[must_use]
pub fn deletion_in_head(cell: &[u8]) -> Option<Timestamp> {
    // Version 1, no lock, and a newest version.
    let version = cell.strip_prefix(&[1, 0, 1])?;
    let (commit, owner) = version.split_first_chunk()?;
    let (_start, client) = owner.split_first_chunk::<8>()?;

    // The last byte of a varint is its only one below 128.
    let value = &client[client.iter().position(|byte| *byte < 128)? + 1..];
    (value == [0]).then(|| Timestamp::from_u64(u64::from_be_bytes(*commit)))
}

fn take_all<T: Wire>(mut cell: Bytes) -> Result<T, DecodeError> {
    let value = T::decode(&mut cell)?;
    if cell.is_empty() { Ok(value) } else { Err(DecodeError::Mismatch { field: "cell" }) }
}

fn to_bytes(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::with_capacity(64);
    value.encode(&mut out);
    out.freeze()
}

fn version_name(commit: Timestamp) -> Vec<u8> {
    [&[VERSIONS][..], &commit.to_be_bytes()].concat()
}

/// Returns a bound after the version at `commit`, and before all later ones.
fn after_version(commit: Timestamp) -> Vec<u8> {
    [&[VERSIONS][..], &commit.to_be_bytes(), &[0]].concat()
}

fn mark_name(owner: Owner) -> Vec<u8> {
    [&[MARKS][..], &owner.start.to_be_bytes(), &owner.client.0.to_be_bytes()].concat()
}

const HEAD: &[u8] = &[];
const VERSIONS: u8 = 1;
const MARKS: u8 = 2;
/// The kind, the start and the client.
const MARK_NAME_BYTES: usize = 1 + 8 + 8;
