//! A query scans 6 of 32 consecutive keys, while n4 is down.

use std::collections::BTreeSet;

use quorate_book::{Bars, Color, Picture, assert_stated, contrast};
use quorate_partitioning::range_map::KeyRange;
use quorate_partitioning::{NodeId, RangeId, RangeMap};

use super::modulo;

#[test]
fn a_short_scan_needs_one_node() {
    let titles = ["Keys placed by hash", "Keys placed by range"];
    contrast("key-range-partitions", titles, scene);
}

fn scene(has_ranges: bool) -> Picture {
    let ranges = ranges();
    let owner = |key| if has_ranges { ranges.locate(&[key]).nodes[0] } else { modulo(&[key], 4) };
    let mut bars = Bars::new("keys in order; colored: the scan", 32.0);
    let mut needed = BTreeSet::new();
    let mut missing = 0;
    for node in (1..=4).map(NodeId) {
        let is_down = node == NodeId(4);
        let row = if is_down { format!("{node} (down)") } else { node.to_string() };
        for key in (0..32_u8).filter(|key| owner(*key) == node) {
            let mut color = Color::Gray;
            if scan().contains(&[key]) {
                needed.insert(node);
                color = Color::Blue;
                if is_down {
                    missing += 1;
                    color = Color::Red;
                }
            }
            bars.bar(&row, color, f64::from(key)..f64::from(key + 1), "");
        }
    }
    bars.finish(
        missing == 0,
        format!("nodes needed: {}; keys out of reach: {missing}", needed.len()),
    )
}

/// Returns four ranges of eight keys, each on a node of its own.
fn ranges() -> RangeMap {
    let mut ranges = RangeMap::new(RangeId(1), vec![NodeId(1)].into());
    for (id, first_key) in [(2, 8), (3, 16), (4, 24)] {
        ranges.split(RangeId(id - 1), &[first_key], RangeId(id)).unwrap();
        ranges.set_nodes(RangeId(id), vec![NodeId(id)].into()).unwrap();
    }
    ranges
}

fn scan() -> KeyRange {
    KeyRange::new(vec![9], vec![15])
}

#[test]
fn the_page_states_the_cost() {
    let before = ranges();
    let words =
        format!("reads {} of {} ranges", before.scan(&scan()).count(), before.iter().count());
    assert_stated("key-range-partitions", &words);
    let mut after = ranges();
    after.split(RangeId(2), &[12], RangeId(5)).unwrap();
    let moved = (0..32).filter(|key| before.locate(&[*key]).nodes != after.locate(&[*key]).nodes);
    assert_stated("key-range-partitions", &format!("A split moves {} keys", moved.count()));
}
