//! A process that is killed during a compaction, and the next opening.

use quorate_sim::Disk;
use quorate_wal::Wal;

use crate::compact::keyed::{append, at_once, compact, fill, open, records, tombstone, value};
use crate::laws::{check_kept, key_of};
use crate::small::config;

/// A kill loses no written data, but does not make it durable either. The next process sees names
/// that a power cut may still remove.
#[test]
fn a_kill_during_a_compaction_and_a_power_cut_while_opening_lose_nothing() {
    let total = {
        let (disk, wal) = begun();
        let before = disk.count_changes();
        compact(&wal);
        disk.count_changes() - before
    };
    for killed_after in 0..=total {
        for cut_after in 0..10 {
            for entropy in 0..5 {
                let (disk, wal) = begun();
                let all = records(&wal);
                disk.cut_power_after(killed_after);
                _ = wal.compact(&at_once(), 1, key_of);
                wal.abandon();
                disk.fail_no_more();
                disk.cut_power_after(cut_after);
                if let Ok((wal, _)) = Wal::open_on(disk.clone(), config()) {
                    wal.abandon();
                }
                disk.fail_no_more();
                disk.crash(entropy);
                let opened = Wal::open_on(disk, config());
                let (wal, recovered) =
                    opened.unwrap_or_else(|it| panic!("{killed_after} {cut_after}: {it:?}"));
                assert!(recovered.damaged.is_empty(), "{recovered:?}");
                check_kept(&all, &records(&wal), |_| false)
                    .unwrap_or_else(|law| panic!("{killed_after} {cut_after} {entropy}: {law}"));
            }
        }
    }
}

fn begun() -> (Disk, Wal<Disk>) {
    let disk = Disk::new();
    let wal = open(disk.clone());
    fill(&wal, 14);
    append(&wal, tombstone(2));
    fill(&wal, 7);
    append(&wal, value(3, 77));
    (disk, wal)
}
