//! G-Counter: two servers count page views and exchange their totals. Keeping the greater total
//! loses views, and adding the totals counts a repeated message twice. A G-Counter has one total
//! for each server, so messages may be late, repeated and out of order.
//!
//! ```text
//! cargo example crdt_g_counter
//! ```

use quorate_crdt::{Crdt as _, DecodeError, GCounter, ReplicaId};

fn main() -> Result<(), DecodeError> {
    merge_twice();

    let mut berlin = GCounter::new(ReplicaId(1));
    let mut oslo = GCounter::new(ReplicaId(2));

    // Each message has the whole counter of Oslo.
    berlin.add(30);
    oslo.add(5);
    let early = oslo.save();
    oslo.add(15);
    let late = oslo.save();
    println!("Berlin has counted 30 views and Oslo 20, so there are 50");

    println!("Berlin receives the late message twice, and then the early one");
    let mut greatest = berlin.value();
    let mut sum = berlin.value();
    for message in [&late, &late, &early] {
        // The received copy is only read, so no change is made under its id.
        let received = GCounter::load(ReplicaId(3), message)?;
        greatest = greatest.max(received.value());
        sum += received.value();
        berlin.merge(&received);
    }
    println!("  the greatest total    {greatest}");
    println!("  the sum of totals     {sum}");
    println!("  the G-Counter         {}", berlin.value());
    assert_eq!(greatest, 30);
    assert_eq!(sum, 75);
    assert_eq!(berlin.value(), 50);

    // The counter of Berlin includes the views of Oslo. They are not counted again.
    oslo.merge(&berlin);
    println!("Oslo merges the counter of Berlin, and also has {}", oslo.value());
    assert_eq!(oslo.value(), 50);
    Ok(())
}

/// Merges two counters in one process.
fn merge_twice() {
    // book: crdt-counters
    let mut berlin = GCounter::default();
    let mut oslo = GCounter::default();
    berlin.add(30);
    oslo.add(20);

    // A repeated merge changes nothing.
    berlin.merge(&oslo);
    berlin.merge(&oslo);
    assert_eq!(berlin.value(), 50);
    // book: end
}
