//! Stateless handlers, which load a value, change it, and store it.

use proptest::prelude::*;
use quorate_crdt::{GCounter, OrSet, PnCounter};
use serde_json::{from_str, to_string};

#[test]
fn the_size_of_a_value_does_not_follow_the_number_of_requests() {
    let mut visits = to_string(&GCounter::default()).unwrap();
    let mut stock = to_string(&PnCounter::default()).unwrap();
    let mut cart = to_string(&OrSet::<u32>::default()).unwrap();
    for request in 0..1_000 {
        let mut loaded: GCounter = from_str(&visits).unwrap();
        loaded.add(1);
        visits = to_string(&loaded).unwrap();

        let mut loaded: PnCounter = from_str(&stock).unwrap();
        loaded.add(-1);
        stock = to_string(&loaded).unwrap();

        let mut loaded: OrSet<u32> = from_str(&cart).unwrap();
        loaded.add(request % 2);
        cart = to_string(&loaded).unwrap();
    }

    assert_eq!(from_str::<GCounter>(&visits).unwrap().value(), 1_000);
    assert_eq!(from_str::<PnCounter>(&stock).unwrap().value(), -1_000);
    for stored in [visits, stock, cart] {
        assert!(stored.len() < 400, "{stored}");
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A handler replaces its copy by a stored version, which may be an old one.
    Load {
        handler: usize,
        age: usize,
    },
    Add {
        handler: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..3_usize, 0..3_usize).prop_map(|(handler, age)| Step::Load { handler, age }),
        (0..3_usize).prop_map(|handler| Step::Add { handler }),
    ]
}

proptest! {
    #[test]
    fn concurrent_and_stale_handlers_lose_no_addition(
        steps in prop::collection::vec(step(), 0..60)
    ) {
        let mut database = GCounter::default();
        let mut versions = vec![to_string(&database).unwrap()];
        let mut copies = [(); 3].map(|()| GCounter::default());
        let mut added = 0;
        for step in steps {
            match step {
                Step::Load { handler, age } => {
                    let version = &versions[versions.len().saturating_sub(age + 1)];
                    copies[handler] = from_str(version).unwrap();
                }
                Step::Add { handler } => {
                    copies[handler].add(1);
                    added += 1;
                    database.merge(&copies[handler]);
                    versions.push(to_string(&database).unwrap());
                }
            }
        }
        prop_assert_eq!(database.value(), added);
    }
}
