//! Low-Water Mark: two ways to remove old records from a log, by snapshot and by age.
//!
//! The log has the increments of a counter. Records are removed once a snapshot contains their sum.
//! If the newest snapshot is damaged, the previous one is used, and the log still has all records
//! after it. Then records are removed by age, except those that a backup still reads.
//!
//! Run with `cargo example wal_low_water`.

use std::error::Error;
use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use quorate_wal::{Config, Index, Preallocate, Retention, SnapshotConfig, Snapshots, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let log = folder.path().join("log");
    let snaps = folder.path().join("snapshots");
    // book: low-water-mark
    let (wal, _) = Wal::open(&log, config())?;
    let snapshots = Snapshots::open(&snaps, &wal, SnapshotConfig::default())?;

    // A snapshot after each hundred increments. It is durable before `install` removes records.
    for number in 1..=350_u64 {
        drop(wal.append(number.to_le_bytes().to_vec())?);
        if number % 100 == 0 {
            wal.sync()?;
            let mut writer = snapshots.create(Index(number), b"sum")?;
            writer.append(&(1..=number).sum::<u64>().to_le_bytes())?;
            writer.finish()?;
            snapshots.install(Index(number))?;
        }
    }
    // book: end
    wal.sync()?;
    println!("snapshots of {:?}", snapshots.indexes().iter().map(|it| it.0).collect::<Vec<_>>());
    println!("the log begins at {}, in {} files", wal.first_index(), files(&log)?);
    assert_eq!(snapshots.indexes(), [Index(200), Index(300)]);
    assert_eq!(wal.first_index(), Index(201), "the log has all records after either snapshot");
    assert_eq!(recover(&snapshots, &wal)?, (300, SUM));

    // One bit of the newest snapshot is damaged.
    let newest = snaps.join(format!("{:020}.snapshot", 300));
    let mut bytes = fs::read(&newest)?;
    bytes[80] ^= 1;
    fs::write(&newest, bytes)?;
    assert_eq!(recover(&snapshots, &wal)?, (200, SUM), "nothing is lost");

    // By age: segments that were sealed an hour ago are removed, unless a backup still reads them.
    let hour = Duration::from_secs(3_600);
    let policy = Retention { age: Some(hour), ..Retention::default() };
    drop(snapshots); // Otherwise the records after the older snapshot are kept.
    let backup = wal.hold(Index(320));
    let began = wal.retain(&policy, NOON)?;
    let held = wal.retain(&policy, NOON + 3_600_000)?;
    drop(backup);
    let free = wal.retain(&policy, NOON + 3_600_000)?;
    println!("low-water mark: {began} at noon, {held} an hour later, {free} after the backup");
    assert!(began == Index(201) && held <= Index(320) && Index(320) < free);
    assert!(files(&log)? <= 2, "whole segments were freed");
    Ok(())
}

/// Returns the index of the snapshot that was used, and its sum plus the records after it.
fn recover(snapshots: &Snapshots, wal: &Wal) -> Result<(u64, u64), Box<dyn Error>> {
    let newest = snapshots.newest()?;
    for damage in &newest.damaged {
        println!("damaged: {damage}");
    }
    assert!(newest.missing.is_empty(), "the log has all records after the snapshot");
    let mut reader = newest.reader.ok_or("there is no snapshot")?;
    if !newest.ahead.is_empty() {
        // Otherwise new records get indexes that the snapshot covers, and a replay skips them.
        snapshots.install(reader.index())?;
    }
    let mut bytes = [0; 8];
    reader.read_exact(&mut bytes)?;
    let mut sum = u64::from_le_bytes(bytes);
    for item in wal.records(reader.index().plus(1)..) {
        sum += u64::from_le_bytes(item?.1[..].try_into()?);
    }
    println!("snapshot {} and the records after it: {sum}", reader.index());
    Ok((reader.index().0, sum))
}

fn files(log: &Path) -> std::io::Result<usize> {
    let is_segment = |it: &fs::DirEntry| it.path().extension() == Some("wal".as_ref());
    Ok(fs::read_dir(log)?.flatten().filter(is_segment).count())
}

fn config() -> Config {
    let mut config = Config::default();
    // Short segments, so that some are removed. The seed makes all runs equal.
    config.segment_bytes = 1_024;
    config.preallocate = Preallocate::None;
    config.seed = Some(1);
    config
}

/// The sum of all numbers from 1 to 350.
const SUM: u64 = 350 * 351 / 2;

/// Wall time in milliseconds. The log has no clock, so the caller passes the time.
const NOON: u64 = 1_800_014_400_000;
