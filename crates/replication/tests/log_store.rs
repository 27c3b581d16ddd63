//! The storage for files.

use std::ops::Range;

use quorate_core::{Disk as _, Storage as _, StorageError, WriteId};
use quorate_replication::primary::{Answer, Entry, Index, LogStore, OpenError, Position, Record};
use quorate_replication::{Bytes, Generation};
use quorate_sim::{Disk, Op, ready};
use quorate_wal::{Preallocate, Wal};

pub(crate) struct Writer {
    pub(crate) store: LogStore<Disk>,
    writes: u64,
}

impl Writer {
    pub(crate) fn open(disk: &Disk) -> Self {
        let mut config = LogStore::config();
        config.segment_bytes = 16 << 10;
        config.preallocate = Preallocate::ZeroAhead { step: 4 << 10 };
        Self { store: LogStore::open_inline(disk.clone(), config).unwrap(), writes: 0 }
    }

    pub(crate) fn append(&mut self, record: Record) {
        self.writes += 1;
        self.store.append(WriteId(self.writes), record).unwrap();
    }

    pub(crate) fn write(&mut self, record: Record) -> Result<WriteId, StorageError> {
        self.append(record);
        ready(self.store.sync())
    }
}

pub(crate) fn entries(indexes: Range<u64>, generation: u64, bytes: usize) -> Record {
    let data = Bytes::from(vec![7; bytes]);
    let generation = Generation(generation);
    let entry = |index| Entry { index: Index(index), generation, data: data.clone() };
    Record::Entries(indexes.map(entry).collect())
}

pub(crate) const fn position(index: u64, generation: u64) -> Position {
    Position { generation: Generation(generation), index: Index(index) }
}

/// Flips a bit of the stored `data`.
pub(crate) fn corrupt(disk: &Disk, data: &[u8]) {
    for name in disk.list().unwrap() {
        let content = disk.content(&name).unwrap();
        if let Some(offset) = content.windows(data.len()).position(|it| it == data) {
            return assert!(disk.flip(&name, offset as u64, 0));
        }
    }
    panic!("no file has the data");
}

#[test]
fn a_start_reads_no_sealed_entry_and_a_read_reports_its_corruption() {
    let disk = Disk::new();
    let mut writer = Writer::open(&disk);
    for index in 1..=100 {
        writer.write(entries(index..index + 1, 1 + index / 60, 1000)).unwrap();
    }
    drop(writer);
    corrupt(&disk, &[7; 1000]);
    let store = Writer::open(&disk).store;
    let records: Vec<_> = store.replay().map(|record| record.unwrap().to_string()).collect();
    assert_eq!(records, ["identity", "reset to 0@0", "stored up to 59@1", "stored up to 100@2"]);
    assert!(matches!(store.read(store.range(), 0), Err(StorageError::Failed(_))));
    let Ok(Answer::Entries(found)) = store.read(Index(59)..Index(u64::MAX), 2500) else { panic!() };
    assert_eq!(found.to_string(), "59@1..60@2");
}

#[test]
fn a_compaction_or_a_reset_frees_a_full_disk_for_the_entries_before_it() {
    let reset = Record::Reset { boundary: position(500, 2) };
    for (record, range) in [(Record::Compact { first: Index(90) }, 90..121), (reset, 501..501)] {
        let disk = Disk::new();
        let mut writer = Writer::open(&disk);
        for index in 1..=100 {
            writer.write(entries(index..index + 1, 1, 1000)).unwrap();
        }
        disk.set_capacity(disk.used_bytes());
        assert!(matches!(writer.write(entries(101..121, 1, 1000)), Err(StorageError::Full)));
        assert_eq!(writer.store.range(), Index(1)..Index(101));
        assert_eq!(writer.write(record).unwrap(), WriteId(102));
        assert_eq!(writer.store.range(), Index(range.start)..Index(range.end));
        assert_eq!(writer.store.read(Index(89)..Index(91), 0).unwrap(), Answer::Gone);
    }
}

#[test]
fn the_last_segment_is_freed_only_after_a_roll() {
    let used_bytes = |is_rolled| {
        let disk = Disk::new();
        let mut writer = Writer::open(&disk);
        writer.write(entries(1..13, 1, 1000)).unwrap();
        if is_rolled {
            writer.store.roll().unwrap();
        }
        writer.write(Record::Compact { first: Index(13) }).unwrap();
        drop(writer);
        assert_eq!(Writer::open(&disk).store.range(), Index(13)..Index(13));
        disk.used_bytes()
    };
    assert!(used_bytes(false) > 12_000);
    assert!(used_bytes(true) < 12_000);
}

#[test]
fn records_share_a_sync_and_long_ones_are_divided() {
    let disk = Disk::new();
    let mut writer = Writer::open(&disk);
    let syncs = disk.count(Op::Sync);
    writer.append(entries(1..3, 1, 10));
    writer.write(entries(3..5, 2, 10)).unwrap();
    assert_eq!(disk.count(Op::Sync), syncs + 1);
    writer.write(entries(5..8, 2, 3 << 20)).unwrap();
    drop(writer);
    assert_eq!(Writer::open(&disk).store.range(), Index(1)..Index(8));
}

#[test]
fn no_record_is_accepted_after_a_failed_sync() {
    let disk = Disk::new();
    let mut writer = Writer::open(&disk);
    disk.fail(Op::Sync, 1, std::io::ErrorKind::Other);
    assert!(matches!(writer.write(entries(1..2, 1, 10)), Err(StorageError::Failed(_))));
    assert!(ready(writer.store.sync()).is_err());
    assert!(writer.store.append(WriteId(2), Record::Complete).is_err());
}

#[test]
fn a_last_segment_opens_for_mending_if_only_the_data_of_entries_are_corrupt() {
    let disk = Disk::new();
    let mut writer = Writer::open(&disk);
    writer.write(Record::Identity { log_id: u64::from_le_bytes(*b"a log id") }).unwrap();
    for index in 1..=3 {
        writer.write(entries(index..index + 1, 1, 100)).unwrap();
    }
    drop(writer);
    let open = || LogStore::open_for_mending(|| Ok(disk.clone()), LogStore::config());

    corrupt(&disk, &[7; 100]);
    assert_eq!(open().unwrap().range(), Index(1)..Index(4));
    corrupt(&disk, b"a log id");
    assert!(matches!(open(), Err(OpenError::Log(quorate_wal::OpenError::Corrupt(_)))));
}

#[test]
fn another_kind_of_log_is_refused() {
    let disk = Disk::new();
    Wal::open_on(disk.clone(), LogStore::config()).unwrap().0.close().unwrap();
    assert!(matches!(LogStore::open_on(disk, LogStore::config()), Err(OpenError::Format(_))));
}

#[tokio::test]
async fn closing_frees_the_directory_although_a_reader_has_a_handle() {
    let directory = tempfile::tempdir().unwrap();
    let open = || LogStore::open(directory.path(), LogStore::config());
    let store = open().unwrap();
    let reader = store.clone();
    store.append(WriteId(1), entries(1..3, 1, 10)).unwrap();
    store.sync().await.unwrap();
    assert!(matches!(open(), Err(OpenError::Log(quorate_wal::OpenError::Locked { .. }))));
    store.close();
    assert!(reader.sync().await.is_err());
    assert_eq!(open().unwrap().range(), Index(1)..Index(3));
}
