//! The memory of `Swim`.

#[expect(dead_code, reason = "the other tests use the rest")]
mod lan;
#[expect(dead_code, reason = "the other tests use the rest")]
mod solo;

use allocation_counter::measure;

use solo::{SECOND, Solo, UPDATES, message, record};

#[test]
fn a_member_takes_at_most_200_bytes() {
    // The index of the members has just doubled at 900 and at 14,400.
    for count in [300, 900, 1030, 3000, 14_400] {
        let mut solo = Solo::new(0);
        let used = measure(|| (1..=count).for_each(|node| _ = solo.gossip(record(node, "A5.0"))));
        assert_eq!(solo.swim.members().count() as u64, count + 1);
        let bytes = used.bytes_current.unsigned_abs() / count;
        assert!(bytes <= 200, "{bytes} bytes among {count}");
    }
}

#[test]
fn the_memory_of_an_idle_node_does_not_grow() {
    let mut solo = Solo::new(100);
    solo.idle(200 * SECOND);
    assert_eq!(measure(|| drop(solo.idle(10_000 * SECOND))).bytes_current, 0);
}

#[test]
fn stale_updates_need_no_allocation() {
    let mut solo = Solo::new(100);
    let records: Vec<_> = (1..=100).map(|node| record(node, "A4.0 data=old")).collect();
    let message = message(UPDATES, 5, 0, &[], &records);
    assert_eq!(measure(|| solo.handle(1, message)).count_total, 0);
    assert_eq!(solo.swim.stats().stale_records, 100);
}
