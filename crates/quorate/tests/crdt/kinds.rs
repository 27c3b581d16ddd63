//! All kinds of values, types that change or misbehave, and the stored bytes.

use std::fmt::Debug;
use std::net::IpAddr;
use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use quorate::crdt::Storable;
use quorate::host::RequestError;
use quorate_crdt::named::Named;
use quorate_crdt::quorate_core::{Certainty as _, Instant, NodeId};
use quorate_crdt::{
    BoundedCounter, CausalLog, Config, Crdt as _, GCounter, LwwMap, LwwRegister, MvRegister, OrMap,
    OrSet, PnCounter, ReplicaId, Replicator, RwSet, Timestamp,
};
use serde::{Deserialize, Serialize};

use super::{add, elements, open};
use crate::hosts::simulate;

#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct Item {
    id: u8,
}

#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct NewItem {
    id: u8,
    #[serde(default)]
    color: Option<String>,
}

/// Plain MessagePack does not read this type back.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(tag = "kind")]
enum Route {
    Host { address: IpAddr, key: Vec<u8> },
}

/// Checks that `change` has the same result for a named value as for a plain one.
fn compare<T: Storable, R: Debug + PartialEq>(
    core: &mut Replicator<Named>,
    name: &str,
    change: impl Fn(&mut T),
    content: impl Fn(&T) -> R,
) {
    let mut plain = T::new(ReplicaId(1));
    for _ in 0..2 {
        change(&mut plain);
        core.write_named(Instant::default(), Timestamp::MIN, name, &change).unwrap();
        assert_eq!(core.read_named(name, &content), Ok(content(&plain)), "{name}");
    }
}

#[test]
fn each_kind_acts_like_its_plain_value_and_has_these_bytes() {
    let core = &mut Replicator::new(Config::new(NodeId(1), []), [], 7, Instant::default());
    let route = Route::Host { address: [10, 0, 0, 7].into(), key: vec![1, 2] };
    compare(core, "a", |it: &mut OrSet<_>| it.add(route.clone()), |it| it.contains(&route));
    compare(core, "b", |it: &mut RwSet<_>| it.add(Item { id: 1 }), RwSet::len);
    compare(core, "c", |it: &mut MvRegister<u8>| it.write(3), |it| it.values().sum::<u8>());
    compare(core, "d", |it: &mut GCounter| it.add(4), GCounter::value);
    compare(core, "e", |it: &mut PnCounter| it.add(-5), PnCounter::value);
    compare(core, "f", |it: &mut BoundedCounter| it.add(6), BoundedCounter::rights);
    compare(core, "g", |it: &mut LwwRegister<u8>| it.set(7), |it| it.value().copied());
    let edit = |it: &mut LwwMap<u8, u8>| {
        it.set(1, 8);
        it.set(2, 8);
        it.remove(&2);
    };
    compare(core, "h", edit, |it| (it.get(&1).copied(), it.get(&2).copied()));
    let edit = |it: &mut OrMap<u8, u8>| {
        it.add([1, 2], 9);
        it.write([2], 9);
        it.count([3], 9);
    };
    compare(core, "i", edit, |it| {
        (it.set([1, 2]).chain(it.register([2])).count(), it.counter([3]))
    });
    compare(core, "j", |it: &mut CausalLog<u8>| it.append(10), |it| it.iter().count());

    let saved = core.value().save();
    let stored = include_bytes!("../vectors/named_1");
    assert_eq!(saved, stored[..]);
    assert_eq!(Named::load(ReplicaId(1), stored).unwrap().save(), saved);
}

#[test]
fn an_old_program_relays_a_new_field_and_does_not_drop_it() {
    simulate(async |world, hosts: [_; 2]| {
        let old = open(&hosts[0]).await;
        let new = open(&hosts[1]).await;
        let mut changes = old.value::<OrSet<Item>>("cart").changes();
        add(&old, "cart", Item { id: 1 }).await;
        let plain = NewItem { id: 1, color: None };
        world.until(async || elements::<NewItem>(&new, "cart").await.contains(&plain)).await;
        // The element has other bytes in the new program.
        let cart = new.value::<OrSet<NewItem>>("cart");
        assert_eq!(cart.write(move |cart| cart.remove(&plain)).await, Ok(true));
        for is_present in [true, false] {
            assert_eq!(changes.next().await, Ok((Item { id: 1 }, is_present)));
        }

        let colored = NewItem { id: 2, color: Some("secret".to_owned()) };
        add(&new, "cart", colored.clone()).await;
        let error = changes.next().await.unwrap_err().to_string();
        assert!(error.contains("unknown") && !error.contains("secret"), "{error}");
        let cleared = old.value::<OrSet<Item>>("cart").write(OrSet::clear).await;
        assert!(matches!(cleared, Err(RequestError::Unreadable { .. })), "{cleared:?}");
        assert_eq!(elements::<NewItem>(&old, "cart").await, [colored]);

        cart.write(OrSet::clear).await.unwrap();
        world
            .until(async || old.value::<OrSet<Item>>("cart").read(OrSet::len).await == Ok(0))
            .await;
    });
}

#[test]
fn an_old_program_does_not_take_an_empty_text_for_an_absent_field() {
    simulate(async |_, [host]| {
        let node = open(&host).await;
        add(&node, "cart", NewItem { id: 1, color: Some(String::new()) }).await;
        let read = node.value::<OrSet<Item>>("cart").read(OrSet::len).await;
        assert!(matches!(read, Err(RequestError::Unreadable { .. })), "{read:?}");
    });
}

#[test]
fn a_name_has_one_type_until_it_is_removed() {
    simulate(async |_, [host]| {
        let node = open(&host).await;
        let counter = node.value::<GCounter>("cart");
        assert_eq!(counter.read(GCounter::value).await, Ok(0));
        add(&node, "cart", 1_u8).await;
        let error = counter.write(|it| it.add(1)).await.unwrap_err();
        assert_eq!(error, RequestError::unreadable("its type is OrSet, not GCounter"));
        node.value::<OrSet<Item>>("cart").read(OrSet::len).await.expect_err("the elements differ");
        node.remove("cart").await.unwrap();
        counter.write(|it| it.add(1)).await.unwrap();

        for name in [String::new(), "x".repeat(1025)] {
            assert!(node.remove(&name).await.unwrap_err().is_permanent());
            node.value::<GCounter>(name).changes().next().await.expect_err("the name is wrong");
        }
    });
}

#[derive(Clone, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct Note {
    text: String,
    #[serde(skip)]
    is_draft: bool,
}

#[test]
fn a_write_that_fails_leaves_no_trace() {
    simulate(async |_, [host]| {
        fn other() -> OrSet<Note> {
            OrSet::new(ReplicaId(1))
        }
        let mistakes: [fn(&mut OrSet<Note>); 6] = [
            |set| set.add(Note { text: "x".repeat(16 << 20), is_draft: false }),
            |set| set.add(Note { text: String::new(), is_draft: true }),
            |set| *set = other(),
            |set| set.merge(&other()),
            |set| _ = set.apply(other().mutate(|it| it.add(Note::default())).1),
            |_| panic!("a bug of the user"),
        ];
        let node = open(&host).await;
        let notes = node.value::<OrSet<Note>>("notes");
        let mut changes = notes.changes();
        for (count, mistake) in (1..).zip(mistakes) {
            let note = Note { text: format!("{count}"), is_draft: false };
            add(&node, "notes", note.clone()).await;
            assert_eq!(changes.next().await, Ok((note, true)));
            let written = notes.write(move |set| {
                set.clear();
                mistake(set);
            });
            match AssertUnwindSafe(written).catch_unwind().await {
                Ok(outcome) => assert!(outcome.unwrap_err().is_permanent()),
                Err(_) => assert_eq!(count, mistakes.len()),
            }
            assert_eq!(notes.read(OrSet::len).await, Ok(count));
        }
    });
}

#[test]
fn rights_move_between_nodes_and_are_taken_over() {
    simulate(async |world, hosts: [_; 2]| {
        let first = open(&hosts[0]).await;
        let second = open(&hosts[1]).await;
        world.until(async || first.replica_of(NodeId(2)).await.unwrap().is_some()).await;
        let to = first.replica_of(NodeId(2)).await.unwrap().unwrap();
        let tickets = first.value::<BoundedCounter>("tickets");
        tickets.write(|it| it.add(5)).await.unwrap();
        tickets.write(move |it| it.transfer(to, 3)).await.unwrap().unwrap();
        let remote = second.value::<BoundedCounter>("tickets");
        world.until(async || remote.write(|it| it.subtract(1)).await.unwrap().is_ok()).await;
        world.until(async || tickets.read(BoundedCounter::value).await == Ok(4)).await;
        second.stop().await;
        assert_eq!(tickets.write(move |it| it.take_over(to)).await, Ok(2));
        assert_eq!(tickets.read(BoundedCounter::rights).await, Ok(4));
    });
}

#[test]
fn a_core_loses_neither_a_staged_write_nor_its_members() {
    let now = Instant::default();
    let core = &mut Replicator::<Named>::new(Config::new(NodeId(1), []), [], 7, now);
    let add = |core: &mut Replicator<Named>, element: u8| {
        core.write_named(now, Timestamp::MIN, "a", |set: &mut OrSet<u8>| set.add(element))
    };

    core.stage_writes(true);
    assert_eq!(add(core, 1), Ok(()));
    assert_eq!(add(core, 2), Err(RequestError::Full));
    let staged = core.take_staged().unwrap();
    assert_eq!(core.apply_staged(now, staged), Ok(()));
    assert_eq!(core.read_named("a", |set: &OrSet<u8>| set.contains(&1)), Ok(true));

    assert!(core.remove_named(now, quorate::crdt::named::MEMBERS).unwrap_err().is_permanent());
}
