//! Which files opening uses, removes and leaves alone.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use quorate_core::SplitMix64;
use quorate_sim::{Disk, Op};
use quorate_wal::{Config, Directory, Index, Memory, OpenError, Preallocate, Wal, WriteError};

use crate::hooked::{At, Hooked};
use crate::small::{config, read_all};

const FIRST: &str = "00000000000000000001.wal";
const THIRD: &str = "00000000000000000003.wal";

fn append<D: quorate_core::Disk>(wal: &Wal<D>, record: impl Into<Bytes>) {
    wal.append(record).and_then(quorate_wal::Ack::wait).expect("there is room");
}

/// Creates a closed log with the given records.
fn log(records: &[&'static str], config: Config) -> Memory {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    records.iter().for_each(|record| append(&wal, *record));
    wal.close().expect("memory has room");
    disk
}

#[test]
fn segments_before_a_gap_are_removed_only_if_they_belong_to_the_log() {
    let ours = log(&["one", "two"], config());
    let theirs = {
        let mut config = config();
        config.seed = Some(2);
        log(&[], config)
    };
    // The other log was truncated, so its only segment needs no earlier ones.
    let (wal, _) = Wal::open_on(theirs.clone(), config()).expect("it is undamaged");
    for _ in 0..2 {
        append(&wal, "x");
        wal.roll().expect("memory has room");
    }
    wal.truncate_prefix(wal.next_index()).expect("memory has room");
    wal.close().expect("memory has room");
    ours.set_content(THIRD, theirs.content(THIRD).expect("the last segment"));
    let before = ours.content(FIRST);
    let opened = Wal::open_on(ours.clone(), config()).map(|it| it.1);
    assert!(matches!(opened, Err(OpenError::ForeignSegment { .. })), "{opened:?}");
    let verdict = quorate_wal::inspect::log(&ours).expect("memory does not fail").verdict;
    assert!(matches!(verdict, quorate_wal::inspect::Verdict::Refused(_)), "{verdict:?}");
    assert_eq!(ours.content(FIRST), before, "nothing was removed");
}

/// A crash leaves incomplete frames, but no complete frame in a wrong position.
#[test]
fn a_complete_frame_in_a_wrong_position_is_damage() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    ["one", "two", "three"].into_iter().for_each(|record| append(&wal, record));
    wal.abandon();
    let mut content = disk.content(FIRST).expect("the file exists");
    let behind = 64 + 3 * 32;
    content.resize(content.len().max(behind + 32), 0);
    content.copy_within(64..64 + 32, behind);
    disk.set_content(FIRST, content.clone());
    match Wal::open_on(disk.clone(), config()).map(|it| it.1) {
        Err(OpenError::Corrupt(damage)) => assert_eq!(damage.offset, behind as u64),
        opened => panic!("{opened:?}"),
    }
    assert_eq!(disk.content(FIRST), Some(content), "nothing was changed");
}

#[test]
fn a_damaged_file_before_a_gap_is_reported_and_stays() {
    let disk = log(&["one"], config());
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("it is undamaged");
    let first = disk.content(FIRST).expect("the file exists");
    for _ in 0..2 {
        wal.roll().expect("memory has room");
        append(&wal, "x");
    }
    wal.truncate_prefix(Index(3)).expect("memory has room");
    wal.close().expect("memory has room");
    // An interrupted removal, of which only a part is durable.
    disk.set_content(FIRST, first.clone());
    let (wal, recovered) = Wal::open_on(disk.fork(), config()).expect("it is undamaged");
    assert_eq!((recovered.range, read_all(&wal).len()), (Index(3)..Index(4), 1));
    let rotten = [&[0][..], &first[1..]].concat();
    disk.set_content(FIRST, rotten);
    let (_wal, recovered) = Wal::open_on(disk.clone(), config()).expect("it is not needed");
    let [damage] = recovered.damaged[..] else { panic!("{recovered:?}") };
    assert_eq!(damage.file(), FIRST);
    assert!(disk.content(FIRST).is_some(), "it may belong to another log");
}

#[test]
fn other_files_stay() {
    let disk = log(&["one"], config());
    let (others, left_over) = (
        ["orders.wal.tmp", "notes.txt", "7.wal", "00000000000000000002.wal.bak"],
        ["00000000000000000009.wal.tmp", "00000000000000000004-spare.wal.tmp"],
    );
    for name in others.into_iter().chain(left_over) {
        disk.set_content(name, "precious");
    }
    drop(Wal::open_on(disk.clone(), config()).expect("it is undamaged"));
    assert!(others.iter().all(|name| disk.content(name).is_some()));
    assert!(left_over.iter().all(|name| disk.content(name).is_none()));
}

#[test]
fn a_read_only_log_can_be_read() {
    let disk = Hooked::new(log(&["one", "two"], config()));
    let killed = Hooked::new(Memory::new());
    let (wal, _) = Wal::open_on(killed.clone(), config()).expect("the disk is empty");
    ["one", "two"].iter().for_each(|record| append(&wal, *record));
    wal.abandon();
    for disk in [disk, killed] {
        disk.each(At::Write, |_| Err(io::ErrorKind::PermissionDenied.into()));
        let (wal, recovered) = Wal::open_on(disk, config()).expect("it can be read");
        assert_eq!(read_all(&wal), ["one", "two"]);
        assert!(matches!(recovered.read_only, Some(WriteError::ReadOnly { damage: None })));
        let refused = wal.append("three").map(drop);
        assert!(matches!(refused, Err(WriteError::ReadOnly { .. })), "{refused:?}");
    }
}

#[test]
fn a_folder_stays_the_same_after_a_change_of_the_working_directory() {
    let here = std::env::current_dir().expect("the working directory exists");
    let folder = Directory::new(".").expect("it can be read");
    assert!(folder.path().is_absolute() && folder.path().starts_with(&here), "{folder:?}");
}

#[cfg(unix)]
#[test]
fn a_segment_may_be_a_link_and_a_broken_link_is_a_missing_segment() {
    let [folder, elsewhere] =
        [0, 1].map(|_| tempfile::tempdir().expect("there is a temporary folder"));
    let (wal, _) = Wal::open(folder.path(), config()).expect("the folder is new");
    append(&wal, "one");
    wal.close().expect("there is room");
    let path = folder.path().join(FIRST);
    let moved = elsewhere.path().join("moved");
    std::fs::rename(&path, &moved).expect("both are folders of one disk");
    std::os::unix::fs::symlink(&moved, &path).expect("nothing is there");
    let (wal, _) = Wal::open(folder.path(), config()).expect("it is all there");
    assert_eq!(read_all(&wal), ["one"]);
    wal.close().expect("there is room");
    std::fs::remove_file(&moved).expect("the file exists");
    let opened = Wal::open(folder.path(), config()).map(|it| it.1);
    assert!(matches!(opened, Err(OpenError::Io { .. })), "{opened:?}");
}

/// The log could not create that segment, and would fail when the previous one is full.
#[cfg(unix)]
#[test]
fn a_folder_with_the_name_of_a_segment_is_refused() {
    for name in [
        "00000000000000000002.wal",
        "00000000000000000007.wal",
        "00000000000000000002.wal.tmp",
        "00000000000000000001-00000000000000000002.g1.wal",
    ] {
        let folder = tempfile::tempdir().expect("there is a temporary folder");
        let (wal, _) = Wal::open(folder.path(), config()).expect("the folder is new");
        append(&wal, "one");
        wal.close().expect("there is room");
        let path = folder.path().join(name);
        std::fs::create_dir(&path).expect("nothing is there");
        match Wal::open(folder.path(), config()).map(|it| it.1) {
            Err(OpenError::Io { source, .. }) => {
                let text = source.to_string();
                assert!(text.contains(&path.display().to_string()), "{text}");
            }
            opened => panic!("{name}: {opened:?}"),
        }
        std::fs::remove_dir(&path).expect("it is empty, and still there");
        std::fs::create_dir(folder.path().join("notes.wal")).expect("nothing is there");
        let (wal, _) = Wal::open(folder.path(), config()).expect("other folders do no harm");
        assert_eq!(read_all(&wal), ["one"], "{name}");
    }
}

/// The folder `/proc` cannot be synced on any Linux system.
#[cfg(target_os = "linux")]
#[test]
fn a_folder_that_cannot_be_synced_is_named() {
    let folder = Directory::new("/proc").expect("the folder exists");
    let refused = quorate_core::Disk::sync_dir(&folder).expect_err("it is not a folder on a disk");
    assert_eq!(refused.kind(), io::ErrorKind::Unsupported);
    let text = refused.to_string();
    assert!(text.starts_with("/proc: ") && text.contains("cannot sync a directory"), "{text}");
}

#[test]
fn a_log_that_could_not_be_created_leaves_no_segment() {
    let disk = Disk::new();
    for _ in 0..2 {
        disk.fail(Op::SyncDir, 1, io::ErrorKind::Unsupported);
        let begun = Wal::open_on(disk.clone(), config()).map(|it| it.1);
        assert!(matches!(begun, Err(OpenError::Io { .. })), "{begun:?}");
        let names = quorate_core::Disk::list(&disk).expect("it can be listed");
        assert!(!names.iter().any(|name| name.contains(".wal")), "{names:?}");
    }
    let (wal, _) = Wal::open_on(disk, config()).expect("the folder can be synced now");
    append(&wal, "one");
}

#[test]
fn an_error_names_its_file() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let directory = Directory::new(folder.path()).expect("the folder exists");
    let missing = folder.path().join("missing").display().to_string();
    let errors = [
        quorate_core::Disk::open(&directory, "missing").map(drop),
        quorate_core::Disk::remove(&directory, "missing"),
        quorate_core::Disk::rename(&directory, "other", "missing"),
    ];
    for error in errors {
        let error = error.expect_err("there is no such file");
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        assert!(error.to_string().contains(&missing), "{error}");
    }
}

/// Among random bytes, one position in 2^32 has the checksum of a head by chance. The id of this
/// log is chosen so that there is such a position.
#[test]
fn random_bytes_after_a_torn_tail_certify_nothing() {
    const ROOM: usize = 1 << 20;
    let mut entropy = SplitMix64::new(7);
    let noise: Vec<u8> = (0..ROOM / 8).flat_map(|_| entropy.next_u64().to_le_bytes()).collect();
    let crc = |start, bytes: &[u8]| {
        let mut hasher = crc32fast::Hasher::new_with_initial(start);
        hasher.update(bytes);
        hasher.finalize()
    };
    // The effect of the start value on a checksum does not depend on the bytes. Each position
    // therefore has the checksum of a head with one salt.
    let salted = |salt| crc(salt, &[0; 20]) ^ crc(0, &[0; 20]);
    let places = (600 << 10..ROOM - 24).step_by(8);
    let wanted: BTreeSet<u32> = places
        .map(|at| {
            let stored =
                u32::from_le_bytes(noise[at..at + 4].try_into().expect("the slice has four bytes"));
            crc(0, &noise[at + 4..at + 24]) ^ stored
        })
        .collect();
    let salt_of = |log: u64| {
        let bytes = SplitMix64::new(log ^ 3).next_u64().to_le_bytes();
        u32::from_le_bytes(bytes[..4].try_into().expect("the slice has four bytes")) | 1
    };
    let seed = (1..).find(|seed| wanted.contains(&salted(salt_of(*seed))));

    let mut config = config();
    config.seed = seed;
    config.segment_bytes = 1_100 << 10;
    config.preallocate = Preallocate::Recycle { files: 1 };
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
    append(&wal, noise);
    wal.roll().expect("there is room");
    append(&wal, "two");
    wal.truncate_prefix(Index(2)).expect("there is room");
    wal.roll().expect("there is room");
    append(&wal, "acknowledged");
    // The power fails during a write. Its first sector is missing, and the others are there.
    drop(wal.append(vec![3; 2_000]).expect("the value is within its limits"));
    wal.flush().expect("there is room");
    wal.abandon();
    disk.crash_keeping_unsynced();
    assert!(disk.flip(THIRD, 64 + 24 + 16 + 24 + 5, 0));
    let (wal, recovered) = Wal::open_on(disk, config).expect("the tail is torn, not damaged");
    assert!(recovered.cut.is_some());
    assert_eq!(read_all(&wal), ["two", "acknowledged"]);
}

#[test]
fn a_log_without_its_lock_is_read_only() {
    let disk = Hooked::new(Memory::new());
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    append(&wal, "one");
    wal.close().expect("there is room");
    let (first, _) = Wal::open_on(disk.clone(), config()).expect("the lock is free");
    disk.refuse_lock();
    let (second, recovered) = Wal::open_on(disk, config()).expect("it can be read");
    assert_eq!(read_all(&second), ["one"]);
    assert!(matches!(recovered.read_only, Some(WriteError::ReadOnly { damage: None })));
    assert!(matches!(second.append("two").map(drop), Err(WriteError::ReadOnly { .. })));
    append(&first, "two");
}

#[test]
fn no_log_is_created_without_the_lock() {
    let disk = Hooked::new(Memory::new());
    disk.refuse_lock();
    let begun = Wal::open_on(disk.clone(), config()).map(|it| it.1);
    assert!(matches!(begun, Err(OpenError::Io { .. })), "{begun:?}");
    assert_eq!(disk.disk.content(FIRST), None);
}
