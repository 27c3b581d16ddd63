//! Opens a log that is damaged, or consists of any bytes.
//!
//! Opening it must either fail and change nothing, or return a log that can be read, written and
//! opened again. `inspect::log` must predict the result.
//!
//! ```text
//! input  flags u8 | at u16 | bytes
//! flags    1  the bytes are a segment      2  sealed segments are verified
//!          4  checksums are corrected      8  a torn tail is an error
//!         16  the log was closed          32  the log was truncated
//!         64  the log was compacted      128  the segments that this replaced still exist
//! at     without flag 1, the bytes overwrite a part of a valid log: the upper two bits select the
//!        file, and the others the offset
//! ```

#![no_main]

use std::ops::Range;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_core::Disk as _;
use quorate_fuzz::with_memory_limit;
use quorate_wal::inspect::{self, Verdict};
use quorate_wal::recovery::Why;
use quorate_wal::{
    Batch, Compaction, Config, Damage, Index, Keyed, Memory, OpenError, Preallocate, ReadError,
    Recovery, Wal, copy, fuzzing,
};

fuzz_target!(|input: &[u8]| {
    let Some((&[flags, low, high], bytes)) = input.split_first_chunk() else { return };
    let has_corrected = flags & 4 != 0;
    let disk = folder(flags, u16::from_le_bytes([low, high]), bytes);
    let before = contents(&disk);
    let copy_before = disk.fork();
    let total: usize = before.iter().map(|(_, content)| content.len()).sum();
    let report = inspect::log(&disk).expect("a disk in memory has no errors");
    let mut config = config();
    config.verify_sealed = flags & 2 != 0;
    if flags & 8 != 0 {
        config.recovery = Recovery::Strict;
    }
    let mut opened = None;
    with_memory_limit(total, 8, || opened = Some(Wal::open_on(disk.clone(), config.clone())));
    let is_torn = matches!(report.verdict, Verdict::Torn(..));
    match opened.expect("the closure has run") {
        Ok((wal, recovered)) => {
            assert!(!is_torn || config.recovery != Recovery::Strict);
            assert_eq!(recovered.cut.is_some(), is_torn);
            match &report.verdict {
                Verdict::Whole(range) | Verdict::Torn(range, _) => {
                    assert_eq!(&recovered.range, range);
                }
                // A damaged footer is rebuilt. If its checksum was corrected, the damage is
                // detected only when the whole segment is verified.
                Verdict::Damaged(range, _) => {
                    let is_detected = config.verify_sealed || !has_corrected;
                    assert!(!is_detected || &recovered.range == range);
                    assert!(!is_detected || !recovered.damaged.is_empty());
                }
                // Damage in a sealed segment is detected only when the segment is verified.
                verdict => assert!(!config.verify_sealed, "the log was opened, but {verdict}"),
            }
            check_opened(&disk, wal, recovered.range, &config, has_corrected);
        }
        Err(error) => {
            assert_eq!(contents(&disk), before, "a failed opening changed files");
            match &report.verdict {
                Verdict::Refused(expected) if config.verify_sealed => {
                    assert_eq!(error.to_string(), expected.to_string());
                }
                Verdict::Refused(_) => {}
                // A footer is wrong, but its checksum was corrected, and the frames were not
                // verified.
                Verdict::Damaged(..) if has_corrected && !config.verify_sealed => {}
                Verdict::Torn(..) => assert!(matches!(error, OpenError::Torn(_)), "{error}"),
                verdict => panic!("{error}, but {verdict}"),
            }
        }
    }
    // If a closed log was damaged and checksums were not corrected, each record that can be read
    // must be the original one.
    let is_comparable = flags & 1 == 0 && !has_corrected && flags & 16 != 0;
    let original = is_comparable.then(|| usize::from(flags >> 4));
    salvage(&copy_before, has_corrected, original);
    // A copy needs space for the gaps of a compacted log. With corrected checksums, a gap can be
    // larger than the memory.
    if has_corrected && flags & 64 != 0 {
        return;
    }
    // The undamaged records can always be copied.
    let (to, _) = Wal::open_on(Memory::new(), self::config()).expect("the disk is empty");
    match copy(&disk.fork(), &to) {
        Ok(copied) => {
            let count = read(&to).count() as u64;
            let range = copied.range.end.0 - copied.range.start.0;
            assert!(to.records(..).all(|item| item.is_ok()) && count <= range);
            // An input with corrected checksums can skip indexes.
            assert!(flags & 64 != 0 || has_corrected || count == range, "{count} of {range}");
        }
        // With corrected checksums, a log can have records with impossible positions.
        Err(error) => assert!(has_corrected, "{error}"),
    }
});

/// Creates the files that the input describes.
fn folder(flags: u8, at: u16, bytes: &[u8]) -> Memory {
    let has_corrected = flags & 4 != 0;
    if flags & 1 != 0 {
        let disk = Memory::new();
        let mut segment = bytes.to_vec();
        if has_corrected {
            fuzzing::mend(&name(1), &mut segment, 0);
        }
        disk.set_content(&name(1), segment);
        return disk;
    }
    let disk = VALID_LOGS[usize::from(flags >> 4)].fork();
    let names = disk.list().expect("a disk in memory has no errors");
    let name = &names[usize::from(at >> 14) % names.len()];
    let mut content = disk.content(name).expect("the file exists");
    let start = usize::from(at & 0x3fff) % (content.len() + 1);
    content.resize(content.len().max(start + bytes.len()), 0);
    content[start..start + bytes.len()].copy_from_slice(bytes);
    disk.set_content(name, content);
    if has_corrected {
        let mut previous_crc = None;
        for name in &names {
            let mut content = disk.content(name).expect("the file exists");
            let stored_crc = content.get(52..56).and_then(|it| it.try_into().ok());
            let stored_crc = u32::from_le_bytes(stored_crc.unwrap_or_default());
            fuzzing::mend(name, &mut content, previous_crc.unwrap_or(stored_crc));
            previous_crc = fuzzing::seal_crc(name, &content);
            disk.set_content(name, content);
        }
    }
    disk
}

/// Valid logs of several segments. The index consists of the upper four flags of the input.
static VALID_LOGS: LazyLock<[Memory; 16]> = LazyLock::new(|| {
    std::array::from_fn(|flags| {
        valid_log(flags & 1 != 0, flags & 2 != 0, flags & 4 != 0, flags & 8 != 0)
    })
});

fn valid_log(
    is_closed: bool,
    has_truncations: bool,
    is_compacted: bool,
    has_replaced: bool,
) -> Memory {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let write = |batch| wal.write(batch).and_then(|ack| ack.wait()).expect("the disk has room");
    let mut records = Vec::new();
    for number in 1..=8_u8 {
        records.push(usize::from(number) * 23 % 200);
        let batch = records.iter().fold(Batch::new(), |it, len| it.append(vec![number; *len]));
        write(if number == 4 { batch.set_state("state") } else { batch });
        if has_truncations && number % 3 == 0 {
            let end = wal.next_index().0;
            write(Batch::new().truncate_suffix(Index(end - 3)).append("rewritten"));
            wal.truncate_prefix(Index(end / 4 + 1)).expect("the disk has room");
        }
        if is_compacted && number % 4 == 3 {
            let before = disk.fork();
            wal.compact(&compaction(), 0, key_of).expect("the disk has room");
            if has_replaced {
                restore_removed(&disk, &before);
            }
        }
    }
    if is_closed {
        wal.close().expect("the disk has room");
    } else {
        drop(wal);
    }
    disk
}

/// Restores the files that were removed since `before`.
fn restore_removed(disk: &Memory, before: &Memory) {
    let names = disk.list().expect("a disk in memory has no errors");
    for (name, content) in contents(before) {
        if !names.contains(&name) {
            disk.set_content(&name, content);
        }
    }
}

/// Small adjacent segments are merged.
fn compaction() -> Compaction {
    Compaction { segment_bytes: Some(1_024), ..Compaction::default() }
}

/// The key of a record is its length. Records whose length is a multiple of 3 are always kept.
fn key_of(record: &[u8]) -> Keyed<'_> {
    match record.len() {
        bytes if bytes % 3 == 0 => Keyed::Keep,
        bytes => Keyed::Value(bytes.to_le_bytes().to_vec().into()),
    }
}

/// Opens a log that may be damaged with [`Recovery::Salvage`], and reads its records. If `original`
/// is the index of the log before the damage, compares the records, and restores damaged ones.
fn salvage(disk: &Memory, has_corrected: bool, original: Option<usize>) {
    let mut config = config();
    config.recovery = Recovery::Salvage;
    let Ok((wal, recovered)) = Wal::open_on(disk.clone(), config) else { return };
    // A wrong footer with a corrected checksum is detected only when its records are read.
    let is_whole = !has_corrected && recovered.damaged.is_empty() && recovered.lost.is_empty();
    let open = |index: usize| {
        let opened = Wal::open_on(VALID_LOGS[index].fork(), self::config());
        opened.expect("the log is valid").0
    };
    // The original log, and the same log without compaction, because the segments that a compaction
    // has replaced may still exist.
    let logs = original.map(|index| (open(index), open(index & 3)));
    // If much is lost, the range can be too long to read all of it.
    for index in (recovered.range.start.0..recovered.range.end.0).take(200).map(Index) {
        let read = wal.read(index);
        let is_valid = matches!(read, Ok(Some(_)) | Err(ReadError::Compacted { .. }));
        assert!(!is_whole || is_valid, "{index}: {read:?}");
        let Some((original, uncompacted)) = &logs else { continue };
        let record = uncompacted.read(index).expect("nothing was compacted");
        match read {
            Ok(_) if recovered.doubtful.iter().any(|doubt| doubt.contains(&index)) => {}
            Ok(found) => assert_eq!(found, record, "{index}"),
            Err(ReadError::Compacted { .. }) => {
                let expected = original.read(index);
                assert!(expected.is_err(), "{index}: {expected:?}");
            }
            Err(ReadError::Corrupt(damage)) => {
                let record = record.expect("only records that existed can be damaged");
                restore(&wal, index, &record, damage, recovered.read_only.is_some());
            }
            Err(error) => panic!("{index}: {error}"),
        }
    }
    drop(wal.verify());
}

/// Restores a damaged record, if that is possible. A different record must be rejected.
fn restore(wal: &Wal<Memory>, index: Index, record: &[u8], damage: Damage, is_read_only: bool) {
    let different = [record, b"x"].concat();
    assert!(wal.restore(index, &different).is_err());
    match wal.restore(index, record) {
        Ok(()) => {
            let restored = wal.read(index).expect("the record is restored");
            assert_eq!(restored.as_deref(), Some(record));
        }
        Err(error) => {
            // The head of the frame is undamaged, so the record still has its place.
            let has_place = matches!(damage.why, Why::Payload | Why::Padding);
            assert!(is_read_only || !has_place || damage.index != Some(index), "{damage}: {error}");
        }
    }
}

/// Reads, writes and reopens a log that was opened.
fn check_opened(
    disk: &Memory,
    wal: Wal<Memory>,
    range: Range<Index>,
    config: &Config,
    has_corrected: bool,
) {
    assert_eq!((wal.first_index(), wal.next_index()), (range.start, range.end));
    assert_eq!(wal.durable_end(), range.end);
    let records: Vec<_> = read(&wal).collect();
    let is_readable = wal.records(..).all(|item| item.is_ok());
    assert!(is_readable || !config.verify_sealed, "{} of {range:?}", records.len());
    // With a corrected checksum, a wrong footer may claim that records were compacted.
    let is_whole =
        is_readable && (!has_corrected || records.len() as u64 == range.end.0 - range.start.0);
    // A log whose indexes are almost exhausted accepts no more records.
    if Index::MAX.0 / 2 < range.end.0 {
        return;
    }
    wal.append("more").and_then(|ack| ack.wait()).expect("the disk has room");
    drop(wal);
    let mut strict = config.clone();
    strict.recovery = Recovery::Strict;
    let (wal, recovered) =
        Wal::open_on(disk.clone(), strict.clone()).expect("the first opening removed a torn tail");
    assert_eq!((recovered.range.start, recovered.range.end), (range.start, Index(range.end.0 + 1)));
    assert_eq!(recovered.cut, None);
    let mut reread: Vec<_> = read(&wal).collect();
    let has_appended = reread.pop_if(|last| last == "more").is_some();
    assert!(has_appended || !is_whole);
    assert_eq!(reread, records);
    wal.close().expect("the disk has room");
    Wal::open_on(disk.clone(), strict).expect("the log was closed");
}

/// Returns the records up to the first damaged one.
fn read(wal: &Wal<Memory>) -> impl Iterator<Item = bytes::Bytes> {
    wal.records(..).map_while(|item| Some(item.ok()?.1))
}

fn contents(disk: &Memory) -> Vec<(String, Vec<u8>)> {
    let names = disk.list().expect("a disk in memory has no errors");
    let content = |name: String| {
        let content = disk.content(&name).expect("the file exists");
        (name, content)
    };
    names.into_iter().map(content).collect()
}

fn config() -> Config {
    let mut config = Config::default();
    // The seeds are from a log with another id. With the same id, their frames would be valid here.
    config.seed = Some(7);
    config.segment_bytes = 1_024;
    config.preallocate = Preallocate::None;
    config
}

fn name(sequence: u64) -> String {
    format!("{sequence:020}.wal")
}
