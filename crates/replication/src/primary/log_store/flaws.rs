//! Tracks corrupt entries (*flaws*) from their discovery to their repair.
//!
//! A failed read registers the flaw. The replica then asks its peers for a good copy (see
//! `replica/mending.rs`), and the next `LogStore::inspect` writes that copy into the file.
//!
//! ```text
//! Wanted --> Copied --> mended in the file, or InMemory
//!    +-----> NoCopy --> GivenUp
//! ```

use std::collections::BTreeMap;
use std::ops::Bound;

use quorate_core::{Bytes, Disk};
use quorate_wal::{ReadError, RestoreError};

use super::Problem;
use super::files::Files;
use crate::primary::{Index, Position, Replica};

#[derive(Default)]
pub(super) struct Flaws {
    entries: BTreeMap<Position, Flaw>,
    /// The entry that was requested last. Requests go round-robin, so that an entry without a copy
    /// does not block the repair of others.
    last_wanted: Position,
    /// The number of entries repaired since the store was opened.
    mended: u64,
}

#[derive(Clone, PartialEq)]
enum Flaw {
    /// A copy has yet to be fetched from a peer.
    Wanted,
    /// The next inspection writes this copy.
    Copied(Bytes),
    /// The copy cannot be written in place, so reads are served from memory.
    InMemory(Bytes),
    /// No peer had a copy during the last search.
    NoCopy,
    /// The application has accepted the loss, and the entry reads as these bytes.
    GivenUp(Bytes),
}

impl Flaws {
    /// Registers a corrupt entry. Returns the data to use in its place, if there is any.
    pub(super) fn note(&mut self, position: Position) -> Option<Bytes> {
        if self.entries.len() < FLAWS_MAX {
            self.entries.entry(position).or_insert(Flaw::Wanted);
        }
        match self.entries.get(&position)? {
            Flaw::InMemory(data) | Flaw::GivenUp(data) => Some(data.clone()),
            Flaw::Wanted | Flaw::Copied(_) | Flaw::NoCopy => None,
        }
    }

    /// Collects the result of the replica's last search for a copy, and requests the next search.
    pub(super) fn exchange(&mut self, replica: &mut Replica) {
        let mending = &mut replica.mending;
        if let Some(outcome) = mending.outcome.take() {
            mending.wanted.take_if(|wanted| *wanted == outcome.position);
            if let Some(flaw) = self.entries.get_mut(&outcome.position)
                && flaw.needs_copy()
            {
                *flaw = outcome.copy.map_or(Flaw::NoCopy, Flaw::Copied);
            }
        }

        // Only one request may be pending, and the copies in memory are limited.
        if self.entries.is_empty() || mending.wanted.is_some() || self.bytes() > COPY_BYTES_MAX {
            return;
        }

        let later = self.entries.range((Bound::Excluded(self.last_wanted), Bound::Unbounded));
        if let Some((&position, _)) = later.chain(&self.entries).find(|(_, flaw)| flaw.needs_copy())
        {
            self.last_wanted = position;
            mending.wanted = Some(position);
        }
    }

    pub(super) fn give_up(&mut self, index: Index, stand_in: &Bytes) {
        for (position, flaw) in &mut self.entries {
            if position.index == index && *flaw == Flaw::NoCopy {
                *flaw = Flaw::GivenUp(stand_in.clone());
            }
        }
    }

    fn bytes(&self) -> usize {
        let lengths = self.entries.values().map(|flaw| match flaw {
            Flaw::Copied(copy) | Flaw::InMemory(copy) => copy.len(),
            Flaw::Wanted | Flaw::NoCopy | Flaw::GivenUp(_) => 0,
        });
        lengths.sum()
    }
}

impl Flaw {
    const fn needs_copy(&self) -> bool {
        matches!(self, Self::Wanted | Self::NoCopy)
    }
}

impl<D: Disk> Files<D> {
    /// Writes the copies that have arrived, and returns the corruption that remains.
    pub(super) fn inspect_flaws(&self) -> Vec<Problem> {
        let known = self.flaws.lock().entries.clone();
        for (position, flaw) in known {
            self.mend(position, flaw);
        }

        // Read each entry that scrubbing found corrupt. The read registers the flaw, unless the
        // entry is no longer in the log.
        let corruptions = self.wal.damages();
        for record in corruptions.iter().filter_map(|corruption| corruption.index) {
            let index = self.header.lock().entry_of(record);
            _ = self.read(index..index.next(), 0);
        }

        let is_compacted = self.header.lock().outline.horizon.is_compacted();
        let flaws = self.flaws.lock();
        let mut problems = Vec::new();
        for (&Position { index, .. }, flaw) in &flaws.entries {
            match flaw {
                Flaw::Wanted | Flaw::Copied(_) => problems.push(Problem::Corrupt { index }),
                Flaw::NoCopy if is_compacted => problems.push(Problem::NoEqualCopy { index }),
                Flaw::NoCopy => problems.push(Problem::NoCopy { index }),
                Flaw::GivenUp(_) => problems.push(Problem::GivenUp { index }),
                // The entry is readable. The corrupt file is reported below, once scrubbing finds
                // it.
                Flaw::InMemory(_) => {}
            }
        }
        if problems.is_empty() {
            problems.extend(corruptions.into_iter().map(Problem::Damaged));
        }
        if flaws.mended > 0 {
            problems.push(Problem::Mended { entries: flaws.mended });
        }
        problems
    }

    fn mend(&self, position: Position, flaw: Flaw) {
        // A concurrent truncation could assign this index to another entry.
        let _guard = self.truncation.read();
        let header = self.header.lock().clone();
        let record = header.record_of(position.index);

        // Forget the flaw if the entry is gone, or if the read error turns out to be transient.
        let is_stored = position.index >= header.outline.first() && header.outline.holds(position);
        let is_sound = || matches!(self.wal.read(record), Ok(_) | Err(ReadError::Compacted { .. }));
        if !is_stored || (flaw.needs_copy() && is_sound()) {
            self.flaws.lock().entries.remove(&position);
            return;
        }

        let Flaw::Copied(copy) = flaw else { return };
        let outcome = self.wal.mend(record, &copy);
        let mut flaws = self.flaws.lock();
        let next = match outcome {
            Ok(()) => {
                flaws.entries.remove(&position);
                flaws.mended += 1;
                return;
            }
            // The peer may have compacted differently, and its version could bring a key back.
            Err(RestoreError::NoPlace(_) | RestoreError::Mismatch { .. })
                if header.outline.horizon.is_compacted() =>
            {
                Flaw::NoCopy
            }
            Err(RestoreError::NoPlace(_)) => Flaw::InMemory(copy),
            // The copy does not match the stored checksum, or the write failed. Fetch it again.
            Err(_) => Flaw::Wanted,
        };
        flaws.entries.insert(position, next);
    }
}

/// Limits on the tracked entries and on their copies in memory. A replica with more corruption than
/// this must be rebuilt in a new directory.
const FLAWS_MAX: usize = 1024;
const COPY_BYTES_MAX: usize = 16 << 20;
