//! Write-Ahead Log and Segmented Log: recovery from a torn tail and from damage.
//!
//! A crash in the middle of a write leaves a torn tail. The log opens with all synced records; the
//! incomplete one is cut off, kept in a file, and reported. A changed byte in a synced record is
//! damage: the log refuses to open, and the error names the record.
//!
//! Run with `cargo example wal_recovery`.

use std::error::Error;
use std::fs::{self, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use quorate_wal::{Config, OpenError, Preallocate, Wal};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let segment = folder.path().join(SEGMENT);

    // Two records are synced. The third one is only partly on the disk when the power fails.
    let (wal, _) = Wal::open(folder.path(), config())?;
    for record in ["x=1", "y=2"] {
        wal.append(record)?.wait()?;
    }
    let synced_bytes = fs::metadata(&segment)?.len();
    wal.append("z=3 was never acknowledged")?.wait()?;
    drop(wal);
    tear(&segment, synced_bytes + 30)?;

    let (wal, recovered) = Wal::open(folder.path(), config())?;
    let cut = recovered.cut.ok_or("a torn tail must be reported")?;
    println!("opened with records {}..{}", recovered.range.start, recovered.range.end);
    println!("cut {} bytes: {}", cut.bytes, cut.damage);
    println!("kept them in {}", cut.kept.as_deref().unwrap_or("no file"));
    assert_eq!(read_all(&wal)?, ["x=1", "y=2"]);
    assert_eq!((cut.offset, cut.bytes), (synced_bytes, 30));

    // The next record follows the last synced one.
    wal.append("z=4")?.wait()?;
    assert_eq!(read_all(&wal)?, ["x=1", "y=2", "z=4"]);
    wal.close()?;

    // A byte of the second record is damaged. Its payload is padded to 8 bytes, and is the last of
    // the synced data.
    flip(&segment, synced_bytes - 8)?;
    let Err(OpenError::Corrupt(damage)) = Wal::open(folder.path(), config()) else {
        return Err("a damaged log must not open".into());
    };
    println!("refused: {damage}");
    assert_eq!(damage.file(), SEGMENT);
    assert_eq!(damage.index.map(|index| index.0), Some(2));
    assert!(damage.offset < synced_bytes);

    // The refusal changed nothing: once the byte is restored, the log has all records.
    flip(&segment, synced_bytes - 8)?;
    let (wal, recovered) = Wal::open(folder.path(), config())?;
    assert_eq!(recovered.cut, None);
    assert_eq!(read_all(&wal)?, ["x=1", "y=2", "z=4"]);
    println!("restored: {} records", read_all(&wal)?.len());
    Ok(())
}

fn config() -> Config {
    let mut config = Config::default();
    // Without preallocation, the file ends with the log. The seed makes the bytes of all runs
    // equal.
    config.preallocate = Preallocate::None;
    config.seed = Some(1);
    config
}

fn read_all(wal: &Wal) -> Result<Vec<String>, Box<dyn Error>> {
    let text = |item: Result<(_, bytes::Bytes), _>| -> Result<String, Box<dyn Error>> {
        Ok(String::from_utf8(item?.1.to_vec())?)
    };
    wal.records(..).map(text).collect()
}

/// Cuts the file to `len` bytes, as a crash in the middle of a write does.
fn tear(path: &Path, len: u64) -> std::io::Result<()> {
    OpenOptions::new().write(true).open(path)?.set_len(len)
}

/// Flips the bits of the byte at `offset`.
fn flip(path: &Path, offset: u64) -> std::io::Result<()> {
    let mut file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.seek(SeekFrom::Start(offset))?;
    file.read_exact(&mut byte)?;
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(&[!byte[0]])
}

/// The name of the first segment.
const SEGMENT: &str = "00000000000000000001.wal";
