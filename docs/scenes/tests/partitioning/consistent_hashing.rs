//! A fourth node joins. The circles show 120 keys in the order of their hashes.

use quorate_book::{Color, Picture, assert_stated, contrast};
use quorate_partitioning::hash::KeyHash as _;
use quorate_partitioning::{Node, NodeId, Placement as _, Ring, Xxh3};

use super::{modulo, user_keys};

#[test]
fn keys_move_only_to_a_new_node() {
    let titles = ["Hash modulo the number of nodes", "A ring with 4 points for each node"];
    contrast("consistent-hashing", titles, scene);
}

fn scene(has_ring: bool) -> Picture {
    let mut keys = user_keys(120);
    keys.sort_by_key(|key| Xxh3.hash(key));
    let [before, after] = [3, 4].map(|nodes| -> Vec<NodeId> {
        let ring = ring(4, nodes);
        keys.iter().map(|key| if has_ring { ring.owner(key) } else { modulo(key, nodes) }).collect()
    });
    let mut picture = quorate_book::Ring::default();
    for (name, owners) in [("before", &before), ("after", &after)] {
        picture.circle(name, &owners.iter().map(|node| Some(color(*node))).collect::<Vec<_>>());
    }
    let mut moves = Vec::new();
    let mut needless = 0;
    for (old, new) in before.into_iter().zip(after) {
        if old == new {
            moves.push(None);
        } else if new == NodeId(4) {
            moves.push(Some(color(new)));
        } else {
            moves.push(Some(Color::Red));
            needless += 1;
        }
    }
    picture.circle("moved", &moves);
    for node in (1..=4).map(NodeId) {
        picture.key(&node.to_string(), color(node));
    }
    picture.key("moved between old nodes", Color::Red);
    let moved = moves.iter().flatten().count();
    picture.finish(
        needless == 0,
        format!("{moved} of {} keys move, {needless} between old nodes", keys.len()),
    )
}

fn ring(points: u32, nodes: u64) -> Ring {
    Ring::hashed(points).nodes((1..=nodes).map(Node::new)).build().unwrap()
}

const fn color(node: NodeId) -> Color {
    match node.0 {
        1 => Color::Blue,
        2 => Color::Gray,
        3 => Color::Orange,
        _ => Color::Ink,
    }
}

#[test]
fn the_page_states_the_cost() {
    let [before, after] = [9, 10].map(|nodes| ring(160, nodes));
    let keys = user_keys(1000);
    let moved = keys.iter().filter(|key| before.owner(key) != after.owner(key)).count();
    let naive = keys.iter().filter(|key| modulo(key, 9) != modulo(key, 10)).count();
    assert_stated("consistent-hashing", &format!("{moved} of 1,000 keys, against {naive}"));
}
