//! Reads snapshots that are damaged, or consist of any bytes. The result is an error or the data
//! that was written.
//!
//! ```text
//! input  flags u8 | at u16 | bytes
//! flags  1  the bytes are the whole snapshot; otherwise, they overwrite a valid one at `at`
//!        2  checksums are corrected
//! ```

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::with_memory_limit;
use quorate_wal::{Config, Index, Memory, Preallocate, SnapshotConfig, Snapshots, Wal, fuzzing};

const NAME: &str = "00000000000000000002.snapshot";

fuzz_target!(|input: &[u8]| {
    let Some((&[flags, low, high], bytes)) = input.split_first_chunk() else { return };
    let at = u16::from_le_bytes([low, high]);
    with_memory_limit(bytes.len(), 4, || fuzzing::snapshot(bytes, (at / 2).into(), at.into()));

    let disk = Memory::new();
    let snapshots = snapshots_of(&disk);
    let written: Vec<u8> = (0..=250).cycle().take(1_000).collect();
    let mut writer = snapshots.create(Index(2), b"meta").expect("the disk has room");
    writer.append(&written).expect("the disk has room");
    writer.finish().expect("the disk has room");
    let valid = disk.content(NAME).expect("the snapshot is finished");
    let mut content = valid.clone();
    if flags & 1 != 0 {
        content = bytes.to_vec();
    } else {
        let start = usize::from(at).min(content.len());
        content.resize(content.len().max(start + bytes.len()), 0);
        content[start..start + bytes.len()].copy_from_slice(bytes);
    }
    if flags & 2 != 0 {
        fuzzing::mend_snapshot(&mut content);
    }
    let is_changed = valid != content;
    let total = content.len();
    disk.set_content(NAME, &*content);
    let mut newest = None;
    with_memory_limit(total, 4, || newest = Some(snapshots.newest()));
    let Ok(mut newest) = newest.expect("the closure has run") else { return };
    assert_eq!(newest.reader.is_none(), !newest.damaged.is_empty());
    let Some(reader) = &mut newest.reader else {
        assert!(is_changed, "an undamaged snapshot was not found");
        return;
    };
    let mut found = Vec::new();
    while let Some(chunk) = reader.next_chunk().expect("`newest` has checked the snapshot") {
        found.extend_from_slice(&chunk);
    }
    assert!(is_changed || found == written);
    // Writing the same data again must produce the same file.
    let other = Memory::new();
    let mut writer =
        snapshots_of(&other).create(Index(2), &reader.meta()).expect("the disk has room");
    writer.append(&found).expect("the disk has room");
    writer.finish().expect("the disk has room");
    assert_eq!(other.content(NAME), Some(content));
});

/// Opens the snapshots of a new log, which always has the same id.
fn snapshots_of(disk: &Memory) -> Snapshots<Memory> {
    let mut config = Config::default();
    config.seed = Some(1);
    config.segment_bytes = 1_024;
    config.preallocate = Preallocate::None;
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    let snapshots = Snapshots::open_on(disk.clone(), &wal, SnapshotConfig::default());
    snapshots.expect("there are no snapshots")
}
