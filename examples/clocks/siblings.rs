//! Version Vector: a key of a replicated store that loses no write. Concurrently written values are
//! kept as siblings until a client that has read them writes a new value.
//!
//! ```text
//! cargo example clocks_siblings
//! ```

use std::error::Error;

use quorate_clocks::{DvvSet, NodeId, VersionVector};

/// The result of a read. The next write of the client passes `context` on.
struct Read {
    values: Vec<String>,
    context: VersionVector,
}

fn read(cell: &DvvSet<String>) -> Read {
    Read { values: cell.values().cloned().collect(), context: cell.context() }
}

fn main() -> Result<(), Box<dyn Error>> {
    // book: version-vector
    let here = NodeId(1);
    let there = NodeId(2);
    let mut one = DvvSet::default();
    let mut other = DvvSet::default();
    let nothing = VersionVector::default();

    // Mary writes a cart with milk. Peter concurrently writes one with eggs, at the other replica.
    one.update(&nothing, "milk".to_owned(), here)?;
    other.update(&nothing, "eggs".to_owned(), there)?;
    one.sync(&other);
    other.sync(&one);
    println!("both carts are kept: {one}");
    // book: end
    assert_eq!((one.to_string(), read(&one).values.len()), (other.to_string(), 2));

    // Mary reads both carts and merges them. Peter writes bread without reading.
    let seen = read(&one);
    one.update(&seen.context, seen.values.join(", "), here)?;
    other.update(&nothing, "bread".to_owned(), there)?;
    one.sync(&other);
    println!("the carts that Mary has read are replaced, and Peter's new one is kept: {one}");
    assert_eq!(read(&one).values, ["milk, eggs", "bread"]);

    // Two clients that write without reading leave at most two values, not one for each write.
    let mut mary = read(&one);
    let mut peter = read(&one);
    for count in 0..100 {
        one.update(&mary.context, format!("mary {count}"), here)?;
        mary.context = one.context();
        one.update(&peter.context, format!("peter {count}"), here)?;
        peter.context = one.context();
    }
    println!("after 200 writes there are {} values", read(&one).values.len());
    assert!(read(&one).values.len() <= 2);
    println!("ok");
    Ok(())
}
