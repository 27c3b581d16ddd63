//! The corrupt entries of a store, from their discovery to their mending.
//!
//! ```text
//! Wanted --> Copied --> mended in the file, or InMemory
//!    +-----> NoCopy --> GivenUp
//! ```

use std::collections::BTreeMap;
use std::ops::Bound;

use quorate_core::{Bytes, Disk};
use quorate_wal::RestoreError;

use super::Problem;
use super::files::Files;
use crate::primary::{Index, Position, Replica};

#[derive(Default)]
pub(super) struct Flaws {
    entries: BTreeMap<Position, Flaw>,
    /// The entries take turns, so that one without a copy does not keep the others corrupt.
    last_wanted: Position,
    mended: u64,
}

#[derive(Clone, PartialEq)]
enum Flaw {
    Wanted,
    /// The next inspection writes this copy.
    Copied(Bytes),
    /// The file cannot take this copy.
    InMemory(Bytes),
    NoCopy,
    GivenUp,
}

impl Flaws {
    /// Notes that an entry is corrupt, and returns the data that readers get in its place.
    pub(super) fn note(&mut self, position: Position) -> Option<Bytes> {
        if self.entries.len() < FLAWS_MAX {
            self.entries.entry(position).or_insert(Flaw::Wanted);
        }
        match self.entries.get(&position)? {
            Flaw::InMemory(copy) => Some(copy.clone()),
            Flaw::GivenUp => Some(Bytes::new()),
            Flaw::Wanted | Flaw::Copied(_) | Flaw::NoCopy => None,
        }
    }

    /// Takes the result of the replica's search for a copy, and names the next entry.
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
        if self.entries.is_empty() || mending.wanted.is_some() || self.bytes() > COPY_BYTES_MAX {
            return;
        }

        let later = self.entries.range((Bound::Excluded(self.last_wanted), Bound::Unbounded));
        if let Some((&position, _)) = later.chain(&self.entries).find(|(_, it)| it.needs_copy()) {
            self.last_wanted = position;
            mending.wanted = Some(position);
        }
    }

    pub(super) fn give_up(&mut self, index: Index) {
        for (position, flaw) in &mut self.entries {
            if position.index == index && *flaw == Flaw::NoCopy {
                *flaw = Flaw::GivenUp;
            }
        }
    }

    fn bytes(&self) -> usize {
        let lengths = self.entries.values().map(|flaw| match flaw {
            Flaw::Copied(copy) | Flaw::InMemory(copy) => copy.len(),
            Flaw::Wanted | Flaw::NoCopy | Flaw::GivenUp => 0,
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

        // A read notes the entry, if the scrubbing has found one that is still in the log.
        let damages = self.wal.damages();
        for record in damages.iter().filter_map(|damage| damage.index) {
            let index = self.header.lock().entry_of(record);
            _ = self.read(index..index.next(), 0);
        }

        let flaws = self.flaws.lock();
        let mut problems = Vec::new();
        for (&Position { index, .. }, flaw) in &flaws.entries {
            match flaw {
                Flaw::Wanted | Flaw::Copied(_) => problems.push(Problem::Corrupt { index }),
                Flaw::NoCopy => problems.push(Problem::NoCopy { index }),
                Flaw::GivenUp => problems.push(Problem::GivenUp { index }),
                // The scrubbing reports the file.
                Flaw::InMemory(_) => {}
            }
        }
        if problems.is_empty() {
            problems.extend(damages.into_iter().map(Problem::Damaged));
        }
        if flaws.mended > 0 {
            problems.push(Problem::Mended { entries: flaws.mended });
        }
        problems
    }

    fn mend(&self, position: Position, flaw: Flaw) {
        // After a cut, the index would name another entry.
        let _guard = self.truncation.read();
        let header = self.header.lock().clone();
        let record = header.record_of(position.index);

        // An entry must not be given up because of one bad read.
        let is_stored = position.index >= header.outline.first() && header.outline.holds(position);
        if !is_stored || (flaw.needs_copy() && self.wal.read(record).is_ok()) {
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
            Err(RestoreError::NoPlace(_)) => Flaw::InMemory(copy),
            // The copy has another checksum, or the disk has failed.
            Err(_) => Flaw::Wanted,
        };
        flaws.entries.insert(position, next);
    }
}

/// With more corrupt entries, or more bytes of their copies, a replica needs a new directory.
const FLAWS_MAX: usize = 1024;
const COPY_BYTES_MAX: usize = 16 << 20;
