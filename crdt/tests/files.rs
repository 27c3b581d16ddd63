//! Values without a replicator: their files, their deltas, and their ids from start to start.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_crdt::delta::Digest;
use quorate_crdt::{BoundedCounter, Crdt as _, DecodeError, OrSet, ReplicaId, RwSet};

use crate::cluster::{Cluster, encode};

type Cart = OrSet<String>;

fn cart() -> Cart {
    let mut cart = Cart::new(ReplicaId(1));
    for item in ["milk", "eggs", "tea", "jam"] {
        cart.add(item.into());
    }
    cart.remove("tea");
    cart
}

#[test]
fn no_file_with_a_flipped_bit_or_another_length_loads() {
    let file = cart().save();
    assert_eq!(Cart::load(ReplicaId(2), &file), Ok(cart()));
    for bit in 0..8 * file.len() {
        let mut flipped = file.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(Cart::load(ReplicaId(2), &flipped).is_err(), "bit {bit}");
    }
    for length in 0..file.len() {
        assert!(Cart::load(ReplicaId(2), &file[..length]).is_err(), "{length} bytes");
    }
    assert!(Cart::load(ReplicaId(2), &[&file[..], b"\n"].concat()).is_err());
    let other_type = RwSet::<String>::load(ReplicaId(2), &file);
    assert_eq!(other_type, Err(DecodeError::UnknownKind { field: "kind", found: 1 }));
}

#[test]
fn a_bare_delta_loads_only_if_it_is_the_whole_value() {
    let mut cart = cart();
    let whole = encode(&cart.diff(&Digest::default()));
    assert_eq!(Cart::load(ReplicaId(2), &whole).as_ref(), Ok(&cart));
    let ((), delta) = cart.mutate(|cart| cart.add("salt".into()));
    let loaded = Cart::load(ReplicaId(2), &encode(&delta));
    assert_eq!(loaded, Err(DecodeError::Mismatch { field: "base" }));
}

#[test]
fn the_delta_of_a_write_waits_for_its_causes() {
    let mut phone = Cart::new(ReplicaId(1));
    let mut laptop = Cart::new(ReplicaId(2));
    let ((), milk) = phone.mutate(|cart| cart.add("milk".into()));
    assert!(laptop.apply(milk.clone()));
    let ((), eggs) = laptop.mutate(|cart| cart.add("eggs".into()));
    let (had_milk, no_milk) = laptop.mutate(|cart| cart.remove("milk"));
    assert!(had_milk);

    let mut tablet = Cart::new(ReplicaId(3));
    assert!(!tablet.apply(eggs.clone()), "the write of the phone is missing");
    assert!(tablet.apply(milk));
    assert!(!tablet.apply(no_milk.clone()), "the former write of the laptop is missing");
    assert!(tablet.apply(eggs) && tablet.apply(no_milk));
    assert_eq!(tablet, laptop);
}

#[test]
fn an_inner_mutation_that_panics_leaves_the_outer_one_whole() {
    let mut cart = cart();
    let mut copy = Cart::load(ReplicaId(2), &cart.save()).expect("it was just saved");
    let ((), delta) = cart.mutate(|cart| {
        cart.add("salt".into());
        let inner = AssertUnwindSafe(|| {
            cart.mutate(|cart| {
                cart.clear();
                panic!("the program has a bug");
            })
        });
        assert!(catch_unwind(inner).is_err());
        cart.remove("jam");
    });
    assert!(copy.apply(delta));
    assert!(copy.iter().eq(["eggs", "milk", "salt"]));
    assert_eq!(copy, cart);
}

#[test]
fn a_counter_with_a_new_id_at_each_start_takes_over_its_rights() {
    let mut tickets = BoundedCounter::new(ReplicaId(0));
    tickets.add(100);
    for start in 1..=5 {
        tickets = BoundedCounter::load(ReplicaId(start), &tickets.save()).expect("it is whole");
        let left = u128::from(110 - 10 * start);
        assert_eq!(tickets.rights(), 0);
        assert!(tickets.owners().eq([(ReplicaId(start - 1), left)]));
        assert_eq!(tickets.take_over(ReplicaId(start - 1)), left);
        assert_eq!(tickets.take_over(ReplicaId(start - 1)), 0);
        assert_eq!(tickets.subtract(10), Ok(()));
    }
    assert_eq!((tickets.value(), tickets.rights()), (50, 50));
}

#[test]
fn of_two_concurrent_takeovers_one_keeps_the_rights() {
    let mut gone = BoundedCounter::new(ReplicaId(1));
    gone.add(100);
    let [mut one, mut other] = [2, 3].map(|id| {
        let mut copy = BoundedCounter::new(ReplicaId(id));
        copy.merge(&gone);
        assert_eq!(copy.take_over(ReplicaId(1)), 100);
        copy
    });
    one.merge(&other);
    other.merge(&one);
    assert_eq!((one.rights() + other.rights(), one.value()), (100, 100));
}

#[test]
fn a_takeover_leaves_what_the_node_has_spent_under_another_id() {
    let mut cluster = Cluster::<BoundedCounter>::new(3, |_| {});
    cluster.write(0, |quota| quota.add(10));
    cluster.write(1, |quota| quota.add(50));
    cluster.run_for(1);
    let gone = cluster.nodes[0].replicator.replica_of(cluster.nodes[0].config.node);
    // Without the answer of this peer, the restarted node spends under a new id.
    cluster.isolate(2);
    cluster.restart(0);
    cluster.run_for(1);
    assert_eq!(cluster.write(0, |quota| quota.subtract(4)), Ok(()));
    cluster.cut.clear();
    cluster.run_for(1);
    cluster.start_on(0, Vec::new());
    cluster.run_for(1);
    assert_eq!(cluster.write(0, |quota| quota.take_over(gone.expect("it is its own"))), 6);
    cluster.run_for(1);
    assert_eq!([0, 1].map(|at| cluster.value(at).rights()), [6, 50]);
    assert!(cluster.are_equal());
}
