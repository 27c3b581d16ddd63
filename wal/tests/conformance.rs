//! Published test vectors, and golden bytes of the released format.

use bytes::Bytes;
use quorate_core::{Disk as _, SplitMix64};
use quorate_wal::{
    Batch, Config, Entry, EntryLog, Index, Memory, Preallocate, ReadError, SnapshotConfig,
    Snapshots, Wal,
};

use crate::golden::{CHUNK, EMPTY, END_MARK, HEADER, HELLO, MARK, SEAL, SNAPSHOT, TRAILER};

/// Source: the `RevEng` CRC catalogue, "CRC-32/ISO-HDLC", for the check value; RFC 3720, B.4, for
/// the strings of 32 and 48 bytes. Values that are not in the catalogue were computed with `zlib`.
#[test]
fn crc_32_iso_hdlc() {
    let counting: Vec<u8> = (0..32).collect();
    let counting_down: Vec<u8> = (0..32).rev().collect();
    for (bytes, expect) in [
        (&b""[..], 0),
        (b"abc", 0x3524_41c2),
        (b"123456789", 0xcbf4_3926),
        (&[0; 32], 0x190a_55ad),
        (&[0xff; 32], 0xff6c_ab0b),
        (&counting, 0x9126_7e8a),
        (&counting_down, 0x9ab0_ef72),
        (&SCSI_READ, 0x51e1_7412),
        (&[0; 4_096], 0xc71c_0011),
    ] {
        assert_eq!(crc32fast::hash(bytes), expect, "{} bytes", bytes.len());
    }
    for (bytes, expect) in [(&b""[..], 0x7b1d_cdaf), (b"123456789", 0x76a6_26f1)] {
        let mut hasher = crc32fast::Hasher::new_with_initial(0x7b1d_cdaf);
        hasher.update(bytes);
        assert_eq!(hasher.finalize(), expect);
    }
}

/// The SCSI command in RFC 3720, B.4.
const SCSI_READ: [u8; 48] = [
    0x01, 0xc0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, //
    0x14, 0, 0, 0, 0, 0, 0x04, 0, 0, 0, 0, 0x14, 0, 0, 0, 0x18, //
    0x28, 0, 0, 0, 0, 0, 0, 0, 0x02, 0, 0, 0, 0, 0, 0, 0,
];

/// The generator is used for salts.
#[test]
fn split_mix_64_first_outputs() {
    assert_eq!(SplitMix64::new(0).next_u64(), 0xe220_a839_7b1d_cdaf);
    assert_eq!(SplitMix64::new(1).next_u64(), 0x910a_2dec_8902_5cc1);
}

/// Released bytes. If they change, the format needs a new version.
#[test]
fn a_closed_log_as_bytes() {
    let disk = Memory::new();
    let wal = golden(&disk);
    wal.close().expect("memory has room");
    check(&disk, FIRST, &[HEADER, HELLO, EMPTY, MARK]);
}

#[test]
fn a_sealed_segment_as_bytes() {
    let disk = Memory::new();
    let wal = golden(&disk);
    let ack = wal.append(vec![7; 1_000]).expect("the value is within its limits");
    ack.wait().expect("memory has room");
    check(&disk, FIRST, &[HEADER, HELLO, EMPTY, SEAL, TRAILER]);

    let second = disk.content("00000000000000000002.wal").expect("the log rolled");
    assert_eq!(hex(&second[24..40]), "02000000000000000300000000000000");
    assert_eq!(hex(&second[48..56]), "ed8f01db02abe23b", "salt, and the Seal before");
    assert_eq!(hex(&second[64..72]), "766f746500000000", "the state is carried over");
}

/// Released bytes, computed by a separate script from the specification. Of the records `hello`, an
/// empty one, `hello` and `hello`, the second and the fourth are kept.
#[test]
fn a_compacted_segment_as_bytes() {
    let disk = Memory::new();
    let wal = golden(&disk);
    wal.roll().expect("memory has room");
    wal.append_batch(["hello", "hello"]).and_then(|ack| ack.wait()).expect("memory has room");
    wal.roll().expect("memory has room");
    wal.abandon();
    let bytes = COMPACTED.concat().replace(' ', "");
    #[cfg(feature = "compact")]
    {
        use quorate_wal::{Compaction, Keyed};
        let copy = disk.fork();
        let (wal, _) = Wal::open_on(copy.clone(), Config::default()).expect("it is undamaged");
        let compacted = wal.compact(&Compaction::default(), 0, |record| match record {
            [] => Keyed::Keep,
            _ => Keyed::Value(record.into()),
        });
        compacted.expect("memory has room");
        check(&copy, FIRST_COMPACTED, COMPACTED);
    }
    // Compacted logs can be read without the feature `compact`.
    let pair = |at: usize| u8::from_str_radix(&bytes[at..at + 2], 16).expect("digits");
    let content: Vec<u8> = (0..bytes.len()).step_by(2).map(pair).collect();
    disk.set_content(FIRST_COMPACTED, content);
    let (wal, recovered) = Wal::open_on(disk.clone(), Config::default()).expect("it is undamaged");
    assert_eq!((recovered.range, recovered.segments), (Index(1)..Index(5), 2));
    assert_eq!(
        disk.list().expect("memory can be listed").iter().filter(|it| it.ends_with(".wal")).count(),
        2,
        "the replaced files are removed"
    );
    let records: Result<Vec<_>, _> = wal.records(..).collect();
    let expected = [(Index(2), Bytes::new()), (Index(4), Bytes::from("hello"))];
    assert_eq!(records.expect("they are undamaged"), expected);
    let removed = wal.read(Index(3));
    assert!(matches!(removed, Err(ReadError::Compacted { first_index: Index(1) })), "{removed:?}");
}

/// Released bytes, computed by a separate script from the specification.
#[test]
fn a_snapshot_as_bytes() {
    let disk = Memory::new();
    let wal = golden(&disk);
    let snapshots = Snapshots::open_on(disk.clone(), &wal, SnapshotConfig::default());
    let snapshots = snapshots.expect("there are none");
    let mut writer = snapshots.create(Index(2), b"meta!").expect("memory has room");
    writer.append(b"hello, world").expect("memory has room");
    writer.finish().expect("memory has room");
    let name = "00000000000000000002.snapshot";
    check(&disk, name, &[SNAPSHOT, CHUNK, END_MARK]);
}

/// Source: hashicorp/raft-wal, `wal_test.go`, `TestDeleteRange`: records from 1000 on, a hundred in
/// each segment, the last one is 1109. Unlike raft-wal, this crate never reuses an index below the
/// low-water mark.
#[test]
fn hashicorp_delete_range() {
    let segments = |disk: &Memory| {
        let names = disk.list().expect("memory can be listed");
        names.iter().filter(|name| name.ends_with(".wal")).count()
    };
    let open = |disk: &Memory| {
        let mut config = Config::default();
        config.segment_bytes = 4_096;
        config.preallocate = Preallocate::None;
        Wal::open_on(disk.clone(), config).expect("it is undamaged").0
    };
    let make = || {
        let disk = Memory::new();
        let wal = open(&disk);
        wal.truncate_prefix(Index(1_000)).expect("memory has room");
        for _ in 1_000..=1_109 {
            wal.append([7; 16].to_vec()).and_then(|ack| ack.wait()).expect("memory has room");
        }
        assert_eq!(segments(&disk), 2);
        (disk, wal)
    };
    for (to, first, next, files) in [
        (101, 1_000, 1_110, 2),
        (1_011, 1_011, 1_110, 2),
        (1_102, 1_102, 1_110, 1),
        (1_110, 1_110, 1_110, 1),
    ] {
        let (disk, wal) = make();
        wal.truncate_prefix(Index(to)).expect("memory has room");
        wal.abandon();
        let wal = open(&disk);
        assert_eq!((wal.first_index(), wal.next_index()), (Index(first), Index(next)), "to {to}");
        assert_eq!(segments(&disk), files, "to {to}");
        assert_eq!(wal.records(..).count() as u64, next - first);
    }
    let (disk, wal) = make();
    wal.truncate_suffix(Index(1_108)).and_then(|ack| ack.wait()).expect("memory has room");
    wal.abandon();
    let wal = open(&disk);
    assert_eq!((wal.first_index(), wal.next_index()), (Index(1_000), Index(1_108)));
    let ack = wal.append("again").expect("the value is within its limits");
    assert_eq!(ack.indexes().start, Index(1_108));
}

/// The state of an `EntryLog` and the record of an entry, as they are in the log.
#[test]
fn an_entry_as_bytes() {
    let disk = Memory::new();
    let mut config = Config::default();
    config.initial_state = Bytes::from_static(b"vote");
    let (log, _) = EntryLog::open_on(disk, config).expect("the folder is empty");
    let entry = Entry { term: 0x0102, data: Bytes::from_static(b"hello") };
    drop(log.append(Index(1), &[entry.clone(), entry]).expect("the value is within its limits"));
    log.compact_to(Index(1)).expect("memory has room");
    let record = log.wal().read(Index(2)).expect("the disk works").expect("the record exists");
    assert_eq!(hex(&record), "020100000000000068656c6c6f");
    let state = "454e545249455301 0100000000000000 0201000000000000 766f7465".replace(' ', "");
    assert_eq!(hex(&log.wal().state()), state);
}

/// The bytes were computed by a separate script from the specification.
#[test]
fn skips_as_bytes() {
    let disk = Memory::new();
    let wal = golden(&disk);
    // The first skip leaves no gap, and therefore no frame.
    let batch = Batch::new().skip_to(Index(3)).skip_to(Index(9)).append("hello");
    drop(wal.write(batch.skip_to(Index(256))).expect("the indexes rise"));
    wal.roll().expect("memory has room");
    check(&disk, FIRST, &[&[HEADER, HELLO, EMPTY], SKIPPED].concat());
}

/// The log 1 with the state `vote`, and one batch with `hello` and an empty record.
fn golden(disk: &Memory) -> Wal<Memory> {
    let mut config = Config::default();
    config.seed = Some(1);
    config.segment_bytes = 1_024;
    config.preallocate = Preallocate::None;
    config.initial_state = Bytes::from_static(b"vote");
    let (wal, recovered) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    assert_eq!(recovered.range, Index(1)..Index(1));
    wal.append_batch(["hello", ""]).and_then(|ack| ack.wait()).expect("memory has room");
    wal
}

fn check(disk: &Memory, name: &str, expect: &[&str]) {
    let found = hex(&disk.content(name).expect("the segment is there"));
    let expect = expect.concat().replace(' ', "");
    assert_eq!(found, expect, "{name}");
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

const FIRST: &str = "00000000000000000001.wal";

const FIRST_COMPACTED: &str = "00000000000000000001-00000000000000000002.g1.wal";

/// Skip, record, Skip, Seal and trailer.
const SKIPPED: &[&str] = &[
    "f2a279e908000000 7003000000000000 80000000b20f8095 0900000000000000",
    "483a4a2b05000000 1009000000000000 8000000004087598 68656c6c6f000000",
    "5dc1446d08000000 710a000000000000 800000002d1fb82c 0001000000000000",
    "4e25425558000000 6100010000000000 e0000000cccb32aa 0001000000000000 0100000000000000 \
     0000000000000000 ffffffffffffffff 0200000008000000 33ad9fdf00000000 0100000000000000 \
     0200000001000000 0900000000000000 0100000001000000 0900000014000000",
    "e000000000000000 cccb32aa51eeab89",
];

/// Header, two records, Seal and trailer.
const COMPACTED: &[&str] = &[
    "51525457414c0d0a 0100000004000000 0100000000000000 0100000000000000 0100000000000000 \
     0100000000000000 774b40af00000000 1c8e2766d9bd0e00 766f746500000000",
    "3b670a0800000000 1102000000000000 48000000774b40af",
    "b68186e105000000 1104000000000000 480000008368f268 68656c6c6f000000",
    "3308e70f58000000 6105000000000000 800000005c7a3636 0500000000000000 0100000000000000 \
     0000000000000000 ffffffffffffffff 0200000008000000 df8257b09751a137 0200000000000000 \
     0100000001000000 0400000000000000 0100000001000000 090000000c000000",
    "8000000000000000 5c7a3636b24c1585",
];
