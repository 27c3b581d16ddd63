//! The file `COMMIT`, which preserves the commit index across restarts. `LogStore` documents its
//! format.
//!
//! A committed entry stays committed, so an outdated file is still correct. Appends therefore never
//! wait for it.

use std::io;

use bytes::{Buf as _, BufMut as _};
use parking_lot::Mutex;
use quorate_clocks::Generation;
use quorate_core::{Disk, File};
use twox_hash::XxHash3_64;

use crate::primary::commit::Commit;
use crate::primary::{Index, Position};

pub(super) struct CommitFile<D: Disk> {
    /// The latest commit, which may not be written yet. The driver takes this lock, so it is never
    /// held during I/O.
    pub(super) noted: Mutex<Commit>,
    /// Lock order: `slots`, then `noted`.
    slots: Mutex<Slots<D::File>>,
}

/// The state of the file, whose two slots are overwritten alternately.
struct Slots<F> {
    file: Option<F>,
    /// The sequence number of the durable slot. Writes go to the other slot, so a crash cannot tear
    /// this one.
    sequence: u64,
    written: Commit,
    is_synced: bool,
    /// Whether writes are suppressed, because the store is closed or the file is the only evidence
    /// that entries were lost.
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
            newest =
                slots.into_iter().flatten().max_by_key(|slot| slot.sequence).unwrap_or_default();
            // A killed process may have left the newest slot unsynced. The sync may fail on a
            // read-only disk, where there is nothing to sync.
            _ = file.sync_data();
        }

        let Slot { sequence, commit } = newest;
        let slots = Slots { file, sequence, written: commit, is_synced: true, is_frozen: false };
        Ok(Self { noted: Mutex::new(commit), slots: Mutex::new(slots) })
    }

    /// Writes the noted commit without a sync, which is enough to survive a process crash. Returns
    /// `false` if another thread is using the file.
    pub(super) fn try_write(&self, disk: &D) -> bool {
        let Some(mut slots) = self.slots.try_lock() else { return false };
        let commit = *self.noted.lock();
        // On failure, the next `save` retries the write and reports the error.
        _ = slots.write(disk, commit);
        true
    }

    /// Makes the noted commit durable.
    pub(super) fn save(&self, disk: &D) -> io::Result<()> {
        let mut slots = self.slots.lock();
        let commit = *self.noted.lock();
        slots.save(disk, commit)
    }

    /// Durably lowers the commit before a truncation. Otherwise the next start would mistake the
    /// truncated entries for lost ones.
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
        // The first save must also make the directory entry durable. If a crash prevents that,
        // reopening the log syncs the directory.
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
        let commit = Commit { position, confirmed_generation: Generation(fields.get_u64_le()) };
        let slot = Self { sequence, commit };

        // Re-encoding the slot verifies both the magic bytes and the checksum.
        Ok((slot.to_bytes() == bytes).then_some(slot))
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u64_le(self.sequence);
        bytes.put_u64_le(self.commit.position.generation.0);
        bytes.put_u64_le(self.commit.position.index.0);
        bytes.put_u64_le(self.commit.confirmed_generation.0);
        bytes.put_u64_le(XxHash3_64::oneshot(&bytes));
        bytes
    }
}

const NAME: &str = "COMMIT";
const MAGIC: &[u8] = b"COMMIT\0\x01";
const SLOT_BYTES: usize = 48;

/// Puts the slots into different sectors, so that a torn write affects only one.
const SLOT_DISTANCE: u64 = 4096;
