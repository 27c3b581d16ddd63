//! A shelf under the races between reads of the database and changes of prices.

use fastrand::Rng;

use super::*;
use crate::database::STALE_AFTER;

/// Each entry of the log is written in the millisecond of its index.
const fn as_of(index: u64) -> AsOf {
    AsOf { index: Index(index), written_at: WallTime(index) }
}

const fn product(id: u32, version: u64) -> Product {
    Product { id, price: 100 + version, version: Index(version) }
}

fn version(shelf: &Shelf, id: u32, after: u64, now: u64) -> Option<u64> {
    let found = shelf.get(Lookup { product: id, after: Index(after) }, WallTime(now))?;
    Some(found.product.version.0)
}

#[test]
fn lookups_and_their_answers_keep_their_bytes() {
    let lookup = Lookup { product: 1, after: Index(2) };
    assert_eq!(encode(&lookup), b"\x92\x01\x02"[..]);
    let as_of = AsOf { index: Index(4), written_at: WallTime(5) };
    let found = Found { product: product(1, 3), as_of, is_hit: true };
    assert_eq!(encode(&Some(found)), b"\x93\x93\x01\x67\x03\x92\x04\x05\xc3"[..]);
    assert_eq!(encode(&None::<Found>), b"\xc0"[..]);
}

#[test]
fn a_change_removes_only_its_product() {
    let mut shelf = Shelf::default();
    shelf.fill(product(1, 0), as_of(5));
    shelf.fill(product(2, 0), as_of(5));
    shelf.invalidate(as_of(6), &[product(1, 6)]);
    assert_eq!([1, 2].map(|id| version(&shelf, id, 6, 6)), [None, Some(0)]);
}

#[test]
fn a_read_that_a_change_has_overtaken_is_not_stored() {
    let mut shelf = Shelf::default();
    shelf.invalidate(as_of(6), &[product(1, 6)]);
    shelf.fill(product(1, 0), as_of(5));
    assert_eq!(version(&shelf, 1, 0, 6), None);
    shelf.fill(product(1, 6), as_of(6));
    assert_eq!(version(&shelf, 1, 0, 6), Some(6));
}

#[test]
fn a_slow_read_does_not_replace_a_newer_one() {
    let mut shelf = Shelf::default();
    shelf.fill(product(1, 6), as_of(6));
    shelf.fill(product(1, 0), as_of(5));
    assert_eq!(version(&shelf, 1, 0, 6), Some(6));
}

#[test]
fn a_shelf_that_has_lost_the_log_answers_nothing_until_it_has_caught_up() {
    let mut shelf = Shelf::default();
    shelf.fill(product(1, 0), as_of(5));
    let limit = 5 + millis(STALE_AFTER);
    assert_eq!([limit, limit + 1].map(|now| version(&shelf, 1, 0, now)), [Some(0), None]);
    shelf.invalidate(as_of(limit), &[]);
    assert_eq!(version(&shelf, 1, 0, limit + 1), Some(0));
}

#[test]
fn each_answer_is_right_for_the_position_that_it_names() {
    let mut hits = 0;
    for seed in 0..200 {
        let mut random = Rng::with_seed(seed);
        let mut shelf = Shelf::default();
        // The product that each entry of the log changes. Product 3 stands for other entries.
        let mut log: Vec<u32> = vec![3];
        let read = |log: &[u32], id: u32, index: u64| {
            let changes = (1..=index).zip(log).filter(|(_, changed)| **changed == id);
            product(id, changes.last().map_or(0, |(index, _)| index))
        };
        for _ in 0..200 {
            let last = log.len() as u64;
            let id = random.u32(..3);
            // The answer of a lagging replica, or one that was long under way.
            let index = random.u64(last.saturating_sub(4).max(1)..=last);
            let seen = shelf.as_of().index;
            match random.u32(..5) {
                0 => log.push(random.u32(..4)),
                1 => shelf.fill(read(&log, id, index), as_of(index)),
                2 if Index(index) >= seen => {
                    let all = (0..3).map(|id| read(&log, id, index));
                    let changed: Vec<_> = all.filter(|product| product.version > seen).collect();
                    shelf.invalidate(as_of(index), &changed);
                }
                _ => {
                    let lookup = Lookup { product: id, after: Index(index) };
                    let Some(found) = shelf.get(lookup, WallTime(last)) else { continue };
                    assert!(found.as_of.index >= lookup.after, "seed {seed}");
                    assert_eq!(found.product, read(&log, id, found.as_of.index.0), "seed {seed}");
                    hits += 1;
                }
            }
        }
    }
    assert!(hits > 1000, "{hits}");
}
