//! Tests of the mark and of doubt: a corrupted end of the log is never taken for a crash.

use std::ops::Range;

use bytes::Bytes;
use futures::executor::block_on;
use quorate_core::{Disk as _, Storage as _, StorageError, WriteId};
use quorate_sim::Disk;
use quorate_wal::{Config, OpenError, Preallocate, RecordStore};

type Store = RecordStore<Bytes, Disk>;

const SEGMENT: &str = "00000000000000000001.wal";

fn config() -> Config {
    let mut config = Config::default();
    config.preallocate = Preallocate::ZeroAhead { step: 4 << 10 };
    config.seed = Some(7);
    config
}

fn open(disk: &Disk) -> Result<Store, OpenError> {
    Store::open_marked(disk.clone(), config()).map(|(store, _)| store)
}

/// Opens the log as a program does that knows no marks.
fn open_released(disk: &Disk, config: Config) -> Store {
    Store::open_inline(disk.clone(), config).expect("it opens").0
}

fn record(bytes: usize) -> Bytes {
    vec![0x55; bytes].into()
}

/// Syncs each record by itself.
fn write(store: &Store, records: impl IntoIterator<Item = Bytes>) {
    for (write, record) in (1..).map(WriteId).zip(records) {
        store.append(write, record).expect("the log is open");
        block_on(store.sync()).expect("the disk works");
    }
}

/// Leaves the files as a killed process does.
fn abandon(store: Store) {
    let wal = store.wal().clone();
    drop(store);
    wal.abandon();
}

fn save(store: &Store) {
    block_on(store.save_mark()).expect("the disk works");
}

fn count(store: &Store) -> usize {
    store.replay().collect::<Result<Vec<_>, _>>().expect("the records are intact").len()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stop {
    Clean,
    /// The last record is synced, and the mark is before it.
    Crash,
}

/// Returns a log of two records, and the bytes of the last one, which has parts in two sectors.
fn stopped(stop: Stop) -> (Disk, Range<u64>) {
    let disk = Disk::new();
    let end = || {
        let bytes = disk.content(SEGMENT).expect("it exists");
        let last = bytes.iter().rposition(|byte| *byte != 0).expect("it has a header");
        (last as u64 + 1).next_multiple_of(8)
    };
    let store = open(&disk).expect("it is new");
    write(&store, [record(370)]);
    save(&store);
    let start = end();
    store.append(WriteId(2), record(50)).expect("the log is open");
    block_on(store.sync()).expect("the disk works");
    if stop == Stop::Clean {
        save(&store);
    }
    let last = start..end();
    assert!(last.contains(&512), "{last:?}");
    abandon(store);
    disk.crash_losing_unsynced();
    (disk, last)
}

/// Returns a log whose last record has a flipped bit, after its mark.
fn garbled() -> Disk {
    let (disk, last) = stopped(Stop::Crash);
    assert!(disk.flip(SEGMENT, last.start + 40, 0));
    disk
}

fn files(disk: &Disk) -> Vec<(String, Option<Vec<u8>>)> {
    let names = disk.list().expect("the disk works");
    names.into_iter().map(|name| (name.clone(), disk.content(&name))).collect()
}

#[track_caller]
fn assert_refused(disk: &Disk) {
    let before = files(disk);
    let error = open(disk).expect_err("a synced record is lost");
    assert!(matches!(error, OpenError::SyncedRecordsLost { .. }), "{error}");
    assert!(error.to_string().contains("empty the directory"), "{error}");
    assert_eq!(files(disk), before);
}

#[test]
fn every_flipped_bit_of_the_last_record_is_refused_after_a_clean_stop() {
    let (disk, last) = stopped(Stop::Clean);
    for (offset, bit) in last.flat_map(|offset| (0..8).map(move |bit| (offset, bit))) {
        assert!(disk.flip(SEGMENT, offset, bit));
        assert_refused(&disk);
        assert!(disk.flip(SEGMENT, offset, bit));
    }
    let store = open(&disk).expect("it is intact again");
    assert!(!store.is_in_doubt() && count(&store) == 2);
}

#[test]
fn every_flipped_bit_of_the_last_record_gives_doubt_after_a_crash() {
    let (_, last) = stopped(Stop::Crash);
    for (offset, bit) in last.flat_map(|offset| (0..8).map(move |bit| (offset, bit))) {
        let (disk, _) = stopped(Stop::Crash);
        assert!(disk.flip(SEGMENT, offset, bit));
        let store = open(&disk).expect("the record is after the mark");
        assert!(store.is_in_doubt() && count(&store) == 1, "{offset}.{bit}");
    }
}

#[test]
fn every_cut_before_the_mark_is_refused_and_every_later_one_is_an_incomplete_write() {
    const HEADER_BYTES: u64 = 64;
    for stop in [Stop::Clean, Stop::Crash] {
        let (_, last) = stopped(stop);
        for len in 0..last.end + 30 {
            let (disk, _) = stopped(stop);
            let bytes = disk.content(SEGMENT).expect("it exists");
            disk.install(SEGMENT, &bytes[..len.try_into().expect("it is small")]);
            let marked = if stop == Stop::Clean { last.end } else { last.start };
            if len < HEADER_BYTES {
                assert!(matches!(open(&disk), Err(OpenError::Corrupt(_))), "{len}");
            } else if len < marked {
                assert_refused(&disk);
            } else {
                assert!(!open(&disk).expect("it reaches its mark").is_in_doubt(), "{len}");
            }
        }
    }
}

#[test]
fn a_missing_last_segment_is_refused() {
    let disk = Disk::new();
    let store = open(&disk).expect("it is new");
    write(&store, [record(10)]);
    store.wal().roll().expect("the disk works");
    store.append(WriteId(2), record(10)).expect("the log is open");
    block_on(store.sync()).expect("the disk works");
    save(&store);
    abandon(store);
    disk.remove("00000000000000000002.wal").expect("it exists");
    assert_refused(&disk);
}

#[test]
fn incomplete_writes_never_give_doubt() {
    // The sizes move the frames across the boundaries of sectors.
    for bytes in (300..812).step_by(8) {
        let disk = Disk::new();
        let store = open(&disk).expect("it is new");
        write(&store, [record(bytes)]);
        save(&store);
        let mut old = disk.content(SEGMENT).expect("it exists");
        for index in 2..5 {
            store.append(WriteId(index), record(400)).expect("the log is open");
        }
        block_on(store.sync()).expect("the disk works");
        abandon(store);
        let new = disk.content(SEGMENT).expect("it exists");
        old.resize(new.len(), 0);
        for written in 0..1 << 5 {
            let sectors = old.chunks(512).zip(new.chunks(512)).enumerate();
            let mixed =
                sectors.flat_map(
                    |(sector, (old, new))| {
                        if sector < 5 && written >> sector & 1 == 1 { new } else { old }
                    },
                );
            disk.install(SEGMENT, &mixed.copied().collect::<Vec<_>>());
            let store = open(&disk).expect("it reaches its mark");
            assert!(!store.is_in_doubt(), "{bytes} bytes, sectors {written:05b}");
        }
    }
}

#[test]
fn a_power_failure_at_any_point_of_writing_never_refuses_the_log() {
    let run = |disk: &Disk| -> Result<(), StorageError> {
        let store = open(disk).map_err(StorageError::failed)?;
        for index in 1..4 {
            store.append(WriteId(index), record(700))?;
            block_on(store.save_mark())?;
            block_on(store.sync())?;
            block_on(store.save_mark())?;
        }
        Ok(())
    };
    let whole = Disk::new();
    run(&whole).expect("the disk works");
    for changes in 0..whole.count_changes() {
        for entropy in 0..20 {
            let disk = Disk::new();
            disk.cut_power_after(changes);
            _ = run(&disk);
            disk.crash(entropy);
            open(&disk).unwrap_or_else(|error| panic!("{changes}, {entropy}: {error}"));
        }
    }
}

#[test]
fn doubt_survives_a_crash_at_any_point_of_the_opening() {
    let whole = garbled();
    let before = whole.count_changes();
    drop(open(&whole));
    for changes in 0..=whole.count_changes() - before {
        for entropy in 0..20 {
            let disk = garbled();
            disk.cut_power_after(changes);
            drop(open(&disk));
            disk.crash(entropy);
            let store = open(&disk).expect("the record is after the mark");
            assert!(store.is_in_doubt(), "{changes}, {entropy}");
        }
    }
}

#[test]
fn doubt_lasts_until_its_end_is_saved() {
    let disk = garbled();
    for _ in 0..2 {
        let store = open(&disk).expect("it opens");
        assert!(store.is_in_doubt());
        write(&store, [record(10)]);
        save(&store);
        disk.crash_losing_unsynced();
    }
    let store = open(&disk).expect("it opens");
    store.end_doubt();
    assert!(!store.is_in_doubt());
    save(&store);
    disk.crash_losing_unsynced();
    assert!(!open(&disk).expect("it opens").is_in_doubt());
}

#[test]
fn an_unchanged_mark_costs_no_io() {
    let (disk, _) = stopped(Stop::Clean);
    let store = open(&disk).expect("it is intact");
    store.append(WriteId(1), record(10)).expect("the log is open");
    disk.clear_operations();
    save(&store);
    assert_eq!(disk.operations(), []);
}

#[test]
fn a_full_disk_keeps_the_old_mark_and_begins_and_ends_doubt() {
    let disk = garbled();
    disk.set_capacity(0);
    drop(open(&disk).expect("opening needs no space"));
    disk.crash_losing_unsynced();
    let store = open(&disk).expect("opening needs no space");
    assert!(store.is_in_doubt() && count(&store) == 1);
    disk.clear_capacity();
    save(&store);
    write(&store, [record(10)]);
    disk.set_capacity(0);
    let mark = disk.content("MARK");
    store.end_doubt();
    assert!(matches!(block_on(store.save_mark()), Err(StorageError::Full)));
    assert_eq!(disk.content("MARK"), mark);
    disk.crash_losing_unsynced();
    assert!(!open(&disk).expect("opening needs no space").is_in_doubt());
}

#[test]
fn a_mark_survives_a_flipped_bit_and_gives_doubt_if_it_is_destroyed() {
    for offset in 0..64 {
        let (disk, last) = stopped(Stop::Clean);
        assert!(disk.flip("MARK", offset, 3));
        let store = open(&disk).expect("one copy is left");
        assert!(!store.is_in_doubt());
        abandon(store);
        assert!(disk.flip(SEGMENT, last.start + 40, 0));
        assert!(open(&disk).is_err());
    }
    let (disk, _) = stopped(Stop::Clean);
    disk.install("MARK", b"");
    let store = open(&disk).expect("the log is intact");
    assert!(store.is_in_doubt() && count(&store) == 2);
    store.end_doubt();
    save(&store);
    abandon(store);
    assert!(!open(&disk).expect("the log is intact").is_in_doubt());
}

#[test]
fn a_mark_of_a_later_format_gives_doubt() {
    let (disk, _) = stopped(Stop::Clean);
    let mut copy = disk.content("MARK").expect("it was saved")[..28].to_vec();
    copy[24] = 2;
    copy.extend(crc32fast::hash(&copy).to_le_bytes());
    disk.install("MARK", &copy.repeat(2));
    assert!(open(&disk).expect("the log is intact").is_in_doubt());
}

#[test]
fn a_directory_without_a_mark_has_the_mark_zero() {
    let (disk, last) = stopped(Stop::Clean);
    disk.remove("MARK").expect("it exists");
    let store = open(&disk).expect("it is intact");
    assert!(!store.is_in_doubt());
    abandon(store);
    assert!(disk.flip(SEGMENT, last.start + 40, 0));
    assert!(open(&disk).expect("no record is known to be synced").is_in_doubt());
}

#[test]
fn a_lost_log_is_refused_unless_a_node_owns_the_directory() {
    let disk = garbled();
    drop(open(&disk));
    disk.remove(SEGMENT).expect("it exists");
    assert!(matches!(open(&disk), Err(OpenError::MissingSegment { sequence: 1 })));

    disk.install("NODE", b"n1\n");
    for _ in 0..2 {
        let store = open(&disk).expect("it is empty");
        assert!(!store.is_in_doubt() && count(&store) == 0);
        disk.crash_losing_unsynced();
    }
}

#[test]
fn a_program_without_marks_can_run_in_between() {
    let (disk, _) = stopped(Stop::Clean);
    let released = open_released(&disk, config());
    write(&released, [record(10)]);
    save(&released);
    drop(released);
    let store = open(&disk).expect("a stale mark is a lower bound");
    assert!(!store.is_in_doubt() && count(&store) == 3);
    abandon(store);

    // The mark of a former log does not count.
    disk.remove(SEGMENT).expect("it exists");
    disk.remove("NEWEST-1").expect("it exists");
    let mut other = config();
    other.seed = Some(8);
    write(&open_released(&disk, other), [record(10)]);
    let store = open(&disk).expect("it is another log");
    assert!(!store.is_in_doubt() && count(&store) == 1);
}

#[test]
fn a_mark_without_its_log_is_a_loss() {
    let (disk, _) = stopped(Stop::Clean);
    disk.remove(SEGMENT).expect("it exists");
    disk.remove("NEWEST-1").expect("it exists");
    assert!(matches!(open(&disk), Err(OpenError::SyncedRecordsLost { .. })));
}

#[test]
fn a_recovery_resets_mark_and_doubt_with_its_first_record() {
    let ignoring = |disk: &Disk| {
        Store::open_ignoring_mark(disk.clone(), config()).expect("the mark is ignored").0
    };
    let (disk, last) = stopped(Stop::Clean);
    assert!(disk.flip(SEGMENT, last.start + 40, 0));
    let store = ignoring(&disk);
    assert!(!store.is_in_doubt());
    block_on(store.sync()).expect("the disk works");
    save(&store);
    abandon(store);
    assert_refused(&disk);

    write(&ignoring(&disk), [record(10)]);
    disk.crash_losing_unsynced();
    let store = open(&disk).expect("it was recovered");
    assert!(!store.is_in_doubt() && count(&store) == 2);

    let disk = garbled();
    drop(ignoring(&disk));
    assert!(open(&disk).expect("it reaches its mark").is_in_doubt());
}
