//! The shortest program, which never calls `close`, survives the accidents of an operator.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

use std::fs;
use std::path::Path;

use bytes::Bytes;
use quorate_core::Disk as _;
use quorate_sim::Disk;
#[cfg(unix)]
use quorate_wal::WriteError;
use quorate_wal::data_dir::{DataDir, OWNER_LOCK};
use quorate_wal::inspect::{self, Verdict};
use quorate_wal::recovery::Why;
use quorate_wal::{Config, Durability, EntryLog, Index, OpenError, RecordStore, Recovery, Wal};

fn config() -> Config {
    let mut config = Config::default();
    config.segment_bytes = 1 << 10;
    config
}

fn append<D: quorate_core::Disk>(wal: &Wal<D>, count: usize) {
    for _ in 0..count {
        wal.append(vec![b'#'; 100]).unwrap().wait().unwrap();
    }
}

fn segments(disk: &Disk) -> Vec<String> {
    disk.list().unwrap().into_iter().filter(|name| name.ends_with(".wal")).collect()
}

fn flip_last_record(disk: &Disk) {
    let name = segments(disk).pop().unwrap();
    let offset = disk.content(&name).unwrap().iter().rposition(|byte| *byte == b'#').unwrap();
    assert!(disk.flip(&name, offset as u64, 0));
}

#[test]
fn a_flipped_bit_in_the_last_record_of_a_dropped_log_is_corruption() {
    for durability in [Durability::Always, Durability::Never] {
        let disk = Disk::new();
        let mut config = config();
        config.seed = Some(1);
        config.durability = durability;
        let (wal, _) = Wal::open_on(disk.clone(), config.clone()).unwrap();
        append(&wal, 3);
        drop(wal);
        disk.crash_losing_unsynced();

        flip_last_record(&disk);
        let Err(OpenError::Corrupt(damage)) = Wal::open_on(disk, config) else {
            panic!("{durability:?}: the record was cut off");
        };
        assert_eq!(damage.index, Some(Index(3)));
    }
}

#[test]
fn a_run_that_only_reads_marks_the_records_of_a_killed_one() {
    let disk = Disk::new();
    let mut config = config();
    config.seed = Some(1);
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).unwrap();
    append(&wal, 3);
    wal.abandon();
    drop(Wal::open_on(disk.clone(), config.clone()).unwrap());

    flip_last_record(&disk);
    assert!(matches!(Wal::open_on(disk, config), Err(OpenError::Corrupt(_))));
}

#[test]
fn dropping_a_log_writes_no_record_that_nobody_waited_for() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).unwrap();
    append(&wal, 2);
    drop(wal.append(vec![0; 2_000]).unwrap());
    drop(wal);

    let (_, recovered) = Wal::open_on(disk, config()).unwrap();
    assert_eq!((recovered.range, recovered.cut), (Index(1)..Index(3), None));
}

#[test]
fn a_log_without_its_newest_segments_does_not_open() {
    for is_killed in [false, true] {
        let disk = Disk::new();
        let (wal, _) = Wal::open_on(disk.clone(), config()).unwrap();
        append(&wal, 30);
        if is_killed {
            wal.abandon();
        } else {
            drop(wal);
            disk.crash_losing_unsynced();
        }

        let mut names = segments(&disk);
        let newest = names.len() as u64;
        assert!(newest > 2);
        while let Some(name) = names.pop() {
            disk.remove(&name).unwrap();
            let expected = if names.is_empty() { newest } else { names.len() as u64 + 1 };
            let Err(OpenError::MissingSegment { sequence }) = Wal::open_on(disk.clone(), config())
            else {
                panic!("the log opens without {name}");
            };
            assert_eq!(sequence, expected);
            let verdict = inspect::log(&disk).unwrap().verdict;
            assert!(matches!(verdict, Verdict::Refused(OpenError::MissingSegment { .. })));
        }
    }
}

#[test]
fn a_salvage_reports_a_missing_newest_segment_and_a_replica_is_in_doubt() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).unwrap();
    append(&wal, 30);
    drop(wal);
    disk.remove(&segments(&disk).pop().unwrap()).unwrap();

    let mut salvaging = config();
    salvaging.recovery = Recovery::Salvage;
    let (_, recovered) = Wal::open_on(disk.clone(), salvaging).unwrap();
    assert!(recovered.read_only.is_some());
    let [damage] = recovered.damaged[..] else { panic!("{recovered:?}") };
    assert_eq!((damage.why, damage.index), (Why::Missing, Some(recovered.range.end)));

    // The second opening no longer sees that a segment is missing.
    for _ in 0..2 {
        let (store, _) = RecordStore::<Bytes, _>::open_marked(disk.clone(), config()).unwrap();
        assert!(quorate_core::Storage::is_in_doubt(&store));
    }
}

#[test]
fn a_log_of_an_earlier_release_is_protected_from_its_first_opening_on() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).unwrap();
    append(&wal, 30);
    drop(wal);
    let mut names = segments(&disk);
    disk.remove(&format!("NEWEST-{}", names.len())).unwrap();

    drop(Wal::open_on(disk.clone(), config()).unwrap());
    disk.crash_losing_unsynced();
    disk.remove(&names.pop().unwrap()).unwrap();
    assert!(matches!(Wal::open_on(disk, config()), Err(OpenError::MissingSegment { .. })));
}

#[test]
fn the_directory_of_a_node_is_refused() {
    let is_refused = |path: &Path| {
        let errors = [
            Wal::open(path, config()).err(),
            EntryLog::open(path, config()).err(),
            RecordStore::<Bytes>::open(path, config()).err(),
        ];
        errors.iter().all(|error| matches!(error, Some(OpenError::Owned { .. })))
    };
    let root = tempfile::tempdir().unwrap();
    let [host, node, replica] = ["host", "node", "replica"].map(|name| root.path().join(name));
    drop(Wal::open(&node, config()).unwrap());
    drop(Wal::open(replica.join("log"), config()).unwrap());
    fs::create_dir(&host).unwrap();
    for owner_file in [host.join("host.owner"), node.join("NODE"), replica.join("NODE")] {
        fs::write(owner_file, "n1\n").unwrap();
    }

    for path in [&host, &node, &replica, &replica.join("log")] {
        assert!(is_refused(path), "{path:?}");
    }
    for own in [host.join("mine"), node.join("mine")] {
        Wal::open(own, config()).unwrap();
    }

    // A starting core lets the user's code open its storage.
    let lock = DataDir::create(&node).unwrap().lock(OWNER_LOCK).unwrap();
    Wal::open(&node, config()).unwrap();
    drop(lock);
    assert!(is_refused(&node));
}

#[cfg(unix)]
#[test]
fn the_first_write_after_the_deletion_of_a_log_fails() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("log");
    let (wal, _) = Wal::open(&path, Config::default()).unwrap();
    append(&wal, 1);
    fs::remove_dir_all(&path).unwrap();

    for _ in 0..2 {
        let outcome = wal.append("lost").unwrap().wait();
        assert!(matches!(outcome, Err(WriteError::NoSegment { .. })), "{outcome:?}");
    }
    assert_eq!(wal.records(..).map(Result::unwrap).count(), 1);
}

#[cfg(unix)]
#[test]
fn closing_or_dropping_a_deleted_log_with_unsynced_records_ends() {
    let deleted_log = || {
        let root = tempfile::tempdir().unwrap();
        let (wal, _) = Wal::open(root.path(), Config::default()).unwrap();
        drop(wal.append("unsynced").unwrap());
        wal.flush().unwrap();
        root.close().unwrap();
        wal
    };

    let outcome = deleted_log().close();
    assert!(matches!(outcome, Err(WriteError::NoSegment { .. })), "{outcome:?}");
    drop(deleted_log());
}

#[cfg(unix)]
#[test]
#[expect(clippy::disallowed_methods, reason = "real files have real time")]
fn writes_fail_a_millisecond_after_the_move_of_a_log() {
    for is_replaced in [false, true] {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("log");
        let (wal, _) = Wal::open(&path, Config::default()).unwrap();
        append(&wal, 1);
        fs::rename(&path, root.path().join("moved")).unwrap();
        if is_replaced {
            drop(Wal::open(&path, Config::default()).unwrap());
        }

        std::thread::sleep(std::time::Duration::from_millis(1));
        let outcome = wal.append("lost").unwrap().wait();
        assert!(matches!(outcome, Err(WriteError::NoSegment { .. })), "{outcome:?}");
    }
}
