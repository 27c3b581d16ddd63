//! The I/O of one group commit, which the leader (see `lead.rs`) performs without the state lock.
//!
//! `Job::new` copies what it needs from the state, `run` writes and syncs one chunk, and `finish`
//! stores the results back. If the chunk belongs to a new segment, the job first *rolls*: it ends
//! the old segment with a Seal frame, which holds the footer, and creates the next one.
//!
//! A full disk must not break the log. A write that does not fit is therefore undone, and the file
//! keeps a *reserve* of zeros after its last frame, with space for a truncation that frees
//! segments.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_core::{Disk, File};

use super::state::{Chunk, State, Synced};
use crate::config::{Config, Preallocate};
use crate::error::WriteError;
use crate::format::frame::{self, HEAD_BYTES};
use crate::format::header::Header;
use crate::format::name::Name;
use crate::format::{padded, to_usize};
use crate::log::create::{self, CreateError, Spare};
use crate::log::segment::Active;
use crate::maintenance::presence::missing_error;
use crate::newest;
use crate::reading::source::Source;

/// One chunk that is being written.
pub(super) struct Job<F> {
    chunk: Chunk,
    file: Arc<F>,
    /// The segment at which the job begins.
    name: Name,
    offset: u64,
    /// The length of `file`.
    file_bytes: u64,
    /// The bytes of `file` before this offset are durable. Each new frame stores this offset, and
    /// so *certifies* those bytes for recovery.
    promise: u64,
    /// Bytes that may be only in the page cache after a failed sync in an earlier process, and must
    /// be rewritten first. See [`Active::doubtful`].
    doubtful: Option<Range<u64>>,
    /// The copy that has replaced the active segment, if `doubtful` was rewritten that way.
    renewed: Option<Arc<F>>,
    /// Whether preallocation has failed in this segment because the disk was full.
    lacks_room: bool,
    /// The space after the frames that is reserved for truncations.
    reserve: u64,
    roll: Option<Roll<F>>,
    /// The file of a removed segment, to be used for the next one.
    pub(super) spare: Option<Spare>,
    syncs: u64,
    bytes_written: u64,
}

/// The change to a new segment, before the first chunk in it is written.
struct Roll<F> {
    old: Arc<F>,
    /// The offset of the Seal and its bytes. `None` if it is already written.
    seal: Option<(u64, BytesMut)>,
    /// Whether the frames before the Seal are durable.
    is_synced: bool,
    /// The length of the file `old`.
    old_bytes: u64,
    seal_crc: u32,
    sealed_at_ms: u64,
    is_sealed: bool,
    header: Header,
    /// The file of the new segment, once the roll is complete.
    next: Option<Arc<F>>,
}

pub(super) enum Failure {
    /// No part of the chunk is on the disk, or will be after a crash. The log can continue.
    Undone(WriteError),
    /// The content of the file is unknown, so the log must refuse all further changes.
    Broken(io::Error),
}

impl<F: File> Job<F> {
    pub(super) fn new<D: Disk<File = F>>(state: &mut State<D>, chunk: Chunk) -> Self {
        let active = &state.segments.active;
        let mut offset = active.content.end;
        let file_bytes = active.file_bytes;
        let file = Arc::clone(&active.file);
        let mut promise = state.synced.end;

        let roll = (chunk.sequence != active.header.sequence).then(|| Roll::new(state));
        if let Some(roll) = &roll {
            offset = roll.header.end();
            promise = offset;
        }

        let spare = roll.as_ref().and_then(|_| state.spares.pop());
        let active = &state.segments.active;
        Self {
            chunk,
            file,
            name: active.header.name(),
            offset,
            file_bytes,
            promise,
            doubtful: active.doubtful.map(|from| from..active.content.end),
            renewed: None,
            lacks_room: active.lacks_room,
            reserve: reserve(&state.tip.state),
            roll,
            spare,
            syncs: 0,
            bytes_written: 0,
        }
    }

    /// Writes and syncs the chunk. Can be called again after [`Failure::Undone`].
    pub(super) fn run<D: Disk<File = F>>(
        &mut self,
        disk: &D,
        config: &Config,
    ) -> Result<(), Failure> {
        // Writes to a deleted file succeed, but a restart would not find them. The check costs
        // little beside a sync.
        if self.chunk.is_synced && self.file.is_deleted() {
            return Err(Failure::Undone(missing_error(self.name)));
        }

        self.rewrite_doubtful(disk, config)?;
        self.run_roll(disk, config)?;
        if !self.chunk.frames.is_empty() {
            self.write(config)?;
        }

        // A segment without frames is durable since its creation.
        let is_durable = self.roll.is_some() && self.chunk.frames.is_empty();
        if self.chunk.is_synced && !is_durable {
            self.file.sync_data().map_err(Failure::Broken)?;
            self.syncs += 1;
        }
        Ok(())
    }

    /// Writes the range `doubtful` again, because only durable bytes may be certified. The segment
    /// is copied, since a torn write in place could corrupt acknowledged records. If there is no
    /// room for a copy, as in a log that fills half of its disk, the range is written in place.
    fn rewrite_doubtful<D: Disk<File = F>>(
        &mut self,
        disk: &D,
        config: &Config,
    ) -> Result<(), Failure> {
        let Some(doubtful) = self.doubtful.clone() else { return Ok(()) };
        let sequence =
            self.roll.as_ref().map_or(self.chunk.sequence, |roll| roll.header.sequence - 1);

        // The copy needs a reserve, in case the chunk does not fit and the caller must truncate. A
        // sealed segment has none, because its file ends with the Seal.
        let is_sealed = self.roll.as_ref().is_some_and(|roll| roll.is_sealed);
        let has_reserve = config.preallocate != Preallocate::None && !is_sealed;
        let zeros = if has_reserve { self.reserve } else { 0 };
        let file_bytes = doubtful.end + zeros;

        let created = create::copy(disk, sequence, &*self.file, doubtful.end, zeros);
        let copied = created.and_then(|created| {
            created.publish(disk).inspect_err(|_| created.discard(disk))?;
            Ok(created.file)
        });
        match copied {
            Ok(file) => {
                if let Some(roll) = &mut self.roll {
                    roll.old = Arc::clone(&file);
                    roll.old_bytes = file_bytes;
                }
                self.file = Arc::clone(&file);
                self.file_bytes = file_bytes;
                self.renewed = Some(file);
            }
            Err(CreateError::NotCreated(_)) => {
                let file = &*self.file;
                let write_back = |at, bytes: &[u8]| file.write_all_at(at, bytes);
                let mut source = Source::scan(file).map_err(Failure::Broken)?;
                source.copy(doubtful.start, doubtful.end, write_back).map_err(Failure::of)?;
                file.sync_data().map_err(Failure::Broken)?;
            }
            Err(error) => return Err(Failure::of_segment(error)),
        }

        self.doubtful = None;
        self.syncs += 1;
        self.bytes_written += doubtful.end - doubtful.start;
        Ok(())
    }

    /// Writes the frames of the chunk, followed by any zeros that the preallocation mode needs.
    fn write(&mut self, config: &Config) -> Result<(), Failure> {
        let promise = u32::try_from(self.promise).expect("`Config` keeps segments below 4 GiB");
        frame::finish(&mut self.chunk.frames, promise, self.chunk.salt);
        if config.preallocate == Preallocate::Reserve {
            self.allocate(u64::from(config.segment_bytes) + self.reserve)?;
        }

        let frame_bytes = self.chunk.frames.len();
        let end = self.end();
        let room = self.file_bytes.saturating_sub(end);
        let zeros = match config.preallocate {
            Preallocate::None => 0,
            // This reserve allows a truncation to free a full disk.
            _ if room < self.reserve && !self.chunk.is_freeing => self.reserve,
            Preallocate::ZeroAhead { .. } | Preallocate::Reserve => 0,
            // Old frames of the reused file follow. An empty head separates them from the log.
            Preallocate::Recycle { .. } => room.min(HEAD_BYTES as u64),
        };

        // Append the zeros to the buffer temporarily, so that one write covers both.
        self.chunk.frames.resize(frame_bytes + to_usize(zeros), 0);
        let frames = &self.chunk.frames;
        let written = write_or_undo(&*self.file, self.offset, frames, &mut self.file_bytes);
        self.chunk.frames.truncate(frame_bytes);
        written?;
        self.bytes_written += frame_bytes as u64 + zeros;

        match config.preallocate {
            Preallocate::ZeroAhead { step } if zeros != 0 && self.wants_zeros(step) => {
                self.zero_ahead(step.into(), config.segment_bytes.into())
            }
            _ => Ok(()),
        }
    }

    /// Returns whether zeros should follow these frames, which have extended the file.
    fn wants_zeros(&self, step: u32) -> bool {
        // If the next group is as long as this one, it will extend the file despite the zeros.
        let is_long = self.chunk.frames.len() >= to_usize(step);
        // These callers have already waited for a new segment, so do not delay them further.
        let has_rolled = self.roll.is_some();

        // Zeros only help syncs, which then need not write file metadata.
        self.chunk.is_synced && !is_long && !has_rolled && !self.lacks_room
    }

    /// Returns the offset after the frames.
    fn end(&self) -> u64 {
        self.offset + self.chunk.frames.len() as u64
    }

    /// If the frames do not fit into the file, reserves the space of a whole segment, and extends
    /// the file to that length. If that fails, each write extends the file.
    fn allocate(&mut self, segment_bytes: u64) -> Result<(), Failure> {
        let end = segment_bytes.max(self.end());

        // Count the reserve as needed space. Recovery leaves a file with only the reserve, and
        // short frames that fit into it would otherwise skip the allocation.
        let may_use_reserve = self.chunk.is_freeing || self.lacks_room;
        let needed_bytes = self.end() + if may_use_reserve { 0 } else { self.reserve };
        if needed_bytes <= self.file_bytes {
            return Ok(());
        }

        let created = self.file.allocate(end).and_then(|is_allocated| {
            if is_allocated {
                self.file.set_len(end)?;
            }
            self.file.len()
        });
        match created.map_err(Failure::of) {
            Ok(file_bytes) => self.file_bytes = file_bytes,
            // Undo the partial reservation. The frames alone may fit.
            Err(Failure::Undone(_)) => {
                self.file.set_len(self.file_bytes).map_err(Failure::Broken)?;
            }
            Err(broken) => return Err(broken),
        }
        self.lacks_room = self.file_bytes < end;
        Ok(())
    }

    /// Writes zeros up to the next multiple of `step`, but not beyond the length of a segment.
    /// Sealing truncates the file after the Seal.
    fn zero_ahead(&mut self, step: u64, segment_bytes: u64) -> Result<(), Failure> {
        let start = self.file_bytes;
        let end = start.next_multiple_of(step);
        let end = if end < segment_bytes { end } else { segment_bytes + self.reserve };
        if end <= start {
            return Ok(());
        }

        match write_zeros(&*self.file, start..end).map_err(Failure::of) {
            Ok(()) => {
                self.file_bytes = end;
                self.bytes_written += end - start;
            }
            // The frames fit. Do not try again in this segment.
            Err(Failure::Undone(_)) => {
                self.file_bytes = undo(&*self.file, start..end, start).map_err(Failure::Broken)?;
                self.lacks_room = true;
            }
            Err(broken) => return Err(broken),
        }
        Ok(())
    }

    /// Seals the segment durably, and continues in the next one. Creates the next one first: if
    /// there is no room for it, the current segment stays open, and a truncation can still free the
    /// disk.
    fn run_roll<D: Disk<File = F>>(&mut self, disk: &D, config: &Config) -> Result<(), Failure> {
        let Some(roll) = &mut self.roll else { return Ok(()) };
        if roll.next.is_some() {
            // An earlier attempt of this job has completed the roll.
            return Ok(());
        }

        let (next, file_bytes) = next_file(disk, config, &roll.header, &mut self.spare)?;
        self.syncs += 1;
        self.bytes_written += roll.header.end();

        let sealed = roll.seal(&mut self.syncs, &mut self.bytes_written);
        let published = sealed.and_then(|()| next.publish(disk).map_err(Failure::of_segment));
        if published.is_err() && self.spare.is_none() {
            next.discard(disk);
        }
        published?;
        newest::advance(disk, roll.header.sequence);

        // The spare file has become the segment.
        self.spare = None;
        self.file = next.file;
        self.file_bytes = file_bytes;
        self.lacks_room = false;
        self.syncs += 1;
        roll.next = Some(Arc::clone(&self.file));
        Ok(())
    }

    /// Records the completed steps in `state`. A roll may have failed halfway.
    fn apply_roll<D: Disk<File = F>>(&mut self, state: &mut State<D>) {
        state.spares.extend(self.spare.take());
        let active = &mut state.segments.active;
        active.doubtful = self.doubtful.take().map(|range| range.start);
        if let Some(file) = self.renewed.take() {
            active.file = file;
        }

        let Some(roll) = self.roll.take() else {
            active.file_bytes = self.file_bytes;
            active.lacks_room = self.lacks_room;
            return;
        };
        active.file_bytes = roll.old_bytes;
        if roll.is_sealed {
            active.sealed = Some(roll.seal_crc);
            active.sealed_at_ms = roll.sealed_at_ms;
        }
        if roll.is_synced && state.synced.end != active.content.end {
            state.advance_synced();
        }
        if let Some(file) = roll.next {
            let mut next = Active::new(roll.header, file);
            next.file_bytes = self.file_bytes;
            state.segments.roll(next);
            state.synced = Synced::all(&state.segments.active);
            state.stats.rolls += 1;
        }
    }

    /// Updates the state after the job, successful or not. Returns the chunk and the length of the
    /// file.
    pub(super) fn finish<D: Disk<File = F>>(mut self, state: &mut State<D>) -> (Chunk, u64) {
        state.stats.syncs += self.syncs;
        state.stats.bytes_written += self.bytes_written;
        self.apply_roll(state);
        (self.chunk, self.file_bytes)
    }
}

impl<F: File> Roll<F> {
    fn new<D: Disk<File = F>>(state: &State<D>) -> Self {
        let active = &state.segments.active;
        let end = active.content.end;
        let (seal, seal_crc, sealed_at_ms) = match active.sealed {
            Some(seal_crc) => (None, seal_crc, active.sealed_at_ms),
            None => {
                let (seal, seal_crc) = active.content.footer(state.wall_ms).seal(end, active.salt);
                (Some((end, seal)), seal_crc, state.wall_ms)
            }
        };
        Self {
            old: Arc::clone(&active.file),
            is_synced: state.synced.end == end,
            old_bytes: active.file_bytes,
            seal_crc,
            sealed_at_ms,
            is_sealed: seal.is_none(),
            seal,
            header: active.next_header(seal_crc),
            next: None,
        }
    }

    /// Writes the Seal durably, unless it already is.
    fn seal(&mut self, syncs: &mut u64, bytes_written: &mut u64) -> Result<(), Failure> {
        if self.is_sealed {
            return Ok(());
        }
        let Some((offset, seal)) = &self.seal else { return Ok(()) };

        if !self.is_synced {
            // The Seal certifies the frames before it, so they must be durable first.
            self.old.sync_data().map_err(Failure::Broken)?;
            self.is_synced = true;
            *syncs += 1;
        }

        write_or_undo(&*self.old, *offset, seal, &mut self.old_bytes)?;
        let end = offset + seal.len() as u64;
        if end < self.old_bytes {
            self.old.set_len(end).map_err(Failure::Broken)?;
            self.old_bytes = end;
        }
        self.old.sync_data().map_err(Failure::Broken)?;
        self.is_sealed = true;
        *syncs += 1;
        *bytes_written += seal.len() as u64;
        Ok(())
    }
}

impl Failure {
    fn of(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull => Self::Undone(WriteError::DiskFull),
            _ => Self::Broken(error),
        }
    }

    fn of_segment(error: CreateError) -> Self {
        match error {
            CreateError::NotCreated(error) if error.kind() == io::ErrorKind::StorageFull => {
                Self::Undone(WriteError::DiskFull)
            }
            CreateError::NotCreated(error) => {
                Self::Undone(WriteError::NoSegment { source: error.into() })
            }
            CreateError::InDoubt(error) => Self::Broken(error),
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        matches!(self, Self::Undone(WriteError::DiskFull))
    }
}

/// Creates the file of a segment, from the spare file if that is usable. Returns its length.
fn next_file<D: Disk>(
    disk: &D,
    config: &Config,
    header: &Header,
    spare: &mut Option<Spare>,
) -> Result<(create::NewSegment<D::File>, u64), Failure> {
    if let Some(old) = spare {
        let file_bytes = old.file_bytes.max(config.segment_bytes.into());
        let file_bytes = file_bytes.max(header.end() + HEAD_BYTES as u64);
        match create::recycle(disk, header, old, file_bytes) {
            // The spare file is missing or corrupt. Create another file.
            Err(CreateError::NotCreated(error)) if error.kind() != io::ErrorKind::StorageFull => {
                old.remove(disk);
                *spare = None;
            }
            created => return Ok((created.map_err(Failure::of_segment)?, file_bytes)),
        }
    }
    let created = create::new_segment(disk, header).map_err(Failure::of_segment)?;
    Ok((created, header.end()))
}

/// Writes `bytes` at `offset`, the end of the content. If the disk is full, restores the length of
/// the file and overwrites the written part with zeros, durably. Otherwise, a crash could bring
/// back a change that was reported as failed. Keeping the length also keeps the reserved space.
fn write_or_undo<F: File>(
    file: &F,
    offset: u64,
    bytes: &[u8],
    file_bytes: &mut u64,
) -> Result<(), Failure> {
    let end = offset + bytes.len() as u64;
    match file.write_all_at(offset, bytes).map_err(Failure::of) {
        Ok(()) => *file_bytes = (*file_bytes).max(end),
        Err(Failure::Undone(error)) => {
            let undone = undo(file, offset..end, *file_bytes).map_err(Failure::Broken)?;
            *file_bytes = undone;
            return Err(Failure::Undone(error));
        }
        Err(broken) => return Err(broken),
    }
    Ok(())
}

pub(crate) fn write_zeros<F: File>(file: &F, range: Range<u64>) -> io::Result<()> {
    let zeros = vec![0; to_usize(ZERO_PIECE_BYTES.min(range.end - range.start))];
    let mut offset = range.start;
    while offset < range.end {
        let end = (offset + 1).next_multiple_of(ZERO_PIECE_BYTES).min(range.end);
        file.write_all_at(offset, &zeros[..to_usize(end - offset)])?;
        offset = end;
    }
    Ok(())
}

/// Undoes a write to `range` in a file that had `file_bytes`. Returns the new length of the file.
fn undo<F: File>(file: &F, range: Range<u64>, file_bytes: u64) -> io::Result<u64> {
    let used = range.start..range.end.min(file_bytes);
    let zero = || {
        file.set_len(file_bytes)?;
        let bytes = used.end.saturating_sub(used.start);
        if bytes > UNDONE_MAX {
            return Err(io::ErrorKind::StorageFull.into());
        }
        file.write_all_at(used.start, &vec![0; to_usize(bytes)])
    };

    let new_length = match zero() {
        // Some file systems need free space even to overwrite existing bytes.
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            file.set_len(range.start)?;
            range.start
        }
        result => {
            result?;
            file_bytes
        }
    };
    file.sync_data()?;
    Ok(new_length)
}

/// Returns how much space is reserved after the frames for truncations that free a segment. Such a
/// truncation may include a new state.
pub(crate) const fn reserve(state: &Bytes) -> u64 {
    (RESERVE_BYTES + padded(state.len())) as u64
}

/// Enough for several truncations.
const RESERVE_BYTES: usize = 1 << 10;

/// Longer writes are undone by shortening the file instead of writing zeros.
const UNDONE_MAX: u64 = 1 << 20;

/// Zeros are written in small blocks. Linux may cache a large write as one unit (a folio), and
/// every later small write and sync would then have to walk all of it.
const ZERO_PIECE_BYTES: u64 = 32 << 10;
