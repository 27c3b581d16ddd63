//! Write-Ahead Log: append records, wait until they are durable, and read them after a restart.
//!
//! ```text
//! cargo example wal_basic
//! ```

use std::error::Error;

use quorate_wal::{Batch, Config, Index, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    // book: write-ahead-log
    let (wal, _) = Wal::open(folder.path(), Config::default())?;

    // Each record is durable when `wait` returns.
    let first = wal.append("set x=1")?;
    println!("record {} is in memory", first.indexes().start);
    first.wait()?;
    wal.append("set y=2")?.wait()?;
    println!("records up to {} are durable", wal.durable_end());
    // book: end

    // A new leader replaces record 2 by two other records. A crash keeps all of a batch or nothing.
    let batch = Batch::new().truncate_suffix(Index(2)).append("set y=3").append("set z=4");
    wal.write(batch.set_state("term 7"))?.wait()?;

    // book: write-ahead-log
    // Leave the files as a killed process would.
    wal.abandon();
    let (wal, recovered) = Wal::open(folder.path(), Config::default())?;
    println!("found records {}..{}", recovered.range.start, recovered.range.end);
    let found: Vec<_> = wal.records(..).collect::<Result<_, _>>()?;
    for (index, record) in &found {
        println!("{index}: {}", String::from_utf8_lossy(record));
    }
    // book: end
    assert_eq!(
        found.iter().map(|(_, it)| &**it).collect::<Vec<_>>(),
        [&b"set x=1"[..], b"set y=3", b"set z=4"]
    );
    assert_eq!(wal.state(), "term 7");
    assert!(recovered.cut.is_none());

    // The records before 3 are in a snapshot of the application, so their segments can be removed.
    wal.truncate_prefix(Index(3))?;
    assert_eq!((wal.first_index(), wal.read(Index(3))?), (Index(3), Some("set z=4".into())));
    wal.close()?;
    println!("the log begins at 3, and is closed");
    Ok(())
}
