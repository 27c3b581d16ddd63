//! The empty file `NEWEST-{sequence}`, whose name shows that the log has reached this segment.
//!
//! The segments alone cannot show that the newest one is missing: a crash during a roll also leaves
//! a log that ends with a sealed segment. The file is renamed only after the directory entry of the
//! new segment is durable. A stale or missing file may hide a loss, but causes no false alarm.

use std::io;

use quorate_core::Disk;

/// Returns the sequence of the segment that `file` names, or `None` if it is another file.
pub(crate) fn parse(file: &str) -> Option<u64> {
    let sequence = file.strip_prefix(PREFIX)?.parse().ok()?;
    (file == name(sequence)).then_some(sequence)
}

/// Returns the segment after `last`, if `files` show that the log had it. A `last` of 0 means that
/// no segment is left, and the result is then the newest one that the log had.
pub(crate) fn find_missing(files: &[String], last: u64) -> Option<u64> {
    let newest = files.iter().filter_map(|file| parse(file)).max()?;
    if last == 0 { Some(newest) } else { (newest > last).then_some(last + 1) }
}

/// Notes that the segment `sequence` follows the previous one, without a sync.
pub(crate) fn advance<D: Disk>(disk: &D, sequence: u64) {
    if disk.rename(&name(sequence - 1), &name(sequence)).is_err() {
        // The file may be missing because the disk was full. The next opening tries again.
        _ = disk.create_new(&name(sequence));
    }
}

/// Makes the file for `sequence` the only one among `files`, durably.
pub(crate) fn reset<D: Disk>(disk: &D, files: &[String], sequence: u64) -> io::Result<()> {
    let found: Vec<u64> = files.iter().filter_map(|file| parse(file)).collect();
    if found == [sequence] {
        return Ok(());
    }

    for other in found.iter().filter(|other| **other != sequence) {
        disk.remove(&name(*other))?;
    }
    if !found.contains(&sequence) {
        match disk.create_new(&name(sequence)) {
            // A log must open on a full disk, so that it can be truncated.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            created => drop(created?),
        }
    }
    disk.sync_dir()
}

/// Removes the file durably, before a new log replaces a lost one.
pub(crate) fn remove<D: Disk>(disk: &D, files: &[String]) -> io::Result<()> {
    for file in files.iter().filter(|file| parse(file).is_some()) {
        disk.remove(file)?;
        disk.sync_dir()?;
    }
    Ok(())
}

fn name(sequence: u64) -> String {
    format!("{PREFIX}{sequence}")
}

const PREFIX: &str = "NEWEST-";
