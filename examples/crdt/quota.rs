//! Bounded Counter: two shops sell 100 tickets without asking each other, and never sell one twice.
//!
//! ```text
//! cargo example crdt_quota
//! ```

use std::error::Error;

use quorate_crdt::{BoundedCounter, Crdt as _, NotEnough, ReplicaId};

fn main() -> Result<(), Box<dyn Error>> {
    let berlin = ReplicaId(1);
    let oslo = ReplicaId(2);
    let mut in_berlin = BoundedCounter::new(berlin);
    in_berlin.add(100);
    in_berlin.transfer(oslo, 50)?;
    let mut in_oslo = BoundedCounter::new(oslo);
    in_oslo.merge(&in_berlin);

    // The network is down. Both sell as long as they have tickets of their own.
    let sold = sell(&mut in_berlin, 30) + sell(&mut in_oslo, 70);
    println!("sold {sold} tickets while the network was down");
    assert_eq!(in_oslo.subtract(1), Err(NotEnough { have: 0, need: 1 }));

    // Afterwards, Oslo gets some of Berlin's tickets.
    in_berlin.merge(&in_oslo);
    in_berlin.transfer(oslo, 10)?;
    in_oslo.merge(&in_berlin);
    let sold = sold + sell(&mut in_oslo, 20);
    in_berlin.merge(&in_oslo);
    println!("sold {sold} in all, {} left", in_berlin.value());
    assert_eq!(in_berlin.value() + u128::from(sold), 100);
    Ok(())
}

/// Tries to sell `wanted` tickets, and returns how many were sold.
fn sell(tickets: &mut BoundedCounter, wanted: u64) -> u64 {
    let mut sold = 0;
    for _ in 0..wanted {
        if tickets.subtract(1).is_ok() {
            sold += 1;
        }
    }
    sold
}
