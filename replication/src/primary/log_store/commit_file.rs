//! The file `COMMIT`, whose format is documented at `LogStore`.
//!
//! An old commit is still a true one, so no append waits for this file.

use std::io;

use bytes::{Buf as _, BufMut as _};
use parking_lot::Mutex;
use quorate_clocks::Generation;
use quorate_core::{Disk, File};
use twox_hash::XxHash3_64;

use crate::primary::commit::Commit;
use crate::primary::{Index, Position};

pub(super) struct CommitFile<D: Disk> {
    /// Never locked during I/O, because the driver takes this lock.
    pub(super) noted: Mutex<Commit>,
    /// Lock it before `noted`.
    slots: Mutex<Slots<D::File>>,
}

struct Slots<F> {
    file: Option<F>,
    /// The sequence of the durable slot. Writes go to the other one, so a crash tears at most that.
    sequence: u64,
    written: Commit,
    is_synced: bool,
    /// Whether the file must stay as it is.
    is_frozen: bool,
}

#[derive(Default)]
struct Slot {
    sequence: u64,
    commit: Commit,
}

impl<D: Disk> CommitFile<D> {
    pub(super) fn open(disk: &D) -> io::Result<Self> {
        let file = match disk.open(NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };

        let mut newest = Slot::default();
        if let Some(file) = &file {
            let slots = [Slot::read(file, 0)?, Slot::read(file, SLOT_DISTANCE)?];
            newest = slots.into_iter().flatten().max_by_key(|it| it.sequence).unwrap_or_default();
            // A killed process may have left that slot unsynced. A read-only disk has no such slot.
            _ = file.sync_data();
        }

        let Slot { sequence, commit } = newest;
        let slots = Slots { file, sequence, written: commit, is_synced: true, is_frozen: false };
        Ok(Self { noted: Mutex::new(commit), slots: Mutex::new(slots) })
    }

    /// Writes the noted commit without a sync, so that it survives if the process is killed.
    /// Returns `false` if a sync is in the way.
    pub(super) fn try_write(&self, disk: &D) -> bool {
        let Some(mut slots) = self.slots.try_lock() else { return false };
        let commit = *self.noted.lock();
        // The next `save` writes it again, and returns its error.
        _ = slots.write(disk, commit);
        true
    }

    /// Makes the noted commit durable.
    pub(super) fn save(&self, disk: &D) -> io::Result<()> {
        let mut slots = self.slots.lock();
        let commit = *self.noted.lock();
        slots.save(disk, commit)
    }

    /// Lowers the commit durably. A later start would take a cut below it for a lost end.
    pub(super) fn lower(&self, disk: &D, position: Position) -> io::Result<()> {
        let mut slots = self.slots.lock();
        let commit = Commit { position, ..*self.noted.lock() };
        slots.save(disk, commit)?;
        *self.noted.lock() = commit;
        Ok(())
    }

    pub(super) fn set_frozen(&self, is_frozen: bool) {
        self.slots.lock().is_frozen = is_frozen;
    }
}

impl<F: File> Slots<F> {
    fn write(&mut self, disk: &impl Disk<File = F>, commit: Commit) -> io::Result<()> {
        if self.is_frozen || commit == self.written {
            return Ok(());
        }
        let file = match &mut self.file {
            Some(file) => file,
            empty @ None => empty.insert(disk.create_new(NAME)?),
        };

        let slot = Slot { sequence: self.sequence.wrapping_add(1), commit };
        file.write_all_at(slot.sequence % 2 * SLOT_DISTANCE, &slot.to_bytes())?;
        self.written = commit;
        self.is_synced = false;
        Ok(())
    }

    fn save(&mut self, disk: &impl Disk<File = F>, commit: Commit) -> io::Result<()> {
        self.write(disk, commit)?;
        let Some(file) = &self.file else { return Ok(()) };
        if self.is_frozen || self.is_synced {
            return Ok(());
        }

        file.sync_data()?;
        // A later opening of the log also makes the name durable.
        if self.sequence == 0 {
            disk.sync_dir()?;
        }
        self.sequence = self.sequence.wrapping_add(1);
        self.is_synced = true;
        Ok(())
    }
}

impl Slot {
    /// Returns `None` if the slot is missing, torn, or of another format.
    fn read(file: &impl File, offset: u64) -> io::Result<Option<Self>> {
        let mut bytes = [0; SLOT_BYTES];
        let mut filled = 0;
        while filled < SLOT_BYTES {
            match file.read_at(offset + filled as u64, &mut bytes[filled..])? {
                0 => return Ok(None),
                count => filled += count,
            }
        }

        let mut fields = &bytes[MAGIC.len()..];
        let sequence = fields.get_u64_le();
        let generation = Generation(fields.get_u64_le());
        let position = Position { generation, index: Index(fields.get_u64_le()) };
        let commit = Commit { position, confirmed_in: Generation(fields.get_u64_le()) };
        let slot = Self { sequence, commit };
        Ok((slot.to_bytes() == bytes).then_some(slot))
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u64_le(self.sequence);
        bytes.put_u64_le(self.commit.position.generation.0);
        bytes.put_u64_le(self.commit.position.index.0);
        bytes.put_u64_le(self.commit.confirmed_in.0);
        bytes.put_u64_le(XxHash3_64::oneshot(&bytes));
        bytes
    }
}

const NAME: &str = "COMMIT";
const MAGIC: &[u8] = b"COMMIT\0\x01";
const SLOT_BYTES: usize = 48;

/// A torn write changes only its own sector.
const SLOT_DISTANCE: u64 = 4096;
