//! The three kinds of objects of a log.

use bytes::{Bytes, BytesMut};
use quorate_clocks::Generation;
use quorate_core::{DecodeError, Wire, varint};

use super::keys::SegmentName;
use super::records::Records;
use crate::format::{Format, take_counter};
use crate::request::Version;

/// The state of a log. Each commit and each takeover is one compare-and-set of it.
///
/// ```text
/// token (varint) | log (8 bytes) | epoch (varint) | writer (8 bytes) | revision (varint)
///     | former_writer (8 bytes) | inherited_revision (varint) | low_water_mark (varint)
///     | number of runs (varint) | for each run: writer (8 bytes), last_index (varint) | tail
/// ```
///
/// This is version 2. Version 1 lacks the token, which then counts as 0.
///
/// # Invariants
///
/// - Each change raises `epoch` or `revision`. So no content returns, and an old version never
///   matches again.
/// - The records from `low_water_mark` up to the tail are in the segments of `runs`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Manifest {
    /// The fencing token of the writer.
    pub(super) token: Generation,
    /// A random id, which tells this log from a deleted one of the same name.
    pub(super) log: u64,
    /// Counts the writers, from 1.
    pub(super) epoch: u64,
    /// A random id, which tells apart two claims of one epoch.
    pub(super) writer: u64,
    /// Counts the commits of all writers. A new log has revision 1.
    pub(super) revision: u64,
    /// The writer of the epoch before, or 0.
    pub(super) former_writer: u64,
    /// The revision at the last takeover. It shows the former writer whether its commit was stored.
    pub(super) inherited_revision: u64,
    /// The first index that can be read.
    pub(super) low_water_mark: u64,
    /// The writers of the committed segments, oldest first.
    pub(super) runs: Vec<Run>,
    /// The newest records.
    pub(super) tail: Records,
}

/// The consecutive segments of one writer. A later segment of that writer was never committed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Run {
    writer: u64,
    last_index: u64,
}

/// A manifest, with the version under which it is stored.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Head {
    pub(super) manifest: Manifest,
    pub(super) version: Version,
}

/// Records that have left the tail: `writer (8 bytes) | records`.
///
/// A segment is stored before the commit that makes it part of the log. Its key names its writer,
/// so a fenced writer can replace no segment of its successor, and readers ignore its late ones.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Segment {
    pub(super) writer: u64,
    pub(super) records: Records,
}

/// An epoch that a writer has, or tries to get: `log (8 bytes) | epoch (varint)`.
///
/// A busy writer wins nearly every race for the manifest, so it reads this object and yields to a
/// later epoch. The object also shows that a missing manifest once existed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fence {
    pub(super) log: u64,
    pub(super) epoch: u64,
}

impl Manifest {
    /// Returns whether this manifest is `earlier` itself, or can have followed it.
    pub(super) const fn follows(&self, earlier: &Self) -> bool {
        if self.log != earlier.log {
            return false;
        }

        // After a restore, other writers can reach the same numbers with other records.
        let has_inherited_all = self.inherited_revision >= earlier.revision;
        match self.epoch.checked_sub(earlier.epoch) {
            None => false,
            Some(0) => self.writer == earlier.writer && self.revision >= earlier.revision,
            Some(1) => self.former_writer == earlier.writer && has_inherited_all,
            Some(_) => has_inherited_all,
        }
    }

    /// Returns whether the segment `name` is part of the log.
    pub(super) fn has_segment(&self, name: SegmentName) -> bool {
        let position = self.runs.partition_point(|run| run.last_index < name.last_index);
        self.runs.get(position).is_some_and(|run| run.writer == name.writer)
    }

    /// Moves the tail into a segment, which must be stored before this manifest.
    pub(super) fn cut_segment(&mut self) -> (SegmentName, Segment) {
        let Self { writer, revision, .. } = *self;
        let last_index = self.tail.end - 1;
        self.runs.pop_if(|run| run.writer == writer);
        self.runs.push(Run { writer, last_index });

        let records = std::mem::replace(&mut self.tail, Records::empty_at(last_index + 1));
        (SegmentName { last_index, writer, revision }, Segment { writer, records })
    }

    pub(super) fn raise_low_water_mark(&mut self, index: u64) {
        self.low_water_mark = self.low_water_mark.max(index);
        self.runs.retain(|run| run.last_index >= index);
        self.tail.skip_to(index);
    }

    /// Reads the fields that follow the token.
    fn decode_after(token: Generation, input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            token,
            log: u64::decode(input)?,
            epoch: take_counter("epoch", input)?,
            writer: u64::decode(input)?,
            revision: take_counter("revision", input)?,
            former_writer: u64::decode(input)?,
            inherited_revision: take_counter("inherited revision", input)?,
            low_water_mark: take_counter("low-water mark", input)?,
            runs: decode_runs(input)?,
            tail: Records::decode(input)?,
        })
    }
}

impl Format for Manifest {
    const MAGIC: &[u8; 4] = b"QMAN";
    const VERSION: u8 = 2;

    fn decode_older(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::decode_after(Generation(0), input)
    }
}

impl Wire for Manifest {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.token.0, out);
        self.log.encode(out);
        varint::put(self.epoch, out);
        self.writer.encode(out);
        varint::put(self.revision, out);
        self.former_writer.encode(out);
        varint::put(self.inherited_revision, out);
        varint::put(self.low_water_mark, out);

        varint::put(self.runs.len() as u64, out);
        for run in &self.runs {
            run.writer.encode(out);
            varint::put(run.last_index, out);
        }
        self.tail.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::decode_after(Generation(varint::take("token", input)?), input)
    }
}

fn decode_runs(input: &mut Bytes) -> Result<Vec<Run>, DecodeError> {
    let mut runs = Vec::new();
    for _ in 0..varint::take("number of runs", input)? {
        let writer = u64::decode(input)?;
        runs.push(Run { writer, last_index: take_counter("last index", input)? });
    }
    Ok(runs)
}

impl Format for Segment {
    const MAGIC: &[u8; 4] = b"QSEG";
}

impl Wire for Segment {
    fn encode(&self, out: &mut BytesMut) {
        self.writer.encode(out);
        self.records.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { writer: u64::decode(input)?, records: Records::decode(input)? })
    }
}

impl Format for Fence {
    const MAGIC: &[u8; 4] = b"QFEN";
}

impl Wire for Fence {
    fn encode(&self, out: &mut BytesMut) {
        self.log.encode(out);
        varint::put(self.epoch, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { log: u64::decode(input)?, epoch: take_counter("epoch", input)? })
    }
}
