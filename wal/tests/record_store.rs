//! A log as the storage of a protocol core: replay, indexes, full disks and failures.

use std::io;
use std::thread;

use bytes::{Bytes, BytesMut};
use futures::executor::block_on;
use quorate_core::{DecodeError, Storage, StorageError, Wire, WriteId};
use quorate_sim::{Disk, Op};
use quorate_wal::{Durability, Memory, Preallocate, RecordStore};

use crate::hooked::{At, Hooked};
use crate::small::config;

/// A record of a protocol core.
#[derive(Clone, Debug, PartialEq)]
struct Word(Bytes);

impl Wire for Word {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(input.split_off(0)))
    }
}

fn word(number: u64) -> Word {
    Word(number.to_string().into())
}

#[test]
fn a_store_replays_synced_records_with_their_indexes() {
    let disk = Disk::new();
    let mut expect = Vec::new();
    for run in 0..3 {
        let (store, _) = RecordStore::open_on(disk.clone(), config()).expect("the log opens");
        let replayed: Result<Vec<Word>, _> = store.replay().collect();
        assert_eq!(replayed.expect("the log is undamaged"), expect);
        for write in 1..=20 {
            store.append(WriteId(write), word(run * 100 + write)).expect("the disk works");
            expect.push(word(run * 100 + write));
        }
        assert_eq!(block_on(store.sync()).expect("the disk works"), WriteId(20));
        let index = store.index_of(WriteId(7));
        assert_eq!(store.read(index).expect("it is durable"), word(run * 100 + 7));
        assert_eq!(block_on(store.sync()).expect("nothing to do"), WriteId(20));
        store.wal().clone().abandon();
        drop(store);
        disk.crash(run);
    }
    let (store, _) = RecordStore::<Word, _>::open_on(disk, config()).expect("the log opens");
    let indexes: Vec<u64> =
        store.replay_indexed().map(|item| item.expect("the log is undamaged").0.0).collect();
    assert_eq!(indexes, (1..=60).collect::<Vec<_>>());
}

#[test]
fn a_store_keeps_records_while_the_disk_is_full() {
    for room in (0..3_000).step_by(11) {
        let disk = Disk::new();
        let (store, _) = RecordStore::open_on(disk.clone(), config()).expect("the log opens");
        disk.set_capacity(disk.used_bytes() + room);
        let mut is_full = false;
        for write in 1..=60 {
            store.append(WriteId(write), word(1 << 60 | write)).expect("the disk works");
            if write % 5 == 0 {
                match block_on(store.sync()) {
                    Ok(synced) => assert_eq!(synced, WriteId(write)),
                    Err(StorageError::Full) => is_full = true,
                    Err(error) => panic!("{error:?}"),
                }
            }
        }
        assert!(is_full, "{room} bytes are too many for this test");
        disk.clear_capacity();
        assert_eq!(block_on(store.sync()).expect("there is room"), WriteId(60));
        store.wal().clone().abandon();
        drop(store);
        disk.crash(room);
        let (store, _) = RecordStore::open_on(disk, config()).expect("the log opens");
        let replayed: Result<Vec<Word>, _> = store.replay().collect();
        let expect: Vec<Word> = (1..=60).map(|write| word(1 << 60 | write)).collect();
        assert_eq!(replayed.expect("the log is undamaged"), expect);
    }
}

/// A core reads records before they are durable, also while the disk is full and afterwards.
#[test]
fn a_store_reads_all_appended_records_even_if_the_disk_is_full() {
    let modes = [
        Preallocate::None,
        Preallocate::Reserve,
        Preallocate::ZeroAhead { step: 4_096 },
        Preallocate::Recycle { files: 1 },
    ];
    for (mode, room) in modes.into_iter().flat_map(|mode| [0, 300, 2_000].map(|it| (mode, it))) {
        let disk = Disk::new();
        let mut config = config();
        config.preallocate = mode;
        let (store, _) = RecordStore::open_on(disk.clone(), config.clone()).expect("the log opens");
        let read_all = |last: u64| {
            for write in 1..=last {
                let found = store.read(store.index_of(WriteId(write)));
                let found = found.unwrap_or_else(|error| panic!("{mode:?}, {room}: {error:?}"));
                assert_eq!(found, word(write), "{mode:?}, {room}");
            }
            let beyond = store.read(store.index_of(WriteId(last + 1)));
            assert!(matches!(beyond, Err(StorageError::Failed(_))), "{beyond:?}");
        };
        store.append(WriteId(1), word(1)).expect("the disk works");
        block_on(store.sync()).expect("there is room");
        disk.set_capacity(disk.used_bytes() + room);
        for write in 2..=200 {
            store.append(WriteId(write), word(write)).expect("it is kept");
            if write % 50 == 0 {
                read_all(write);
                let synced = block_on(store.sync());
                assert!(write < 200 || matches!(synced, Err(StorageError::Full)), "{synced:?}");
                read_all(write);
            }
        }
        disk.clear_capacity();
        assert_eq!(block_on(store.sync()).expect("there is room"), WriteId(200));
        read_all(200);
        disk.crash_losing_unsynced();
        let (store, _) = RecordStore::open_on(disk, config).expect("the log opens");
        let replayed: Result<Vec<Word>, _> = store.replay().collect();
        assert_eq!(
            replayed.expect("the log is undamaged"),
            (1..=200).map(word).collect::<Vec<_>>()
        );
    }
}

#[test]
fn a_store_removes_records_before_a_write() {
    let disk = Disk::new();
    let (store, _) = RecordStore::open_on(disk.clone(), config()).expect("the log opens");
    for write in 1..=100 {
        store.append(WriteId(write), word(write)).expect("the disk works");
    }
    block_on(store.sync()).expect("the disk works");
    block_on(store.compact(WriteId(90))).expect("the disk works");
    store.wal().clone().abandon();
    drop(store);
    let (store, _) = RecordStore::<Word, _>::open_on(disk, config()).expect("the log opens");
    let first = store.replay().next().expect("it is not empty").expect("it is undamaged");
    assert_eq!(first, word(90));
}

#[test]
fn a_store_keeps_its_order_if_the_disk_is_full_now_and_then() {
    let disk = Disk::new();
    let (store, _) = RecordStore::open_on(disk.clone(), config()).expect("the log opens");
    thread::scope(|scope| {
        let syncing = scope.spawn(|| {
            loop {
                match block_on(store.sync()) {
                    Ok(WriteId(3_000)) => break,
                    Ok(_) | Err(StorageError::Full) => {}
                    Err(error) => panic!("{error:?}"),
                }
            }
        });
        for write in 1..=3_000 {
            match write % 40 {
                0 => disk.set_capacity(disk.used_bytes() + write % 700),
                20 => disk.clear_capacity(),
                _ => {}
            }
            store.append(WriteId(write), word(write)).expect("the disk works");
        }
        disk.clear_capacity();
        syncing.join().expect("the thread does not panic");
    });
    store.close().expect("there is room");
    let (store, _) = RecordStore::<Word, _>::open_on(disk, config()).expect("the log opens");
    let replayed: Result<Vec<Word>, _> = store.replay().collect();
    let expect: Vec<Word> = (1..=3_000).map(word).collect();
    assert_eq!(replayed.expect("the log is undamaged"), expect);
}

/// This holds for a store that keeps records for the next sync, too.
#[test]
fn a_failed_store_refuses_records() {
    let disk = Disk::new();
    let mut config = config();
    (config.record_bytes_max, config.state_bytes_max) = (512, 512);
    (config.batch_bytes_max, config.backlog_bytes_max) = (1_024, 4_096);
    let (store, _) = RecordStore::open_inline(disk.clone(), config).expect("the log opens");
    let long = || Word(vec![b'1'; 100].into());
    (1..=100).for_each(|write| store.append(WriteId(write), long()).expect("it is kept"));
    disk.fail(Op::Sync, 1, io::ErrorKind::Other);
    assert!(matches!(block_on(store.sync()), Err(StorageError::Failed(_))));
    let refused = store.append(WriteId(101), long());
    assert!(matches!(refused, Err(StorageError::Failed(_))), "{refused:?}");
}

#[test]
fn a_store_frees_compacted_segments_in_every_mode() {
    for durability in [Durability::Always, Durability::Never] {
        let disk = Hooked::new(Memory::new());
        let mut config = config();
        config.durability = durability;
        let (store, _) = RecordStore::open_inline(disk.clone(), config).expect("the log opens");
        let long = || Word(vec![b'1'; 100].into());
        (1..=100).for_each(|write| store.append(WriteId(write), long()).expect("the disk works"));
        block_on(store.sync()).expect("the disk works");
        let files = || quorate_core::Disk::list(&disk).expect("the disk works").len();
        let before = files();
        disk.each(At::Folder, |_| Err(io::ErrorKind::PermissionDenied.into()));
        block_on(store.compact(WriteId(90))).expect("files that cannot be removed stay");
        assert_eq!(files(), before);
        disk.forget();
        block_on(store.compact(WriteId(90))).expect("the disk works");
        assert!(files() < before / 2, "{durability:?}: {} files", files());
        store.append(WriteId(101), long()).expect("the log works again");
        assert_eq!(block_on(store.sync()).expect("the disk works"), WriteId(101));
    }
}

/// A full backlog is no failure of the storage.
#[test]
fn a_store_compacts_while_its_backlog_is_full() {
    let disk = Disk::new();
    let mut config = config();
    config.record_bytes_max = 512;
    config.state_bytes_max = 0;
    config.batch_bytes_max = 1_024;
    config.backlog_bytes_max = 1_024;
    let (store, _) = RecordStore::open_inline(disk, config).expect("the log opens");
    store.append(WriteId(1), Word("one".into())).expect("the disk works");
    store.append(WriteId(2), Word("two".into())).expect("the disk works");
    block_on(store.sync()).expect("there is room");
    for write in 3..40 {
        store.append(WriteId(write), Word(vec![7; 24].into())).expect("the disk works");
    }
    let compacted = block_on(store.compact(WriteId(2)));
    assert!(compacted.is_ok(), "{compacted:?}");
    assert_eq!(block_on(store.sync()).expect("there is room"), WriteId(39));
}

/// The contract of `Storage` allows `Full` only for a sync.
#[test]
fn a_compaction_of_a_store_never_returns_full() {
    let disk = Disk::new();
    let (store, _) = RecordStore::open_inline(disk.clone(), config()).expect("the log opens");
    for write in 1..=10 {
        store.append(WriteId(write), Word(vec![7; 200].into())).expect("the disk works");
    }
    block_on(store.sync()).expect("there is room");
    disk.set_capacity(disk.used_bytes());
    let compacted = block_on(store.compact(WriteId(8)));
    assert!(!matches!(compacted, Err(StorageError::Full)), "{compacted:?}");
}
