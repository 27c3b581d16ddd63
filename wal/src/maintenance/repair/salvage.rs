//! Copying all readable records, including those after a missing one.

use std::io;
use std::ops::Range;

use quorate_core::{Bytes, Disk};

use super::copy::Copying;
use super::{Copied, CopyError};
use crate::config::{Config, Recovery};
use crate::error::{OpenError, ReadError};
use crate::index::Index;
use crate::log::Wal;
use crate::log::batch::Batch;
use crate::reading::records::{Next, WINDOW_BYTES};
use crate::recovery::Recovered;

/// Copies all records that [`Recovery::Salvage`] can read from the log on `from` into `to`, which
/// must be a new log. Records keep their indexes. `from` is not changed and not locked, so no
/// process may write to it.
///
/// [`copy`](crate::copy()) ends at the first missing record. This function leaves a gap there, as a
/// compaction does: [`Wal::read`] returns an error for the missing record, and [`Wal::records`]
/// skips it. Use such a copy only if each record is useful without the previous ones, or to get the
/// records in [`Copied::lost`] from elsewhere. A [`RecordStore`](crate::RecordStore) refuses to
/// replay a log with gaps.
///
/// # Errors
///
/// See [`CopyError`].
///
/// # Examples
///
/// ```
/// use quorate_core::{Disk as _, File as _};
/// use quorate_wal::{Config, Index, Memory, Wal, salvage};
///
/// let disk = Memory::new();
/// let config = Config::default();
/// let (wal, _) = Wal::open_on(disk.clone(), config.clone())?;
/// for record in ["one", "two", "three"] {
///     wal.append(record)?.wait()?;
/// }
/// wal.close()?;
/// let file = disk.open("00000000000000000001.wal")?;
/// file.write_all_at(64 + 32 + 24, b"TWO")?; // after the header, the first record and a head
///
/// let (wal, _) = Wal::open_on(Memory::new(), config)?;
/// let copied = salvage(&disk, &wal)?;
/// assert_eq!(copied.lost().collect::<Vec<_>>(), [Index(2)..Index(3)]);
/// assert_eq!(wal.read(Index(3))?, Some("three".into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn salvage<D: Disk, E: Disk>(from: &D, to: &Wal<E>) -> Result<Copied, CopyError> {
    if to.next_index() != Index(1) {
        return Err(CopyError::NotEmpty(to.next_index()));
    }
    let damaged = DamagedLog::open(from)?;
    let Range { start, end } = damaged.recovered.range;

    let mut copying = Copying::new(to, None);
    copying.write(Batch::new().truncate_prefix(start).set_state(damaged.log.state()))?;
    let mut gaps = damaged.read(|index, record| {
        copying.leave_gap(index.0)?;
        copying.write(Batch::new().append(record))
    })?;
    if start < end && gaps.last().is_none_or(|gap| gap.end < end) {
        // A compaction may have removed the last records.
        copying.leave_gap(end.0)?;
    }
    to.sync().map_err(CopyError::Write)?;
    copying.compact_gaps()?;

    let recovered = damaged.recovered;
    let range = to.first_index()..to.next_index();
    // Missing records at the end are not a gap.
    gaps.retain(|gap| gap.end <= range.end);
    let lost = recovered.lost.iter().map(|lost| lost.damage);
    let damaged = recovered.damaged.iter().copied().chain(lost).collect();
    let doubtful = recovered.doubtful;
    Ok(Copied { range, found_first: start, found_end: end, damaged, doubtful, gaps })
}

/// A log that is read in spite of its corruption. Its files are neither changed nor locked.
pub(crate) struct DamagedLog<'a, D: Disk> {
    disk: &'a D,
    log: Wal<ReadOnlyDisk<'a, D>>,
    pub(crate) recovered: Recovered,
}

impl<'a, D: Disk> DamagedLog<'a, D> {
    pub(crate) fn open(disk: &'a D) -> Result<Self, CopyError> {
        let config = Config { recovery: Recovery::Salvage, ..Config::default() };
        let unreadable = |error| CopyError::Read(io::Error::new(io::ErrorKind::InvalidData, error));
        let (log, recovered) = Wal::open_on(ReadOnlyDisk(disk), config).map_err(unreadable)?;
        Ok(Self { disk, log, recovered })
    }

    /// Returns whether more than the tail is bad.
    pub(crate) fn needs_salvage(&self) -> bool {
        // `recovered` omits obsolete records, although their corruption stops a normal opening.
        let is_refused = || {
            let opened = Wal::open_on(ReadOnlyDisk(self.disk), Config::default());
            matches!(opened, Err(OpenError::Corrupt(_)))
        };
        !self.recovered.damaged.is_empty() || !self.recovered.lost.is_empty() || is_refused()
    }

    pub(crate) fn log_id(&self) -> u64 {
        self.log.log_id()
    }

    /// Passes each readable record to `keep`, and returns the indexes of the unreadable ones.
    pub(crate) fn read(
        &self,
        mut keep: impl FnMut(Index, Bytes) -> Result<(), CopyError>,
    ) -> Result<Vec<Range<Index>>, CopyError> {
        let Range { start: mut next, end } = self.recovered.range;
        let mut window = None;
        let mut gaps = Vec::new();

        while next < end {
            match self.log.read_from(next, end, &mut window, WINDOW_BYTES) {
                Ok(Next::Record(index, record)) => {
                    keep(index, record)?;
                    next = index.plus(1);
                }
                // A compaction removed the remaining records.
                Ok(Next::None { .. }) => break,
                Err(ReadError::Io(source)) => return Err(CopyError::Read(source)),
                Err(_) => {
                    // The unreadable record may follow a gap, which is no loss.
                    next = self.log.pass_gap(next);
                    let lost = self.recovered.lost.iter().find(|lost| lost.indexes.contains(&next));
                    let gap_end = lost.map_or_else(|| next.plus(1), |lost| lost.indexes.end);
                    gaps.push(next..gap_end);
                    next = gap_end;
                    window = None;
                }
            }
        }
        Ok(gaps)
    }
}

/// A disk that refuses changes, so that a log on it is read-only.
struct ReadOnlyDisk<'a, D>(&'a D);

impl<D: Disk> Disk for ReadOnlyDisk<'_, D> {
    type File = D::File;
    type Lock = D::Lock;

    fn create_new(&self, _: &str) -> io::Result<D::File> {
        refuse()
    }

    fn open(&self, name: &str) -> io::Result<D::File> {
        self.0.open(name)
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        refuse()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        refuse()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        refuse()
    }

    fn lock(&self, _: &str) -> io::Result<D::Lock> {
        refuse()
    }
}

fn refuse<T>() -> io::Result<T> {
    Err(io::ErrorKind::PermissionDenied.into())
}
