//! Gaps that `Batch::skip_to` leaves. The models and the simulation skip indexes too.

use std::ops::Range;
use std::time::Duration;

use quorate_core::Disk;
use quorate_wal::data_dir::{DataDir, Image, OldRecords};
use quorate_wal::inspect::{self, Verdict};
use quorate_wal::{
    Batch, EntryLog, Index, Memory, ReadError, Recovered, Recovery, Visible, Wal, WriteError, copy,
    salvage,
};

use crate::small::config;

const FIRST: &str = "00000000000000000001.wal";

/// No test would end if it visited each index of a gap this wide.
const FAR: u64 = 1 << 50;

fn open(disk: &Memory) -> Wal<Memory> {
    Wal::open_on(disk.clone(), config()).expect("the log opens").0
}

fn write<D: Disk>(wal: &Wal<D>, batch: Batch) {
    wal.write(batch).and_then(|ack| ack.wait()).expect("the batch is valid");
}

fn fill<D: Disk>(wal: &Wal<D>) {
    for index in [5, FAR, 2 * FAR] {
        write(wal, Batch::new().skip_to(Index(index)).append("a"));
    }
    write(wal, Batch::new().skip_to(Index(3 * FAR)).set_state("state"));
}

fn check_filled<D: Disk>(wal: &Wal<D>) {
    assert_eq!(indexes(wal), [5, FAR, 2 * FAR]);
    assert_eq!(wal.first_index()..wal.durable_end(), range(1, 3 * FAR));
    assert_eq!(wal.state(), "state");
    assert!(matches!(wal.read(Index(6)), Err(ReadError::Compacted { first_index: Index(1) })));
    assert_eq!(wal.verify().expect("a gap is no corruption").records, 3);
}

fn filled(is_sealed: bool) -> Memory {
    let disk = Memory::new();
    let wal = open(&disk);
    fill(&wal);
    if is_sealed {
        wal.roll().expect("memory has room");
    }
    wal.close().expect("memory has room");
    disk
}

fn indexes<D: Disk>(wal: &Wal<D>) -> Vec<u64> {
    wal.records(..).map(|item| item.expect("the log is undamaged").0.0).collect()
}

fn range(start: u64, end: u64) -> Range<Index> {
    Index(start)..Index(end)
}

/// Flips a byte of a frame. All frames have 32 bytes, and their payloads begin at 24.
fn damage(disk: &Memory, frame: usize, at: usize) {
    let mut content = disk.content(FIRST).expect("the file exists");
    content[64 + 32 * frame + at] ^= 1;
    disk.set_content(FIRST, content);
}

fn open_damaged(disk: &Memory) -> (Wal<Memory>, Recovered) {
    let mut config = config();
    config.recovery = Recovery::Salvage;
    Wal::open_on(disk.clone(), config).expect("the header is intact")
}

#[test]
fn an_invalid_skip_changes_nothing() {
    let wal = open(&Memory::new());
    for batch in [
        Batch::new().skip_to(Index(0)),
        Batch::new().append("a").skip_to(Index(1)),
        Batch::new().skip_to(Index(9)).skip_to(Index(8)),
        Batch::new().skip_to(Index(8)).truncate_prefix(Index(9)),
        Batch::new().skip_to(Index::MAX),
        Batch::new().truncate_suffix(Index(u64::MAX)).append("a").skip_to(Index(u64::MAX)),
    ] {
        assert!(
            matches!(wal.write(batch.clone()), Err(WriteError::OutOfRange { .. })),
            "{batch:?}"
        );
        assert_eq!(wal.next_index(), Index(1));
    }

    let (log, _) = EntryLog::open_on(Memory::new(), config()).expect("the disk is empty");
    assert!(matches!(log.wal().write(Batch::new().skip_to(Index(9))), Err(WriteError::Owned)));
}

#[test]
fn a_log_with_gaps_is_whole_and_so_are_its_copies() {
    for disk in [false, true].map(filled) {
        check_filled(&open(&disk));
        let found = inspect::log(&disk).expect("memory does not fail");
        assert!(matches!(found.verdict, Verdict::Whole(it) if it == range(1, 3 * FAR)));
        assert_eq!(found.segments[0].skips, 4);

        for repair in [copy, salvage] {
            let to = open(&Memory::new());
            assert_eq!(repair(&disk, &to).expect("memory has room").lost().count(), 0);
            check_filled(&to);
        }
    }
}

#[test]
fn a_tail_finds_a_record_that_is_put_into_a_truncated_gap() {
    let wal = open(&filled(true));
    let mut tail = wal.tail(Index(6), Visible::Written);
    let batch = Batch::new().truncate_suffix(Index(50)).skip_to(Index(70)).append("b");
    assert_eq!(wal.write(batch).expect("the batch is valid").indexes(), range(70, 71));
    let found = tail.next_timeout(Duration::ZERO).expect("the log is undamaged");
    assert_eq!(found, Some((Index(70), "b".into())));
}

#[test]
fn a_record_is_found_after_a_gap_that_was_truncated_as_a_whole() {
    let wal = open(&Memory::new());
    write(&wal, Batch::new().append("a").skip_to(Index(9)));
    write(&wal, Batch::new().truncate_suffix(Index(2)).append("b"));
    assert_eq!(indexes(&wal), [1, 2]);
}

#[test]
fn a_corrupt_record_between_gaps_is_the_only_loss() {
    for (is_sealed, at) in [(false, 0), (false, 24), (true, 0), (true, 24)] {
        let disk = filled(is_sealed);
        damage(&disk, 3, at);

        let to = open(&Memory::new());
        let copied = salvage(&disk, &to).expect("memory has room");
        assert_eq!(copied.lost().collect::<Vec<_>>(), [range(FAR, FAR + 1)]);
        assert_eq!(indexes(&to), [5, 2 * FAR]);

        let copied = copy(&disk, &open(&Memory::new())).expect("memory has room");
        assert_eq!(copied.range, range(1, 6), "later skips do not pass the loss");
    }
}

#[test]
fn a_record_between_gaps_can_be_mended() {
    let disk = filled(true);
    damage(&disk, 3, 24);
    let wal = open(&disk);
    assert!(matches!(wal.records(..).nth(1), Some(Err(ReadError::Corrupt(_)))));
    wal.mend(Index(FAR), b"a").expect("the head is intact");
    check_filled(&wal);
}

#[test]
fn the_gap_of_a_corrupt_skip_counts_as_lost_unless_a_footer_shows_it() {
    for (is_sealed, expected) in [(false, vec![range(6, FAR)]), (true, vec![])] {
        let disk = filled(is_sealed);
        damage(&disk, 2, 0);
        let lost = open_damaged(&disk).1.lost.into_iter().map(|it| it.indexes);
        assert_eq!(lost.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn corruption_that_may_hide_a_truncation_and_a_skip_casts_doubt_on_all_before() {
    let disk = Memory::new();
    let wal = open(&disk);
    write(&wal, Batch::new().append("a").skip_to(Index(90)));
    write(&wal, Batch::new().truncate_suffix(Index(1)).skip_to(Index(90)).append("b"));
    wal.close().expect("memory has room");
    damage(&disk, 2, 0);
    damage(&disk, 3, 0);
    assert_eq!(open_damaged(&disk).1.doubtful, [range(1, 90)]);
}

#[test]
fn an_image_has_the_gaps_and_no_compaction_takes_its_records() {
    let [from, to] = [(); 2].map(|()| tempfile::tempdir().expect("there is room"));
    let directory = DataDir::create(from.path()).expect("it is writable");
    let (wal, _) = Wal::open(from.path(), config()).expect("it is empty");
    fill(&wal);
    let mut image = Image::new(&directory, &[]).expect("it is readable");
    image.add("", &wal, OldRecords::Follow).expect("it is readable");

    write(&wal, Batch::new().append("a"));
    wal.roll().expect("there is room");
    #[cfg(feature = "compact")]
    assert_eq!(compact(&wal), 0);
    let bytes = image.next_piece(usize::MAX).expect("nothing was cut");
    #[cfg(feature = "compact")]
    assert_eq!(compact(&wal), 3);

    DataDir::create(to.path()).and_then(|it| it.import(&bytes[..])).expect("the image is whole");
    check_filled(&Wal::open(to.path(), config()).expect("it was closed").0);
}

#[test]
fn an_image_with_a_gap_keeps_its_bytes() {
    let items: [&[u8]; 5] = [
        b"\x02\x0c\0\0\0\0\x01\0\0\0\0\0\0\0\x01s\0",
        b"\x03\x08\0\0\0\x01\0\0\0\0\0\0\0",
        b"\x06\x08\0\0\0\x05\0\0\0\0\0\0\0",
        b"\x04\x01\0\0\0a",
        b"\x05\0\0\0\0",
    ];
    let stored = items.concat();
    let folder = tempfile::tempdir().expect("there is room");
    let directory = DataDir::create(folder.path()).expect("it is writable");
    directory.import(&stored[..]).expect("the image is whole");
    let (wal, _) = Wal::open(folder.path(), config()).expect("it was closed");
    assert_eq!(indexes(&wal), [5]);
    assert_eq!(wal.state(), "s");

    let mut image = Image::new(&directory, &[]).expect("it is readable");
    image.add("", &wal, OldRecords::Follow).expect("it is readable");
    assert_eq!(image.next_piece(usize::MAX).expect("nothing was cut"), stored);
}

#[cfg(feature = "compact")]
fn compact(wal: &Wal) -> u64 {
    use quorate_wal::{Compaction, Keyed};

    let done = wal.compact(&Compaction::default(), 1, |it| Keyed::Value(it.into()));
    done.expect("there is room").removed
}
