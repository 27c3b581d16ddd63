//! How much an open log reads and keeps in memory.

use allocation_counter::{AllocationInfo, measure};
use quorate_sim::kit;
use quorate_wal::{Batch, Config, Durability, Index, Preallocate, Wal};

use counted::Counted;

mod counted;

fn config(segment_bytes: u32) -> Config {
    let mut config = Config::default();
    config.seed = Some(1);
    config.segment_bytes = segment_bytes;
    config.preallocate = Preallocate::None;
    config.durability = Durability::Never;
    config
}

/// Creates a closed log with `count` records of zeros.
fn log(config: &Config, count: u64, record_bytes: usize) -> Counted {
    let disk = Counted::default();
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
    for _ in 0..count {
        wal.append(vec![0; record_bytes]).and_then(|ack| ack.wait()).expect("there is room");
    }
    wal.close().expect("there is room");
    disk
}

#[test]
fn the_counting_disk_is_a_disk() {
    let report = kit::disk::check(Counted::default);
    let failed = report.cases.iter().filter(|it| it.outcome != kit::Outcome::Passed);
    let names: Vec<&str> = failed.map(|it| it.name).collect();
    assert!(names.iter().all(|name| name.contains("lock")), "it has no locks, but {names:?}");
}

#[test]
fn opening_reads_less_than_a_hundredth_of_sealed_segments() {
    let config = config(1 << 20);
    let disk = log(&config, 17_000, 1_000);
    disk.forget_reads();
    let (wal, recovered) = Wal::open_on(disk.clone(), config).expect("it is undamaged");
    let read = disk.read_bytes();
    let (_, sealed) = read.split_last().expect("there are segments");
    let [len, bytes] = [0, 1].map(|at| sealed.iter().map(|it| [it.0, it.1][at]).sum::<u64>());
    println!("{} segments: {bytes} of {len} bytes", sealed.len());
    assert!(16 <= sealed.len() && bytes * 100 < len, "{bytes} of {len}");
    assert_eq!(recovered.range, Index(1)..Index(17_001));
    wal.abandon();
}

#[test]
fn a_record_is_found_by_decoding_eight_at_most() {
    let config = config(1 << 20);
    let disk = log(&config, 5_000, 1_000);
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("it is undamaged");
    for index in [1, 7, 8, 9, 2_500, 5_000] {
        disk.forget_reads();
        wal.read(Index(index)).expect("nothing is damaged").expect("the record exists");
        let bytes: u64 = disk.read_bytes().iter().map(|it| it.1).sum();
        assert!(bytes <= 9 * 1_024 + 4_096, "{bytes} bytes for record {index}");
    }
}

#[test]
fn records_between_many_gaps_are_read_once() {
    let config = config(1 << 20);
    let disk = Counted::default();
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
    let batch = (1..=30_000).fold(Batch::new(), |it, at| it.skip_to(Index(at << 30)).append("a"));
    drop(wal.write(batch).expect("the indexes rise"));
    wal.close().expect("there is room");

    let (wal, _) = Wal::open_on(disk.clone(), config).expect("it is undamaged");
    disk.forget_reads();
    assert_eq!(wal.records(..).flatten().count(), 30_000);
    let (len, bytes) = disk.read_bytes().into_iter().max().expect("there is a segment");
    assert!(bytes < 2 * len, "{bytes} of {len}");
}

#[cfg(feature = "compact")]
#[test]
fn the_memory_of_a_compaction_does_not_grow_with_the_log() {
    use quorate_wal::{Compaction, Keyed};

    let [short, long] = [3_000, 30_000].map(|count| {
        let config = config(1 << 20);
        let (wal, _) = Wal::open_on(log(&config, count, 1_000), config).expect("it is undamaged");
        wal.roll().expect("there is room");
        let peak = measure(|| {
            let done = wal.compact(&Compaction::default(), 1, |it| Keyed::Value(it.into()));
            assert_eq!(done.expect("there is room").removed, count - 1);
        });
        peak.bytes_max
    });
    assert!(long * 10 < short * 11, "{short} and {long} bytes");
}

#[test]
fn memory_does_not_grow_with_the_log() {
    const ALL: u64 = 256 << 20;
    let config = config(16 << 20);
    let record_bytes = 256 << 10;
    let disk = log(&config, ALL / record_bytes as u64, record_bytes);
    let mut scanned = AllocationInfo::default();
    let mut opened = None;
    let open = measure(|| opened = Some(Wal::open_on(disk.clone(), config.clone())));
    let (wal, _) = opened.expect("it was opened").expect("it is undamaged");
    let mut bytes = 0;
    scanned.bytes_max = measure(|| {
        for item in wal.records(..) {
            bytes += item.expect("nothing is damaged").1.len() as u64;
        }
    })
    .bytes_max;
    let verified = measure(|| _ = wal.verify().expect("nothing is damaged"));
    let [open, scan, verify] = [open, scanned, verified].map(|it| it.bytes_max);
    println!("open {open}, scan {scan}, verify {verify} bytes at most");
    assert_eq!(bytes, ALL);
    // One window for each of two records with their heads, and the offsets of records.
    let window = 2 * (record_bytes as u64 + 64);
    assert!(open < window + (1 << 20) && scan < 3 * window && verify < window + (1 << 20));
}

#[test]
fn the_memory_for_records_and_footers_is_limited() {
    let mut config = config(256 << 10);
    config.tail_cache_bytes = 64 << 10;
    config.footer_cache_bytes = 8 << 10;
    config.durability = Durability::Always;
    let disk = Counted::default();
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    // Until all buffers have their maximum length.
    for _ in 0..1_000 {
        wal.append(vec![0; 100]).and_then(|ack| ack.wait()).expect("there is room");
    }
    let stored = disk.stored_bytes();
    let grown = measure(|| {
        for _ in 0..40_000 {
            wal.append(vec![0; 100]).and_then(|ack| ack.wait()).expect("there is room");
        }
    });
    // Subtract the memory of the disk.
    let stored = i64::try_from(disk.stored_bytes() - stored).expect("the number is small");
    let log_bytes = grown.bytes_current - stored - stored / 200;
    println!("{log_bytes} bytes more after 40,000 records of 100 bytes");
    // The records in memory, the footers, and the ranges and open files of 24 segments.
    assert!(log_bytes < (64 << 10) + (8 << 10) + (64 << 10), "{log_bytes}");
}

#[test]
fn opening_respects_the_limit_of_footers_in_memory() {
    let peak = |count: u64| {
        let mut config = config(64 << 10);
        config.footer_cache_bytes = 8 << 10;
        config.initial_state = vec![7; 1_000].into();
        let disk = Counted::default();
        let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
        for _ in 0..count / 1_000 {
            drop(
                wal.append_batch(vec![Vec::new(); 1_000]).expect("the value is within its limits"),
            );
            wal.sync().expect("there is room");
        }
        wal.close().expect("there is room");
        let mut opened = None;
        let open = measure(|| opened = Some(Wal::open_on(disk.clone(), config.clone())));
        let (wal, _) = opened.expect("it was opened").expect("it is undamaged");
        assert_eq!(wal.next_index(), Index(count + 1));
        wal.read(Index(1)).expect("nothing is damaged").expect("the record exists");
        open.bytes_max
    };
    let [few, many] = [100_000, 800_000].map(peak);
    println!("{few} bytes for 40 segments, {many} for 320");
    // The data of each segment, and a list of names.
    assert!(many < few + 280 * 1_000, "{few} bytes for 40 segments, {many} for 320");
}

#[test]
fn a_read_skips_the_long_records_before_its_own() {
    let disk = Counted::default();
    let mut config = Config::default();
    config.tail_cache_bytes = 0;
    let (wal, _) = Wal::open_on(disk.clone(), config).unwrap();
    let record = |number: u8| vec![number; if number == 5 { 10 } else { 100_000 }];
    for number in 1..=9 {
        wal.append(record(number)).unwrap().wait().unwrap();
    }
    for number in 1..=9 {
        disk.forget_reads();
        assert_eq!(wal.read(Index(number.into())).unwrap().unwrap(), record(number));
        let bytes: u64 = disk.read_bytes().iter().map(|(_, read)| read).sum();
        assert!(bytes < 150_000, "{bytes} bytes for record {number}");
    }
}

/// The work behind the row of the log in the README.
#[test]
fn a_durable_append_costs_one_sync_and_a_few_allocations() {
    const APPENDS: u64 = 10_000;
    let (wal, _) = Wal::open_on(Counted::default(), Config::default()).unwrap();
    let memory = measure(|| {
        for _ in 0..APPENDS {
            wal.append(&[7; 128][..]).unwrap().wait().unwrap();
        }
    });

    let stats = wal.stats();
    assert_eq!(stats.syncs, APPENDS);
    // A frame has 152 bytes, and zeros are written ahead of it.
    assert!(stats.bytes_written / APPENDS <= 310, "{stats:?}");
    assert!(memory.count_total / APPENDS <= 4, "{memory:?}");
}
