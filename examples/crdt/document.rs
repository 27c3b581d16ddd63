//! OR-Map: a product page that two editors change while they are offline.
//!
//! ```text
//! cargo example crdt_document
//! ```

use quorate_crdt::{Crdt as _, OrMap, OrSet, ReplicaId};

fn main() {
    merge_one_set();

    let mut office: OrMap = OrMap::new(ReplicaId(1));
    office.write(["title"], "Pear".into());
    office.add(["tags"], "fruit".into());
    office.count(["stock", "north"], 40);
    let mut laptop: OrMap = OrMap::new(ReplicaId(2));
    laptop.merge(&office);

    // Both editors are offline, and change the same parts.
    office.write(["title"], "Williams pear".into());
    office.delete(["stock"]);
    laptop.write(["title"], "Fresh pear".into());
    laptop.add(["tags"], "organic".into());
    laptop.count(["stock", "north"], 2);

    // Back online, each sends what the other one lacks.
    let for_office = laptop.diff(&office.digest());
    laptop.apply(office.diff(&laptop.digest()));
    office.apply(for_office);
    assert_eq!(office, laptop);

    // Both titles stay until somebody writes the next one. The deletion has taken the 40 pears that
    // it had seen, but not the 2 new ones.
    let titles: Vec<&String> = office.register(["title"]).collect();
    let tags: Vec<&String> = office.set(["tags"]).collect();
    let stock = office.counter(["stock", "north"]);
    println!("titles {titles:?}, tags {tags:?}, stock {stock:?}");
    assert_eq!((titles.len(), tags.len(), stock), (2, 2, Some(2)));
}

/// Shows the rule of each set in a map, on a set alone.
fn merge_one_set() {
    // book: crdt-sets
    let mut phone = OrSet::default();
    let mut laptop = OrSet::default();
    phone.add("eggs");
    laptop.merge(&phone);

    // Both are offline.
    phone.remove("eggs");
    laptop.add("milk");

    phone.merge(&laptop);
    assert!(phone.iter().eq(&["milk"]));
    // book: end
}
