//! How space for new records is allocated.

use quorate_core::Disk as _;
use quorate_sim::Disk;
use quorate_wal::{Config, Durability, Index, Preallocate, Retention, Wal, WriteError};

use crate::small::{config, read_all};

const SEGMENT_BYTES: u64 = 4_096;

fn with(preallocate: Preallocate) -> Config {
    let mut config = config();
    config.segment_bytes = 4_096;
    config.preallocate = preallocate;
    config
}

fn open(disk: &Disk, config: &Config) -> Wal<Disk> {
    Wal::open_on(disk.clone(), config.clone()).expect("a log opens after a crash").0
}

fn append(wal: &Wal<Disk>, byte: u8) {
    wal.append(vec![byte; 100]).and_then(|ack| ack.wait()).expect("the disk works");
}

fn file_bytes(disk: &Disk, sequence: u64) -> u64 {
    disk.content(&format!("{sequence:020}.wal")).map_or(0, |content| content.len() as u64)
}

fn spares(disk: &Disk) -> usize {
    let names = disk.list().expect("the disk works");
    names.iter().filter(|name| name.ends_with("-spare.wal.tmp")).count()
}

/// Returns how often the length of the first segment's file changes in `appends` syncs.
fn length_changes(preallocate: Preallocate, appends: u8) -> u32 {
    let disk = Disk::new();
    let wal = open(&disk, &with(preallocate));
    append(&wal, 0);
    let mut changes = 0;
    let mut before = file_bytes(&disk, 1);
    for byte in 1..appends {
        append(&wal, byte);
        let now = file_bytes(&disk, 1);
        changes += u32::from(now != before);
        before = now;
    }
    changes
}

#[test]
fn a_sync_in_steady_state_changes_no_length() {
    // 30 frames of 128 bytes fill most of a segment.
    assert_eq!(length_changes(Preallocate::None, 30), 29, "each one");
    assert_eq!(length_changes(Preallocate::ZeroAhead { step: 4_096 }, 30), 0);
    assert_eq!(length_changes(Preallocate::Reserve, 30), 0);
}

#[test]
fn flushed_records_write_no_zeros_ahead() {
    let disk = Disk::new();
    let mut config = with(Preallocate::ZeroAhead { step: 4_096 });
    config.durability = Durability::Never;
    let wal = open(&disk, &config);
    drop(wal.append(vec![1; 100]).expect("there is room"));
    wal.flush().expect("the disk works");
    assert!(file_bytes(&disk, 1) < 2_048, "{} bytes", file_bytes(&disk, 1));
    drop(wal.append(vec![2; 100]).expect("there is room"));
    wal.sync().expect("the disk works");
    assert!(4_096 <= file_bytes(&disk, 1), "the syncs that follow move the length");
}

#[test]
fn sealing_frees_unused_reserved_space() {
    let disk = Disk::new();
    let wal = open(&disk, &with(Preallocate::Reserve));
    append(&wal, 1);
    // This includes the reserved space for a truncation, which can free a full disk.
    assert_eq!(file_bytes(&disk, 1), SEGMENT_BYTES + 1_024);
    wal.append(vec![2; 4_000]).and_then(|ack| ack.wait()).expect("the disk works");
    assert!(file_bytes(&disk, 1) < 400, "it is sealed");
    assert_eq!(file_bytes(&disk, 2), SEGMENT_BYTES + 1_024);
}

#[test]
fn a_log_uses_the_remaining_space_if_a_segment_cannot_be_reserved() {
    let disk = Disk::new();
    let wal = open(&disk, &with(Preallocate::Reserve));
    disk.set_capacity(disk.used_bytes() + 1_000 + 1_024);
    for byte in 0..7 {
        append(&wal, byte);
    }
    let full = wal.append(vec![7; 300]).and_then(|ack| ack.wait());
    assert!(matches!(full, Err(WriteError::DiskFull)), "{full:?}");
    disk.clear_capacity();
    append(&wal, 7);
    assert_eq!(wal.next_index(), Index(9));
}

/// Writes a log that fills segments and frees old ones. Returns the expected records.
fn recycled(disk: &Disk, files: usize) -> Wal<Disk> {
    let wal = open(disk, &with(Preallocate::Recycle { files }));
    for byte in 0..200 {
        append(&wal, byte);
        if byte % 20 == 19 {
            let to = wal.next_index().0.saturating_sub(40).max(1);
            wal.truncate_prefix(Index(to)).expect("the disk works");
        }
    }
    wal
}

#[test]
fn files_of_removed_segments_are_reused() {
    let disk = Disk::new();
    let wal = recycled(&disk, 2);
    assert!(spares(&disk) <= 2);
    assert!(5 < wal.stats().rolls);
    // The newest file has the full length of a segment, so syncs do not change it.
    let newest = wal.stats().rolls + 1;
    let before = file_bytes(&disk, newest);
    assert!(SEGMENT_BYTES <= before);
    append(&wal, 1);
    assert_eq!(file_bytes(&disk, newest), before);
    wal.close().expect("the disk works");
    assert_eq!(spares(&disk), 0, "a closed log leaves no other files");
    assert!(file_bytes(&disk, newest) < SEGMENT_BYTES);
}

#[test]
fn no_old_record_of_a_reused_file_reappears() {
    for seed in 0..300 {
        let disk = Disk::new();
        let wal = recycled(&disk, 2);
        let expected = read_all(&wal);
        // This record is being written when the power fails.
        drop(wal.append(vec![255; 700]));
        disk.cut_power_after(seed % 4);
        _ = wal.sync();
        wal.abandon();
        disk.fail_no_more();
        disk.crash(seed);
        let config = with(Preallocate::Recycle { files: 2 });
        let (wal, recovered) =
            Wal::open_on(disk.clone(), config).expect("a log opens after a crash");
        let found = read_all(&wal);
        assert!(found.starts_with(&expected) && found.len() <= expected.len() + 1, "seed {seed}");
        if recovered.cut.is_none() {
            append(&wal, 9);
        }
        assert_eq!(spares(&disk), 0, "seed {seed}");
    }
}

#[test]
fn a_killed_log_with_reused_files_is_undamaged() {
    let disk = Disk::new();
    let wal = recycled(&disk, 2);
    let expected = read_all(&wal);
    wal.abandon();
    let config = with(Preallocate::Recycle { files: 2 });
    let (wal, recovered) = Wal::open_on(disk.clone(), config).expect("it is undamaged");
    assert_eq!((read_all(&wal), recovered.cut), (expected.clone(), None));
    wal.abandon();
    // Without the option, the old frames look like a torn tail. Cutting them off loses nothing.
    let wal = open(&disk, &with(Preallocate::None));
    assert_eq!(read_all(&wal), expected);
}

#[test]
fn a_full_disk_removes_spare_files_first() {
    let disk = Disk::new();
    let wal = recycled(&disk, 2);
    wal.truncate_prefix(wal.next_index()).expect("the disk works");
    assert!(0 < spares(&disk), "there is one");
    disk.set_capacity(disk.used_bytes() + 100);
    let long = wal.append(vec![1; 8_500]).and_then(|ack| ack.wait());
    long.expect("the spare files had the room");
    assert_eq!(spares(&disk), 0);
}

#[test]
fn a_full_disk_removes_even_the_spare_file_for_the_next_segment() {
    let disk = Disk::new();
    let mut config = with(Preallocate::Recycle { files: 1 });
    config.segment_bytes = 4_096;
    let wal = open(&disk, &config);
    let append = |bytes: usize| wal.append(vec![1; bytes]).and_then(|ack| ack.wait());
    for _ in 0..7 {
        append(1_000).expect("there is room");
    }
    wal.truncate_prefix(Index(6)).expect("there is room");
    assert_eq!(spares(&disk), 1);
    append(1_000).expect("there is room");
    append(984).expect("there is room");
    // The Seal does not fit into the file.
    disk.set_capacity(disk.used_bytes());
    append(1_000).expect("the spare file had the room");
    assert_eq!(spares(&disk), 0);
}

#[test]
fn closing_keeps_the_seal_of_the_last_segment() {
    let disk = Disk::new();
    let mut config = with(Preallocate::Recycle { files: 2 });
    config.segment_bytes = 4_096;
    let wal = open(&disk, &config);
    for _ in 0..3 {
        wal.append(vec![1; 1_000]).and_then(|ack| ack.wait()).expect("there is room");
    }
    // Enough for a Seal, but not for another header.
    disk.set_capacity(disk.used_bytes() + 130);
    let full = wal.append(vec![1; 1_900]).and_then(|ack| ack.wait());
    assert!(matches!(full, Err(WriteError::DiskFull)), "{full:?}");
    wal.close().expect("there is nothing left to write");
    let name = "00000000000000000001.wal";
    let content = disk.content(name).expect("it is the only one");
    for offset in 64..64 + 3 * 1_024 {
        let disk = Disk::new();
        disk.install(name, &content);
        assert!(disk.flip(name, offset, 0));
        let opened = Wal::open_on(disk, with(Preallocate::None));
        assert!(opened.is_err(), "offset {offset} was certified");
    }
}

#[test]
fn spare_files_count_for_the_limit_of_a_retention() {
    let disk = Disk::new();
    let wal = open(&disk, &with(Preallocate::Recycle { files: 8 }));
    let limit = 3 * SEGMENT_BYTES;
    let policy = Retention { bytes: Some(limit), ..Retention::default() };
    for byte in 0..200 {
        append(&wal, byte);
        wal.retain(&policy, 0).expect("the disk works");
        let names = disk.list().expect("the disk works");
        let bytes = |name: &String| disk.content(name).map_or(0, |content| content.len() as u64);
        let total: u64 = names.iter().map(bytes).sum();
        assert!(total <= limit + SEGMENT_BYTES, "{total} after {byte}");
    }
}
