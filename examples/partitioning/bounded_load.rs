//! Consistent Hashing with Bounded Loads: a proxy distributes connections to five backends. Half of
//! all clients ask for the same key, and still no backend gets much more than its share.
//!
//! ```text
//! cargo example partitioning_bounded_load
//! ```

use std::error::Error;
use std::num::NonZeroUsize;

use quorate_partitioning::{Bounded, HotKeys, LoadFactor, Maglev, Node, Placement, Xxh3};

fn main() -> Result<(), Box<dyn Error>> {
    let backends: Vec<Node> = (1..=5).map(Node::new).collect();
    let table = Maglev::new(Xxh3, &backends, Default::default())?;
    let keys: Vec<String> = (0..1_000)
        .map(|client| if client % 2 == 0 { "hot".to_owned() } else { format!("page:{client}") })
        .collect();

    // Without a bound, the owner of the hot key gets all of its connections.
    let owner = table.owner(b"hot");
    let unbounded = keys.iter().filter(|key| table.owner(key.as_bytes()) == owner).count();
    println!("without a bound, {owner} has {unbounded} of 1,000 connections");

    // With a bound, a backend gets at most 1.25 times the mean, here 250 connections. The other
    // ones go to the next backend in the order of their key.
    let mut connections = Bounded::new(table, LoadFactor::default());
    let slots: Vec<_> = keys.iter().map(|key| connections.acquire(key.as_bytes())).collect();
    connections.loads().for_each(|(id, held)| println!("with a bound, {id} has {held}"));
    assert!(500 < unbounded && connections.loads().all(|(_, held)| held <= 250));

    // A backend is removed while connections are open. Each of them still counts for its backend,
    // until it is released.
    connections.replace(Maglev::new(Xxh3, &backends[1..], Default::default())?);
    slots.into_iter().for_each(|slot| connections.release(slot));
    assert!(connections.loads().all(|(_, held)| held == 0));

    // Ten counters are enough to find the hot key.
    let mut hot = HotKeys::new(NonZeroUsize::new(10).ok_or("the number is 0")?);
    keys.iter().for_each(|key| hot.observe(key.as_bytes()));
    let first = hot.top().next().ok_or("no key was counted")?;
    println!("{:?} has {} requests, or up to {} fewer", first.key, first.count, first.error);
    assert_eq!((&first.key[..], first.count - first.error), (&b"hot"[..], 500));
    println!("ok");
    Ok(())
}
