//! Measures how even placements are, and how many keys they move. The results are deterministic.

use std::collections::BTreeMap;

use quorate_partitioning::hash::CassandraMurmur3;
use quorate_partitioning::{Maglev, Node, NodeId, Placement, Rendezvous, Ring, TableSize, Xxh3};

/// Returns the load of the fullest node, divided by its share, if each key has `replicas` replicas.
fn fullest(ring: &Ring, replicas: usize) -> f64 {
    let mut held: BTreeMap<NodeId, f64> = BTreeMap::new();
    let tokens: Vec<u64> = ring.tokens().map(|(token, _)| token).collect();
    let mut before = tokens[tokens.len() - 1];
    for token in tokens {
        let length = token.wrapping_sub(before) as f64 / 2_f64.powi(64);
        for id in &ring.preference_list_at(token, replicas) {
            *held.entry(*id).or_default() += length;
        }
        before = token;
    }
    let weights: f64 = ring.nodes().iter().map(|node| f64::from(node.weight.0)).sum();
    let parts = ring.nodes().iter().map(|node| held[&node.id] / f64::from(node.weight.0));
    parts.fold(0.0, f64::max) * weights / replicas as f64
}

#[test]
fn hashed_points_are_as_even_as_expected() {
    for (points, most) in [(16, 2.0), (160, 1.26), (1_000, 1.1)] {
        let ring = Ring::hashed(points)
            .nodes((1..=100).map(Node::new))
            .build()
            .expect("the ring is valid");
        let found = fullest(&ring, 1);
        assert!(found < most, "{points} points: {found}");
    }
}

/// The ring grows to 25 nodes, loses five of them, and gets five others.
#[test]
fn allocated_points_stay_even_while_nodes_change() {
    // The limits of CASSANDRA-7032 with 16 tokens.
    for (replicas, zones, most) in [(1, 0, 1.25), (3, 5, 1.125)] {
        let node = |id: u32| {
            let node = Node::new(u64::from(id));
            if zones == 0 { node } else { node.in_zone(id % zones) }
        };
        let check = |ring: &Ring, what: &str| {
            let found = fullest(ring, replicas.into());
            assert!(found <= most, "{replicas} replicas, {zones} zones, {what}: {found}");
        };
        let mut ring =
            Ring::allocated(16, replicas).node(node(1)).build().expect("the ring is valid");
        for id in 2..=25 {
            let larger = ring.with_node(node(id)).expect("it is new");
            assert!(ring.diff(&larger, 1).all(|moved| moved.to.0 == u64::from(id)));
            ring = larger;
        }
        check(&ring, "grown");
        for id in (5..=25).step_by(5) {
            ring = ring.without_node(NodeId(id)).expect("the node exists");
        }
        for id in (5..=25).step_by(5) {
            ring = ring.with_node(node(id + 1_000)).expect("it is new");
        }
        check(&ring, "with a fifth replaced");
    }
}

/// This is why an allocated ring must be shared, and not built by each node.
#[test]
fn an_allocated_ring_depends_on_its_history() {
    let build = |ids: &[u64]| {
        let nodes = ids.iter().map(|id| Node::new(*id));
        Ring::allocated(16, 3).nodes(nodes).build().expect("the ring is valid")
    };
    let old = build(&[2, 3, 4, 5, 6, 7, 8, 9]);
    let moved = |new: &Ring| old.diff(new, 1).map(|it| it.range.len() >> 32).sum::<u128>();
    let changed = old.with_node(Node::new(1)).expect("it is new");
    let anew = build(&[1, 2, 3, 4, 5, 6, 7, 8, 9]);
    assert!(4 * moved(&changed) < moved(&anew), "{} {}", moved(&changed), moved(&anew));
}

fn counts(placement: &impl Placement, keys: u32) -> BTreeMap<NodeId, f64> {
    let mut counts = BTreeMap::new();
    for key in 0..keys {
        *counts.entry(placement.owner(&key.to_be_bytes())).or_default() += 1.0;
    }
    counts
}

#[test]
fn a_maglev_table_is_even_and_moves_few_other_entries() {
    let size = TableSize::default();
    let nodes: Vec<Node> = (1..=100).map(Node::new).collect();
    let all = Maglev::new(Xxh3, &nodes, size).expect("the nodes are valid");
    let fewer = Maglev::new(Xxh3, &nodes[1..], size).expect("the nodes are valid");
    let owner = |table: &Maglev, at| table.entry(at).expect("it is within the table");
    let mut held: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut moved = 0;
    for at in 0..size.entries() {
        let owner_before = owner(&all, at);
        *held.entry(owner_before).or_default() += 1;
        moved += u32::from(owner_before.0 != 1 && owner(&fewer, at) != owner_before);
    }
    assert!(held.values().all(|held| held.abs_diff(655) <= 1), "{held:?}");
    assert!(moved * 100 < size.entries(), "{moved} entries of others moved");
}

/// The documentation of `Placement` warns of this.
#[test]
fn the_second_node_of_a_list_is_the_next_owner_except_in_a_maglev_table() {
    /// Returns how many of 1,000 keys of the first node go to the second node of their lists.
    fn inherited<P: Placement>(build: impl Fn(&[Node]) -> P) -> usize {
        let nodes: Vec<Node> = (1..=10).map(Node::new).collect();
        let (all, fewer) = (build(&nodes), build(&nodes[1..]));
        let keys = (0_u32..).map(u32::to_be_bytes).filter(|key| all.owner(key) == nodes[0].id);
        keys.take(1000).filter(|key| all.preference_list(key, 2)[1] == fewer.owner(key)).count()
    }
    let ring = |nodes: &[Node]| Ring::hashed(160).nodes(nodes.to_vec()).build().unwrap();
    assert_eq!(inherited(ring), 1000);
    assert_eq!(inherited(|nodes| Rendezvous::new(Xxh3, nodes.to_vec()).unwrap()), 1000);
    // About one in nine, as by chance.
    let by_maglev = inherited(|nodes| Maglev::new(Xxh3, nodes, TableSize::default()).unwrap());
    assert!(by_maglev < 200, "{by_maglev}");
}

#[test]
fn weights_of_a_maglev_table_are_exact() {
    let nodes = [(1, 1), (2, 2), (3, 4), (4, 0)].map(|(id, it)| Node::new(id).with_weight(it));
    let size = TableSize::new(7_001).expect("the size is a prime number");
    let table = Maglev::new(Xxh3, &nodes, size).expect("the nodes are valid");
    let held = |id| (0..7_001).filter(|at| table.entry(*at) == Some(NodeId(id))).count();
    for (id, share) in [(1, 1_000), (2, 2_000), (3, 4_000), (4, 0_usize)] {
        assert!(held(id).abs_diff(share) <= 2, "n{id} has {}", held(id));
    }
}

#[test]
fn rendezvous_hashing_is_as_even_as_expected() {
    let nodes = (1..=100).map(Node::new);
    let found = counts(&Rendezvous::new(Xxh3, nodes).expect("the nodes are valid"), 100_000);
    let chi_square: f64 = found.values().map(|count| (count - 1_000.0).powi(2) / 1_000.0).sum();
    // With 99 degrees of freedom, a random result exceeds this limit once in a thousand times.
    assert!(found.len() == 100 && chi_square < 149.0, "{chi_square}");
}

#[test]
fn weights_of_rendezvous_hashing_are_exact() {
    let nodes = [(1, 1), (2, 2), (3, 4)].map(|(id, it)| Node::new(id).with_weight(it));
    let found = counts(&Rendezvous::new(Xxh3, nodes).expect("the nodes are valid"), 250_000);
    for (id, share) in [(1, 35_714.0), (2, 71_428.0), (3, 142_857.0)] {
        let off: f64 = found[&NodeId(id)] / share - 1.0;
        assert!(off.abs() < 0.01, "n{id}: {off}");
    }
}

#[test]
fn signed_tokens_keep_their_order() {
    let places = [i64::MIN, -1, 0, 1, i64::MAX].map(CassandraMurmur3::place);
    assert!(places.is_sorted());
    assert_eq!((places[0], places[4]), (0, u64::MAX));
}
