//! Records with several keys, and compactions within bounds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_wal::maintenance::Keying;
use quorate_wal::{Batch, Compaction, Index, Keyed, Memory, Wal};

use super::keyed::{append, at_once, indexes, open, records};
use crate::small::config;

/// Each letter is an item, and a capital one is a tombstone. `_` is an item without a key.
#[derive(Default)]
struct Letters {
    seen: BTreeSet<Vec<u8>>,
}

impl Keying for Letters {
    fn items(&mut self, record: &[u8], item: &mut dyn FnMut(Keyed<'_>)) {
        self.seen.insert(record.to_vec());
        for letter in letters(record) {
            let key = vec![letter.to_ascii_lowercase()].into();
            item(match letter {
                b'_' => Keyed::Keep,
                b'A'..=b'Z' => Keyed::Tombstone(key),
                _ => Keyed::Value(key),
            });
        }
    }

    fn retain(&mut self, record: &[u8], kept: &[bool]) -> Vec<u8> {
        assert!(kept.contains(&true) && kept.contains(&false));
        let left = letters(record).into_iter().zip(kept).filter(|(_, is_kept)| **is_kept);
        // The spaces make the record longer than before.
        left.map(|(letter, _)| letter).chain([b' '; 20]).collect()
    }
}

fn letters(record: &[u8]) -> Vec<u8> {
    record.trim_ascii_end().to_vec()
}

type Model = BTreeMap<u64, Vec<u8>>;

fn view(wal: &Wal<Memory>) -> Model {
    records(wal).into_iter().map(|(index, record)| (index, letters(&record))).collect()
}

/// Compacts from the newest item to the oldest. Returns the last tombstone that stays.
fn compact_model(model: &mut Model, end: u64, tombstones_end: u64) -> Option<Index> {
    let mut keys = BTreeSet::new();
    let mut last = None;
    for (index, record) in model.range_mut(..end).rev() {
        record.reverse();
        record.retain(|letter| *letter == b'_' || keys.insert(letter.to_ascii_lowercase()));
        record.retain(|letter| !letter.is_ascii_uppercase() || tombstones_end <= *index);
        record.reverse();
        if record.iter().any(u8::is_ascii_uppercase) {
            last.get_or_insert(Index(*index));
        }
    }
    model.retain(|index, record| end <= *index || !record.is_empty());
    last
}

struct Outcome {
    last_expired: Option<Index>,
    seen: BTreeSet<Vec<u8>>,
}

fn run(
    wal: &Wal<Memory>,
    policy: &Compaction,
    wall_ms: u64,
    end: u64,
    tombstones_end: u64,
) -> Outcome {
    let compactor = wal.compactor(policy, wall_ms).expect("no other is running");
    let mut compactor = compactor.within(Index(end), Index(tombstones_end));
    let mut keying = Letters::default();
    while compactor.step_with(&mut keying).expect("memory has room") {
        assert_eq!(compactor.last_expired_tombstone(), None, "replaced items may be left");
    }
    Outcome { last_expired: compactor.last_expired_tombstone(), seen: keying.seen }
}

fn sealed(records: &[&'static str]) -> Wal<Memory> {
    let wal = open(Memory::new());
    drop(wal.append_batch(records.to_vec()).expect("they are short"));
    wal.roll().expect("memory has room");
    wal
}

proptest! {
    #[test]
    fn bounded_compactions_leave_the_items_of_the_model(
        rounds in vec((vec((0..3_u64, "[a-eA-E_]{0,5}"), 0..6), 0..12_u64, 0..40_u64), 1..8),
        keys_bytes_max in 0..400_usize,
        segment_bytes in 0..600_u32,
    ) {
        let policy = Compaction { keys_bytes_max, segment_bytes: Some(segment_bytes), ..at_once() };
        let disk = Memory::new();
        let mut cached = config();
        cached.tail_cache_bytes = 1 << 20;
        let (wal, _) = Wal::open_on(disk.clone(), cached).expect("the disk is empty");
        let mut model = Model::new();

        for (records, back, tombstones_end) in rounds {
            for (width, record) in records {
                let index = wal.next_index().plus(width);
                drop(wal.write(Batch::new().skip_to(index).append_slice(&record)));
                model.insert(index.0, record.into());
            }
            wal.roll().expect("memory has room");

            let end = wal.next_index().0.saturating_sub(back);
            let expected = compact_model(&mut model, end, tombstones_end);
            for _ in 0..2 {
                prop_assert_eq!(run(&wal, &policy, 1, end, tombstones_end).last_expired, expected);
                prop_assert_eq!(&view(&wal), &model);
            }
        }

        let range = Index(1)..wal.next_index();
        wal.abandon();
        let wal = open(disk);
        prop_assert_eq!(wal.first_index()..wal.next_index(), range);
        prop_assert_eq!(view(&wal), model);
    }
}

#[test]
fn records_from_the_end_on_are_not_looked_at() {
    let wal = sealed(&["a", "a", "ab", ""]);
    assert_eq!(run(&wal, &at_once(), 1, 3, 3).seen, [b"a".to_vec()].into());
    assert_eq!(indexes(&wal), [2, 3, 4]);
}

#[test]
fn a_compaction_is_idle_until_a_tombstone_expires_or_a_bound_passes_it() {
    let wal = sealed(&["a", "A", "B", "c"]);
    let policy = Compaction { tombstone_age: Duration::from_millis(10), ..at_once() };
    for (wall_ms, tombstones_end, is_idle, last_expired, left) in [
        (1, 0, false, None, 3),
        (10, 9, true, None, 3),
        (11, 0, false, Some(3), 3),
        (12, 2, true, Some(3), 3),
        (13, 3, false, Some(3), 2),
        (14, 0, true, Some(3), 2),
        (15, 4, false, None, 1),
        (16, 9, true, None, 1),
    ] {
        let end = append(&wal, "c".into()) + 1;
        let outcome = run(&wal, &policy, wall_ms, end, tombstones_end);
        assert_eq!(outcome.seen.is_empty(), is_idle, "at {wall_ms}");
        assert_eq!(outcome.last_expired, last_expired.map(Index), "at {wall_ms}");
        assert_eq!(wal.records(..Index(5)).count(), left, "at {wall_ms}");
    }
}

#[test]
fn the_front_may_be_truncated_between_any_two_steps() {
    let policy = Compaction { keys_bytes_max: 0, segment_bytes: Some(0), ..at_once() };
    for (steps, first) in (0..40).flat_map(|steps| [2, 3, 5].map(|first| (steps, first))) {
        let wal = sealed(&["ab", "cD"]);
        for batch in [["ae", "fb"], ["Ec", "Fa"]] {
            drop(wal.append_batch(batch).expect("they are short"));
            wal.roll().expect("memory has room");
        }
        let mut model = view(&wal).split_off(&first);

        let compactor = wal.compactor(&policy, 1).expect("no other is running");
        let mut compactor = compactor.within(Index(7), Index(6));
        let mut step = || compactor.step_with(&mut Letters::default()).expect("memory has room");
        (0..steps).for_each(|_| _ = step());
        wal.truncate_prefix(Index(first)).expect("memory has room");
        while step() {}

        assert_eq!(compactor.last_expired_tombstone(), compact_model(&mut model, 7, 6));
        assert_eq!(view(&wal), model, "to {first} after {steps} steps");
    }
}
