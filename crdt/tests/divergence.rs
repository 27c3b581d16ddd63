//! Mistakes of programs and operators that give copies different content under the same ids.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{Bytes, BytesMut};
use quorate_crdt::quorate_core::{DecodeError, NodeId, Wire};
use quorate_crdt::{
    BoundedCounter, CausalLog, Crdt, Delta, Event, GCounter, MvRegister, OrMap, OrSet, PnCounter,
    Record, ReplicaId, WriteError,
};

use crate::cluster::{Cluster, encode};
use crate::limits::has_garbage;

type Cart = OrSet<String>;

fn add(item: &str) -> impl FnOnce(&mut Cart) {
    move |cart| cart.add(item.to_owned())
}

#[track_caller]
fn assert_all_have(cluster: &Cluster<Cart>, items: &[&str]) {
    assert_eq!(cluster.value(0).iter().collect::<Vec<_>>(), items);
    assert!(cluster.are_equal());
}

/// Returns whether each of the two nodes has reported the other one.
fn have_both_diverged<T: Crdt>(cluster: &Cluster<T>, one: usize, other: usize) -> bool {
    let has_reported = |at: usize, peer: usize| {
        cluster.nodes[at].events.contains(&Event::Diverged { peer: NodeId(peer as u64) })
    };
    has_reported(one, other) && has_reported(other, one)
}

/// Returns whether every `Diverged` was followed by its `Converged`.
fn have_all_converged<T: Crdt>(cluster: &Cluster<T>) -> bool {
    cluster.nodes.iter().all(|node| {
        let count = |is_it: fn(&Event) -> bool| node.events.iter().filter(|it| is_it(it)).count();
        count(|it| matches!(it, Event::Diverged { .. }))
            == count(|it| matches!(it, Event::Converged { .. }))
    })
}

#[test]
fn nodes_that_start_with_the_same_seed_converge() {
    let mut cluster = Cluster::<Cart>::with_seed(3, Some(17), |_| {});
    for (at, item) in ["eggs", "milk", "tea"].into_iter().enumerate() {
        cluster.write(at, add(item));
    }
    cluster.run_for(1);
    assert_all_have(&cluster, &["eggs", "milk", "tea"]);

    let mut cluster = Cluster::<GCounter>::with_seed(3, Some(17), |_| {});
    for round in 1..=3 {
        for at in 0..3 {
            cluster.restart(at);
            cluster.write(at, |counter| counter.add(1));
        }
        cluster.run_for(1);
        assert!(cluster.are_equal());
        assert_eq!(cluster.value(0).value(), 3 * round);
    }
}

#[test]
fn an_emptied_node_with_a_fixed_seed_leaves_the_id_that_it_draws_again() {
    let mut cluster = Cluster::<Cart>::with_seed(3, Some(17), |_| {});
    let mut items = Vec::new();
    for item in ["eggs", "milk", "tea"] {
        cluster.run_for(1);
        cluster.write(0, add(item));
        cluster.run_for(1);
        items.push(item);
        assert_all_have(&cluster, &items);
        cluster.start_on(0, Vec::new());
    }
    assert!(!cluster.nodes[0].events.contains(&Event::IdentityLost));
}

/// Returns three nodes with `shared`. Node 0 has made the change `unsent` while it was cut off, was
/// restored from a backup, has made the change `later`, and is back on its former directory.
fn with_former_directory<T: Crdt>(
    shared: impl FnOnce(&mut T),
    unsent: impl FnOnce(&mut T),
    later: impl FnOnce(&mut T),
) -> Cluster<T>
where
    Delta<T>: Wire,
{
    let mut cluster = Cluster::<T>::new(3, |_| {});
    cluster.write(0, shared);
    cluster.run_for(1);
    let backup = cluster.nodes[0].log.clone();
    cluster.isolate(0);
    cluster.write(0, unsent);
    cluster.run_for(1);
    let former = cluster.start_on(0, backup);
    cluster.cut.clear();
    cluster.run_for(1);
    cluster.write(0, later);
    cluster.run_for(1);
    cluster.start_on(0, former);
    cluster.run_for(1);
    assert!(have_both_diverged(&cluster, 0, 1) && have_both_diverged(&cluster, 0, 2));
    cluster.run_for(2);
    assert!(have_all_converged(&cluster));
    cluster
}

#[test]
fn a_former_directory_is_reported_and_loses_no_element() {
    let cluster = with_former_directory(add("milk"), add("eggs"), add("tea"));
    assert_all_have(&cluster, &["eggs", "milk", "tea"]);

    // The removal in one directory must not take the element of the other one.
    let add_and_remove = |cart: &mut Cart| {
        cart.add("jam".into());
        cart.remove("jam");
    };
    let cluster = with_former_directory(add("milk"), add_and_remove, add("tea"));
    assert_all_have(&cluster, &["milk", "tea"]);
    let cluster = with_former_directory(add("milk"), add("eggs"), add_and_remove);
    assert_all_have(&cluster, &["eggs", "milk"]);
}

#[test]
fn a_former_directory_counts_nothing_twice() {
    let cluster =
        with_former_directory::<PnCounter>(|it| it.add(100), |it| it.add(1), |it| it.add(5));
    assert!(cluster.are_equal());
    assert_eq!(cluster.value(0).value(), 105);
    let cluster =
        with_former_directory::<GCounter>(|it| it.add(100), |it| it.add(1), |it| it.add(5));
    assert_eq!(cluster.value(0).value(), 105);
    let cluster =
        with_former_directory::<BoundedCounter>(|it| it.add(100), |it| it.add(1), |it| it.add(5));
    assert_eq!((cluster.value(0).value(), cluster.value(0).rights()), (105, 105));
}

/// Starts a node on its log, in which the bytes `old` have become `new`.
fn corrupt<T: Crdt>(cluster: &mut Cluster<T>, at: usize, old: &[u8], new: &[u8])
where
    Delta<T>: Wire,
{
    let changed = |record: &Record<T>| {
        let mut bytes = BytesMut::from(encode(record));
        if let Some(first) = bytes.windows(old.len()).position(|it| it == old) {
            bytes[first..first + old.len()].copy_from_slice(new);
        }
        Record::decode(&mut bytes.freeze()).expect("the record is still valid")
    };
    let log: Vec<_> = cluster.nodes[at].log.iter().map(changed).collect();
    assert!(log != cluster.nodes[at].log, "the log has these bytes");
    cluster.start_on(at, log);
}

#[test]
fn different_content_under_equal_dots_is_reported_by_both_and_repaired() {
    for at in 0..3 {
        let mut cluster = Cluster::<Cart>::new(3, |_| {});
        cluster.write(1, add("milk"));
        cluster.write(1, add("eggs"));
        cluster.run_for(1);
        corrupt(&mut cluster, at, b"milk", b"silk");
        // A question, and its answer.
        for _ in 0..4 {
            cluster.step();
        }
        assert!(have_both_diverged(&cluster, at, (at + 1) % 3));
        cluster.run_for(2);
        assert_all_have(&cluster, &["eggs", "milk", "silk"]);
        assert!(have_all_converged(&cluster));
        cluster.restart(at);
        assert_all_have(&cluster, &["eggs", "milk", "silk"]);
    }
}

#[test]
fn a_repair_keeps_each_operation_and_value_once() {
    let mut cluster = Cluster::<CausalLog<String>>::new(3, |_| {});
    cluster.write(0, |log| log.append("lunch?".into()));
    cluster.run_for(1);
    // Both other nodes repair the conflict concurrently.
    corrupt(&mut cluster, 2, b"lunch", b"punch");
    cluster.run_for(3);
    let mut operations: Vec<&String> = cluster.value(0).iter().collect();
    operations.sort();
    assert_eq!(operations, ["lunch?", "punch?"]);
    assert!(cluster.are_equal());

    let mut cluster = Cluster::<MvRegister<String>>::new(3, |_| {});
    cluster.write(0, |color| color.write("red".into()));
    cluster.run_for(1);
    corrupt(&mut cluster, 2, b"red", b"rod");
    cluster.run_for(3);
    assert!(cluster.value(0).values().eq(["red", "rod"]) && cluster.are_equal());
}

/// Lets every node add an element in every step, and replace one of 300 others, for ten seconds.
fn keep_writing(cluster: &mut Cluster<Cart>) {
    for step in 0..1000 {
        for at in 0..3 {
            cluster.write(at, add(&format!("new {at} {}", step % 2)));
            cluster.write(at, add(&format!("old {}", (7 * step + at) % 300)));
        }
        cluster.step();
    }
}

#[test]
fn a_divergence_is_noticed_while_all_nodes_keep_writing() {
    let mut cluster = Cluster::<Cart>::new(3, |_| {});
    cluster.write(1, add("milk"));
    cluster.run_for(1);
    corrupt(&mut cluster, 0, b"milk", b"silk");
    keep_writing(&mut cluster);
    assert!(have_both_diverged(&cluster, 0, 1) || have_both_diverged(&cluster, 0, 2));
    assert!((0..3).all(|at| ["milk", "silk"].iter().all(|it| cluster.value(at).contains(*it))));
}

#[test]
fn equal_copies_are_never_sent_as_a_whole_while_all_nodes_keep_writing() {
    let mut cluster = Cluster::<Cart>::new(3, |_| {});
    cluster.write(1, add(&"x".repeat(10_000)));
    cluster.run_for(1);
    cluster.traffic.longest_bytes = 0;
    keep_writing(&mut cluster);
    assert!(cluster.traffic.longest_bytes < 10_000, "{:?}", cluster.traffic);
}

#[test]
fn different_totals_are_reported_until_one_log_is_emptied() {
    let mut cluster = Cluster::<OrMap>::new(2, |_| {});
    cluster.write(0, |shop| shop.count(["pears"], 5));
    cluster.write(0, |shop| (0..1000).for_each(|it| shop.add(["tags"], it.to_string())));
    cluster.run_for(1);
    corrupt(&mut cluster, 1, b"pears", b"bears");
    cluster.run_for(1);
    assert!(have_both_diverged(&cluster, 0, 1));
    cluster.traffic.bytes = 0;
    cluster.run_for(1000);
    assert!(!have_all_converged(&cluster));
    assert_eq!(cluster.value(0).counter(["pears"]), Some(5));
    let value_bytes = cluster.value(0).save().len() as u64;
    assert!(cluster.traffic.bytes < 20 * value_bytes, "the attempts become rare");

    cluster.start_on(1, Vec::new());
    cluster.run_for(1);
    assert!(cluster.are_equal());
    assert_eq!(cluster.nodes[0].events.last(), Some(&Event::Converged { peer: NodeId(1) }));
}

#[test]
fn a_reset_stays_while_an_addition_of_an_emptied_node_may_exist() {
    let mut cluster = Cluster::<PnCounter>::new(3, |_| {});
    cluster.write(1, |counter| counter.add(100));
    cluster.run_for(1);
    // Node 2 confirms the reset before it gets the concurrent addition.
    cluster.isolate(1);
    cluster.write(0, PnCounter::reset);
    cluster.run_for(1);
    cluster.write(1, |counter| counter.add(1));
    cluster.cut = [(0, 1), (1, 0), (0, 2), (2, 0)].into();
    while cluster.value(2).value() != 1 {
        cluster.step();
    }
    cluster.cut.clear();
    cluster.isolate(2);
    cluster.start_on(1, Vec::new());
    cluster.run_for(20);
    assert!(has_garbage(cluster.value(0)));

    cluster.cut.clear();
    cluster.run_for(20);
    assert!(cluster.are_equal());
    assert_eq!(cluster.value(0).value(), 1);
}

#[test]
fn a_write_that_panics_changes_nothing() {
    let mut cluster = Cluster::<Cart>::new(2, |_| {});
    cluster.write(0, add("milk"));
    cluster.run_for(1);
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.restart(0);
        }
        let replicator = &mut cluster.nodes[0].replicator;
        let before = (replicator.value().save(), replicator.replica_of(NodeId(0)));
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            replicator.write(cluster.now, |cart| {
                cart.add("eggs".into());
                cart.remove("milk");
                panic!("the program has a bug");
            })
        }));
        assert!(panicked.is_err());
        assert_eq!((replicator.value().save(), replicator.replica_of(NodeId(0))), before);
        cluster.write(0, add("tea"));
        cluster.run_for(1);
        assert_all_have(&cluster, &["milk", "tea"]);
    }
    assert!(!have_both_diverged(&cluster, 0, 1));
}

/// An element whose format forgets the case.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Lossy(String);

impl Wire for Lossy {
    fn encode(&self, out: &mut BytesMut) {
        self.0.to_lowercase().encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        String::decode(input).map(Self)
    }
}

#[test]
fn an_element_that_peers_would_read_differently_is_refused() {
    let mut cluster = Cluster::<OrSet<Lossy>>::new(1, |_| {});
    cluster.write(0, |set| set.add(Lossy("tea".into())));
    let replicator = &mut cluster.nodes[0].replicator;
    let written = replicator.write(cluster.now, |set| set.add(Lossy("Milk".into())));
    assert_eq!(written, Err(WriteError::Unreadable));
    assert_eq!(replicator.value().len(), 1);
}

#[test]
fn plain_values_that_shared_an_id_notice_it_and_keep_both_sides() {
    let [mut one, mut other] = ["eggs", "tea"].map(|item| {
        let mut cart = Cart::new(ReplicaId(1));
        cart.add("milk".into());
        cart.add(item.into());
        cart
    });
    assert!(one.diff(&other.digest()).is_empty());
    assert_ne!(one.fingerprint(), other.fingerprint());
    assert_eq!(one.repair(&other, ReplicaId(2)), 1);
    assert!(other.apply(one.diff(&other.digest())));
    assert!(other.iter().eq(["eggs", "milk", "tea"]));
    assert_eq!(one.fingerprint(), other.fingerprint());
}

#[test]
fn swapped_directories_are_reported_and_their_rights_can_be_taken_over() {
    let mut cluster = Cluster::<BoundedCounter>::new(2, |_| {});
    cluster.write(0, |counter| counter.add(30));
    cluster.write(1, |counter| counter.add(12));
    cluster.run_for(1);
    let first_log = cluster.start_on(0, cluster.nodes[1].log.clone());
    cluster.start_on(1, first_log);
    cluster.run_for(1);
    assert!(cluster.nodes[0].events.contains(&Event::OtherLog { node: NodeId(1) }));
    assert!(cluster.nodes[1].events.contains(&Event::OtherLog { node: NodeId(0) }));
    for (id, _) in cluster.value(0).owners() {
        cluster.write(0, |counter| counter.take_over(id));
    }
    assert_eq!(cluster.write(0, |counter| counter.subtract(42)), Ok(()));

    cluster.nodes[0].events.clear();
    cluster.restart(0);
    cluster.run_for(1);
    assert!(!cluster.nodes[0].events.iter().any(|event| matches!(event, Event::OtherLog { .. })));
}
