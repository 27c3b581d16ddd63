//! A log of three settings must shrink. One setting was written only once, at the start.

use quorate_book::{Bars, Color, Picture, assert_stated, contrast};
use quorate_sim::Disk;
use quorate_wal::maintenance::Compacted;
use quorate_wal::{Compaction, Keyed, Retention, Wal};

use super::open;

#[test]
fn compaction_keeps_the_newest_record_of_each_key() {
    let titles = ["Removes the oldest segments", "Removes only overwritten records"];
    contrast("log-compaction", titles, scene);
}

fn scene(compacts: bool) -> Picture {
    let wal = settings();
    if compacts {
        compact(&wal);
    } else {
        wal.retain(&Retention { records: Some(4), ..Retention::default() }, 0).unwrap();
    }
    let kept: Vec<u64> = wal.records(..).map(|record| record.unwrap().0.0).collect();
    let mut bars = Bars::new("position in the log; gray: removed", 8.0);
    let mut lost = 0;
    for (position, key) in KEYS.iter().enumerate() {
        let index = position as u64 + 1;
        let place = position as f64..index as f64;
        if kept.contains(&index) {
            bars.bar(key, Color::Blue, place, "kept");
        } else if KEYS[position + 1..].contains(key) {
            bars.bar(key, Color::Gray, place, "");
        } else {
            bars.bar(key, Color::Red, place, "lost");
            lost += 1;
        }
    }
    bars.finish(lost == 0, format!("records left: {}; settings lost: {lost}", kept.len()))
}

fn settings() -> Wal<Disk> {
    let wal = open(&Disk::new());
    for segment in KEYS.chunks(4) {
        wal.append_batch(segment.iter().copied()).unwrap().wait().unwrap();
        wal.roll().unwrap();
    }
    wal
}

fn compact(wal: &Wal<Disk>) -> Compacted {
    wal.compact(&Compaction::default(), 0, key_of).unwrap()
}

/// The records of this scene are only keys.
fn key_of(record: &[u8]) -> Keyed<'_> {
    Keyed::Value(record.into())
}

#[test]
fn the_page_states_the_cost() {
    let Compacted { kept, removed, .. } = compact(&settings());
    assert_stated("log-compaction", &format!("keeps {kept} records and removes {removed}"));
}

const KEYS: [&str; 8] = ["language", "color", "size", "color", "size", "color", "size", "color"];
