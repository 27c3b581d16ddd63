//! Tests of fixed bugs. Each one failed before its fix.

use std::io;
use std::thread;

use bytes::Bytes;
use futures::executor::block_on;
use quorate_core::Disk as _;
use quorate_sim::{Disk, Op};
use quorate_wal::recovery::Unsupported;
use quorate_wal::{Batch, Index, OpenError, Recovery, Wal, WriteError};

use crate::small::{config, read_all};
use crate::threads::PATIENCE;

/// `close` released the lock while a group was in the queue. A caller that waited for it then
/// overwrote records of the next opener.
#[test]
fn no_write_follows_the_release_of_the_lock() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let unheard = wal.append("a").expect("the value is within its limits");
    let waiting = wal.append("b").expect("the value is within its limits");
    disk.set_capacity(disk.used_bytes());
    assert!(matches!(waiting.wait(), Err(WriteError::DiskFull)));
    disk.clear_capacity();
    let late = wal.append("late").expect("the value is within its limits");
    let closed = wal.close();
    assert!(matches!(closed, Err(WriteError::DiskFull)), "{closed:?}");
    drop(unheard);
    let (next, _) = Wal::open_on(disk.clone(), config()).expect("it was closed");
    let before = read_all(&next);
    next.append("next").and_then(|ack| ack.wait()).expect("there is room");
    let outcome = late.wait();
    if outcome.is_ok() {
        assert_eq!(before, ["late"], "acknowledged before the lock was given up");
    }
    drop(next);
    disk.crash_losing_unsynced();
    let (next, _) = Wal::open_on(disk, config()).expect("a log opens after a crash");
    assert_eq!(read_all(&next).last().map(|it| &it[..]), Some(&b"next"[..]));
}

/// Two threads append, drop their `Ack`s, and sync. Both must get the error of the full disk.
#[test]
fn a_full_disk_is_reported_to_each_thread_that_syncs() {
    let disk = Disk::new();
    let (one, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let two = one.clone();
    drop(one.append("of one").expect("the value is within its limits"));
    drop(two.append("of two").expect("the value is within its limits"));
    disk.set_capacity(disk.used_bytes());
    assert!(matches!(two.sync(), Err(WriteError::DiskFull)));
    disk.clear_capacity();
    let synced = one.sync();
    assert!(matches!(synced, Err(WriteError::DiskFull)), "its record was dropped: {synced:?}");
}

/// A sync of the folder failed on a full disk, and the log continued in a file that had lost its
/// name.
#[test]
fn a_folder_sync_without_room_fails_the_open() {
    for nth in 1..6 {
        let disk = Disk::new();
        let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
        wal.append("one").and_then(|ack| ack.wait()).expect("there is room");
        wal.abandon();
        disk.crash_losing_unsynced();
        disk.fail(Op::SyncDir, nth, io::ErrorKind::StorageFull);
        let mut expect = vec![Bytes::from("one")];
        if let Ok((wal, _)) = Wal::open_on(disk.clone(), config()) {
            for _ in 0..10 {
                if wal.append(vec![7; 300]).and_then(|ack| ack.wait()).is_ok() {
                    expect.push(vec![7; 300].into());
                }
            }
        }
        disk.fail_no_more();
        disk.crash_losing_unsynced();
        let (wal, _) = Wal::open_on(disk, config()).expect("a log opens after a crash");
        assert_eq!(read_all(&wal).len(), expect.len(), "folder sync {nth}");
    }
}

/// A sync failed while a torn tail was overwritten with zeros. Readers saw the zeros, but the disk
/// did not have them, and the next opening repaired nothing.
#[test]
fn a_torn_tail_does_not_reappear_after_a_failed_repair() {
    for is_closed in [false, true] {
        for nth in 1..6 {
            let disk = Disk::new();
            let mut config = config();
            config.segment_bytes = 1 << 16;
            let (mut wal, _) =
                Wal::open_on(disk.clone(), config.clone()).expect("the folder is empty");
            let mut expect = Vec::new();
            if is_closed {
                wal.append(vec![1; 976]).and_then(|ack| ack.wait()).expect("there is room");
                expect.push(Bytes::from(vec![1; 976]));
                wal.close().expect("there is room");
                wal = Wal::open_on(disk.clone(), config.clone()).expect("it is undamaged").0;
            }
            // One batch, of which the first record is on the disk, and the last is not.
            let torn: Vec<Bytes> = (0..200).map(|_| Bytes::from(vec![7; 8])).collect();
            let acks: Vec<_> = torn
                .iter()
                .map(|it| wal.append(it.clone()).expect("the value is within its limits"))
                .collect();
            drop(acks);
            disk.fail(Op::Sync, 1, io::ErrorKind::Other);
            let _ = wal.sync();
            let name = "00000000000000000001.wal";
            let mut content = disk.content(name).expect("the file exists");
            wal.abandon();
            // The first frame after the durable ones is damaged, and the others are there.
            let at = disk.durable_content(name).expect("the file exists").len();
            content[at] ^= 1;
            disk.install(name, &content);
            disk.fail_no_more();
            disk.fail(Op::Sync, nth, io::ErrorKind::Other);
            let _ = Wal::open_on(disk.clone(), config.clone()).map(drop);
            disk.fail_no_more();
            let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk works");
            assert_eq!(read_all(&wal), expect);
            // Up to the end of a sector, after which the torn batch continues.
            for _ in 0..14 {
                drop(wal.append(vec![9; 8]).expect("the value is within its limits"));
                expect.push(vec![9; 8].into());
            }
            wal.sync().expect("there is room");
            wal.abandon();
            disk.crash_losing_unsynced();
            let (wal, _) = Wal::open_on(disk, config).expect("a log opens after a crash");
            assert_eq!(read_all(&wal).len(), expect.len(), "closed {is_closed}, sync {nth}");
        }
    }
}

/// The power fails at each step of a repair on a full disk.
#[test]
fn a_repair_on_a_full_disk_can_be_interrupted() {
    for room in [0, 8, 64, 100, 200, 400, 5_000] {
        for changes in 0..14 {
            for entropy in 0..12 {
                let disk = Disk::new();
                let mut config = config();
                config.segment_bytes = 1 << 16;
                let (wal, _) =
                    Wal::open_on(disk.clone(), config.clone()).expect("the folder is empty");
                let mut expect = Vec::new();
                for number in 0..8 {
                    wal.append(vec![number; 300])
                        .and_then(|ack| ack.wait())
                        .expect("there is room");
                    expect.push(Bytes::from(vec![number; 300]));
                }
                for _ in 0..8 {
                    drop(wal.append(vec![99; 300]).expect("the value is within its limits"));
                }
                disk.cut_power_after(1);
                let _ = wal.sync();
                wal.abandon();
                disk.crash(entropy);
                disk.set_capacity(disk.used_bytes() + room);
                disk.cut_power_after(changes);
                let _ = Wal::open_on(disk.clone(), config.clone()).map(drop);
                disk.fail_no_more();
                disk.crash(entropy + 100);
                disk.clear_capacity();
                let (wal, recovered) = Wal::open_on(disk.clone(), config).expect("the log opens");
                assert!(
                    read_all(&wal).starts_with(&expect),
                    "{room} {changes} {entropy}: {recovered:?}\n{:?}",
                    disk.operations()
                );
                let names = disk.list().expect("the disk works");
                assert!(!names.iter().any(|it| it.ends_with(".tmp")), "{room}: {names:?}");
                wal.abandon();
            }
        }
    }
}

/// After a failed sync of the folder, later ones must not count as successful.
#[test]
fn a_failed_sync_of_the_folder_is_not_repeated() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    for _ in 0..6 {
        wal.append(vec![7; 400]).and_then(|ack| ack.wait()).expect("there is room");
    }
    disk.fail(Op::SyncDir, 1, io::ErrorKind::Other);
    wal.truncate_prefix(Index(5)).expect_err("the folder is not synced");
    let outcome = (0..6).try_for_each(|_| wal.append(vec![7; 400])?.wait());
    assert!(matches!(outcome, Err(WriteError::Poisoned { .. })), "{outcome:?}");
}

/// Returns how many files below `folder` this process has open. Other tests open and close files at
/// the same time.
#[cfg(target_os = "linux")]
fn open_files(folder: &std::path::Path) -> usize {
    let folder = folder.canonicalize().expect("the folder exists");
    let descriptors = std::fs::read_dir("/proc/self/fd").expect("the system is Linux");
    // A descriptor may be closed before its link is read.
    let paths = descriptors.filter_map(|it| std::fs::read_link(it.ok()?.path()).ok());
    paths.filter(|path| path.starts_with(&folder)).count()
}

/// Each sealed segment stayed open.
#[cfg(target_os = "linux")]
#[test]
fn the_number_of_open_files_is_limited() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let (wal, _) = Wal::open(folder.path(), config()).expect("the folder is empty");
    for _ in 0..300 {
        drop(wal.append(vec![7; 900]).expect("the value is within its limits"));
    }
    wal.sync().expect("there is room");
    let written = open_files(folder.path());
    assert_eq!(read_all(&wal).len(), 300);
    assert_eq!(read_all(&wal).len(), 300);
    let read = open_files(folder.path());
    let expected = 1..70;
    assert!(expected.contains(&written), "{written} files are open after writing");
    assert!(expected.contains(&read), "{read} files are open after reading");
}

/// A salvage opened all segments at once.
#[cfg(target_os = "linux")]
#[test]
fn a_salvage_keeps_only_the_last_file_open() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let (wal, _) = Wal::open(folder.path(), config()).expect("the folder is empty");
    for _ in 0..300 {
        drop(wal.append(vec![7; 900]).expect("the value is within its limits"));
    }
    wal.close().expect("there is room");
    let path = folder.path().join("00000000000000000005.wal");
    let mut bytes = std::fs::read(&path).expect("the file exists");
    bytes[200] ^= 1;
    std::fs::write(&path, bytes).expect("there is room");
    let mut config = config();
    config.recovery = Recovery::Salvage;
    let (wal, recovered) = Wal::open(folder.path(), config).expect("one record is damaged");
    let opened = open_files(folder.path());
    assert!((1..5).contains(&opened), "{opened} files are open");
    assert_eq!(recovered.damaged.len(), 1);
    assert_eq!(wal.records(Index(6)..).filter(Result::is_ok).count(), 295);
}

#[test]
fn truncation_is_durable_when_it_returns() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    for _ in 0..6 {
        drop(wal.append(vec![7; 400]).expect("the value is within its limits"));
    }
    wal.sync().expect("there is room");
    drop(wal.write(Batch::new().truncate_prefix(Index(5))).expect("the index is within the log"));
    wal.truncate_prefix(Index(5)).expect("there is room");
    wal.abandon();
    disk.crash_losing_unsynced();
    let (wal, _) = Wal::open_on(disk, config()).expect("a log opens after a crash");
    assert_eq!(wal.first_index(), Index(5));
}

/// The last waker of a task may own the I/O thread that wakes it.
#[test]
fn an_io_thread_may_be_dropped_by_itself() {
    use std::sync::{Arc, Mutex};
    use std::task::{Context, Wake, Waker};
    struct Last(Mutex<Option<quorate_wal::IoThread<Disk>>>, std::sync::mpsc::Sender<bool>);
    impl Wake for Last {
        fn wake(self: Arc<Self>) {
            let thread = self.0.lock().expect("no thread panicked").take();
            let is_sound =
                std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| drop(thread))).is_ok();
            self.1.send(is_sound).expect("the test listens");
        }
    }
    let (wal, _) = Wal::open_on(Disk::new(), config()).expect("the disk is empty");
    let thread = wal.spawn_io_thread().expect("a thread can be started");
    let (said, waiting) = std::sync::mpsc::channel();
    let waker: Waker = Arc::new(Last(Mutex::new(Some(thread)), said)).into();
    let append = || Box::pin(wal.append("x").expect("the value is within its limits"));
    let mut ack = append();
    // If the I/O thread is faster than the poll, it has no waker to call.
    while ack.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
        ack = append();
    }
    let is_sound = waiting.recv_timeout(PATIENCE);
    assert_eq!(is_sound, Ok(true), "it waited for itself");
    wal.append("y").and_then(|ack| ack.wait()).expect("the waiting caller leads again");
}

/// Threads and futures wait, while I/O threads start and end. No caller may wait forever.
#[test]
fn no_caller_is_forgotten() {
    let (wal, _) = Wal::open_on(quorate_wal::Memory::new(), config()).expect("the folder is empty");
    thread::scope(|scope| {
        for writer in 0..6 {
            let wal = wal.clone();
            scope.spawn(move || {
                for number in 0..3_000_u32 {
                    let ack = wal.append(vec![1; 20]).expect("the value is within its limits");
                    match (writer + number) % 4 {
                        0 => ack.wait().expect("the disk works"),
                        1 => block_on(ack).expect("the disk works"),
                        2 => {
                            let mut ack = ack;
                            let _ = futures::FutureExt::now_or_never(&mut ack);
                            drop(ack);
                        }
                        _ => drop(wal.sync().expect("the disk works")),
                    }
                }
            });
        }
        let wal = wal.clone();
        scope.spawn(move || {
            for _ in 0..400 {
                let thread = wal.spawn_io_thread().expect("a thread can be started");
                thread::yield_now();
                drop(thread);
            }
        });
    });
}

/// Moving the low-water mark took time for each index in between, with the lock of the log held.
/// Found by `wal_open`.
#[test]
fn the_low_water_mark_may_move_far_beyond_the_end() {
    let far = Index(1 << 54);
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    wal.append("one").and_then(|ack| ack.wait()).expect("there is room");
    drop(wal.append("two").expect("the value is within its limits"));
    wal.truncate_prefix(far).expect("there is room");
    let ack = wal.append("far").expect("the value is within its limits");
    assert_eq!(ack.indexes().start, far);
    ack.wait().expect("there is room");
    assert_eq!(wal.read(far).expect("the disk works").as_deref(), Some(&b"far"[..]));
    wal.abandon();
    disk.crash_losing_unsynced();
    let (wal, _) = Wal::open_on(disk, config()).expect("a log opens after a crash");
    assert_eq!((wal.first_index(), read_all(&wal)), (far, vec![Bytes::from("far")]));
}

/// Salvage searched for a record from an earlier head on, across damaged ones. Found by `wal_open`.
#[test]
fn records_after_damaged_heads_of_truncated_ones_are_read() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let write = |batch: Batch| wal.write(batch).and_then(|ack| ack.wait()).expect("there is room");
    (1..=6).for_each(|number| write(Batch::new().append(vec![number; 40])));
    write(Batch::new().truncate_suffix(Index(4)).append("four"));
    write(Batch::new().append("five"));
    wal.close().expect("there is room");
    let name = "00000000000000000001.wal";
    let mut content = disk.content(name).expect("the file exists");
    // From the head of the first record 4 to that of the second.
    let dead = 64 + 3 * 64..64 + 6 * 64 + 32;
    content[dead].fill(0xff);
    disk.install(name, &content);
    let mut config = config();
    config.recovery = Recovery::Salvage;
    let (wal, recovered) = Wal::open_on(disk, config).expect("undamaged records can be read");
    assert_eq!((recovered.range, recovered.lost), (Index(1)..Index(6), vec![]));
    let read =
        |index| wal.read(Index(index)).expect("its frame is whole").expect("the record exists");
    assert_eq!((read(3), read(4), read(5)), (vec![3; 40].into(), "four".into(), "five".into()));
}

/// An unsupported checksum or codec was reported as an unsupported version.
#[test]
fn unsupported_parts_of_a_segment_are_named() {
    let disk = Disk::new();
    drop(Wal::open_on(disk.clone(), config()).expect("the disk is empty"));
    let name = "00000000000000000001.wal";
    let sound = disk.content(name).expect("the file exists");
    for (at, unknown, said) in [
        (8, Unsupported::Version(9), "the log has version 9, but only 1 is supported"),
        (10, Unsupported::Checksum(9), "the log has checksum 9, but only 0 is supported"),
        (11, Unsupported::Codec(9), "the log has codec 9, but only 0 is supported"),
    ] {
        let mut content = sound.clone();
        content[at] = 9;
        let crc = crc32fast::hash(&content[..60]);
        content[60..64].copy_from_slice(&crc.to_le_bytes());
        disk.install(name, &content);
        for recovery in [Recovery::CutTail, Recovery::Salvage] {
            let mut config = config();
            config.recovery = recovery;
            let error = Wal::open_on(disk.clone(), config).map(drop).expect_err("it is not known");
            assert!(matches!(error, OpenError::Unsupported(it) if it == unknown), "{error:?}");
            assert_eq!(error.to_string(), said);
        }
    }
}
