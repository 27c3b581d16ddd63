//! Write-Ahead Log: a damaged record is restored from a replica.
//!
//! The log refuses to open, and the error names the damaged record. With `Recovery::Salvage`, all
//! other records can be read, and the damaged one is restored in place. `Wal::restore` accepts only
//! the original bytes.
//!
//! Run with `cargo example wal_salvage`.

use std::error::Error;
use std::fs;
use std::path::Path;

use quorate_wal::{
    Config, Damage, Index, OpenError, ReadError, Recovery, RestoreError, Wal, WriteError,
};

fn main() -> Result<(), Box<dyn Error>> {
    let here = tempfile::tempdir()?;
    let replica = tempfile::tempdir()?;
    for folder in [&here, &replica] {
        let (wal, _) = Wal::open(folder.path(), Config::default())?;
        wal.append_batch(["deposit 10", "withdraw 3", "deposit 5"])?.wait()?;
        wal.close()?;
    }
    let segment = here.path().join("00000000000000000001.wal");
    damage(&segment, b"withdraw 3", b"withdraw 9")?;

    let Err(OpenError::Corrupt(found)) = Wal::open(here.path(), Config::default()) else {
        return Err("a damaged log must not open".into());
    };
    println!("refused: {found}");
    assert_eq!(found.index, Some(Index(2)));

    let mut config = Config::default();
    config.recovery = Recovery::Salvage;
    let (wal, recovered) = Wal::open(here.path(), config.clone())?;
    println!("salvaged: {:?} damaged, {:?} lost", recovered.damaged.len(), recovered.lost.len());
    assert!(matches!(wal.read(Index(2)), Err(ReadError::Corrupt(_))));
    assert_eq!(wal.read(Index(3))?.as_deref(), Some(&b"deposit 5"[..]));

    // Each damaged record is read from the replica. Other bytes than the original ones are
    // rejected.
    let (other, _) = Wal::open(replica.path(), Config::default())?;
    for index in recovered.damaged.iter().filter_map(|damage| damage.index) {
        let wrong = wal.restore(index, b"withdraw 1");
        assert!(matches!(wrong, Err(RestoreError::Mismatch { .. })));
        let record = other.read(index)?.ok_or("the replica must have it")?;
        wal.restore(index, &record)?;
        println!("restored: record {index}");
    }
    println!("verified: {} records", wal.verify()?.records);
    wal.append("deposit 1")?.wait()?;
    wal.close()?;
    let (wal, _) = Wal::open(here.path(), Config::default())?;
    assert_eq!(wal.read(Index(2))?.as_deref(), Some(&b"withdraw 3"[..]));
    wal.close()?;

    // If the header of a record is damaged, the record cannot be restored. The log can only be
    // read, and its other records can be copied into a new log.
    let head = found.offset as usize + 4;
    let mut bytes = fs::read(&segment)?;
    bytes[head] ^= 1;
    fs::write(&segment, bytes)?;
    let (wal, recovered) = Wal::open(here.path(), config)?;
    let lost: Vec<_> = recovered.lost.iter().map(|it| it.indexes.clone()).collect();
    println!("lost: records {}..{}", lost[0].start, lost[0].end);
    assert_eq!(lost, [Index(2)..Index(3)]);
    let refused = wal.append("deposit 2").map(drop);
    assert!(matches!(refused, Err(WriteError::ReadOnly { damage: Some(Damage { .. }) })));
    Ok(())
}

/// Replaces the bytes `from` in the file by `to`.
fn damage(path: &Path, from: &[u8], to: &[u8]) -> Result<(), Box<dyn Error>> {
    let mut bytes = fs::read(path)?;
    let at = bytes
        .windows(from.len())
        .position(|it| it == from)
        .ok_or("the record is not in the file")?;
    bytes[at..at + to.len()].copy_from_slice(to);
    Ok(fs::write(path, bytes)?)
}
