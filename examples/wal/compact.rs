//! Log Compaction: a log of settings that keeps only the newest value of each setting.
//!
//! A record is `name=value`, and `name=` deletes the setting. A compaction keeps the newest record
//! of each name at its index, and removes the older ones. Deletions are kept for an hour, so that
//! readers of the log see them. After a restart, reading the log restores all settings.
//!
//! Run with `cargo example wal_compact`.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate_wal::{Compaction, Config, Index, Keyed, Preallocate, ReadError, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let (wal, _) = Wal::open(folder.path(), config())?;
    for round in 1..=200 {
        drop(wal.append(format!("color={round}"))?);
        drop(wal.append(format!("size={round}"))?);
    }
    let deletion = wal.append("size=")?.indexes().start;
    wal.append("shape=round")?.wait()?;
    let settings = replay(&wal)?;
    println!("{} records in {} bytes: {settings:?}", wal.records(..).count(), bytes(&folder)?);

    // book: log-compaction
    // Only sealed segments are compacted. `roll` seals the current one.
    wal.roll()?;
    let hour = Compaction { tombstone_age: Duration::from_secs(3_600), ..Compaction::default() };
    let done = wal.compact(&hour, NOON, key_of)?;
    println!("at noon: {} records removed, {} kept", done.removed, done.kept);
    // book: end
    assert_eq!((done.removed, done.kept), (399, 3));
    assert_eq!(replay(&wal)?, settings);
    assert!(wal.read(deletion)?.is_some(), "the deletion is kept");
    let gone = wal.read(Index(1));
    assert!(matches!(gone, Err(ReadError::Compacted { .. })), "{gone:?}");

    // An hour later, the deletion is removed too. The steps can be interleaved with other work.
    let mut compactor = wal.compactor(&hour, NOON + 3_600_000)?;
    let mut steps = 1;
    while compactor.step(key_of)? {
        steps += 1;
    }
    println!("an hour later: {} removed, in {steps} steps", compactor.compacted().removed);
    drop(compactor);
    wal.close()?;

    let (wal, recovered) = Wal::open(folder.path(), config())?;
    let kept: Vec<u64> = wal.records(..).map(|it| Ok(it?.0.0)).collect::<Result<_, ReadError>>()?;
    println!("records {kept:?} of {:?}, in {} bytes", recovered.range, bytes(&folder)?);
    assert_eq!(replay(&wal)?, settings);
    assert_eq!(kept, [399, 402], "a compaction does not change indexes");
    Ok(())
}

// book: log-compaction
/// Returns the key of a record, and whether the record is a value or a deletion.
fn key_of(record: &[u8]) -> Keyed<'_> {
    match record.iter().position(|byte| *byte == b'=') {
        None => Keyed::Keep,
        Some(at) if at + 1 == record.len() => Keyed::Tombstone(record[..at].into()),
        Some(at) => Keyed::Value(record[..at].into()),
    }
}
// book: end

/// Reads all settings from the log.
fn replay(wal: &Wal) -> Result<BTreeMap<String, String>, Box<dyn Error>> {
    let mut settings = BTreeMap::new();
    for item in wal.records(..) {
        let record = String::from_utf8(item?.1.to_vec())?;
        match record.split_once('=').ok_or("not a setting")? {
            (name, "") => drop(settings.remove(name)),
            (name, value) => drop(settings.insert(name.to_owned(), value.to_owned())),
        }
    }
    Ok(settings)
}

fn bytes(log: impl AsRef<Path>) -> std::io::Result<u64> {
    fs::read_dir(log)?.map(|file| Ok(file?.metadata()?.len())).sum()
}

fn config() -> Config {
    let mut config = Config::default();
    // Short segments, so that there are several. The seed makes all runs equal.
    config.segment_bytes = 4_096;
    config.preallocate = Preallocate::None;
    config.seed = Some(1);
    config
}

/// Wall time in milliseconds. The log has no clock, so the caller passes the time.
const NOON: u64 = 1_800_014_400_000;
