//! Rebalancing: a store has 64 partitions with three replicas each. Replicas are placed on six
//! nodes, then a seventh node joins, then the first one is drained. Each plan copies as few
//! replicas as possible, and only a few at the same time.
//!
//! ```text
//! cargo example partitioning_rebalance
//! ```

use std::error::Error;

use quorate_partitioning::{Assignment, Goal, MoveLimit, Node, NodeId, Plan, ZoneRule, plan};

// book: fixed-partitions
const GOAL: Goal = Goal { replicas: 3, zones: ZoneRule::Spread, slack: 0 };
// book: end

fn print(name: &str, plan: &Plan) {
    let batches = plan.batches(&MoveLimit::default()).count();
    println!(
        "{name}: {} moves (lower bound {}) in {batches} batches, {} changes of leaders",
        plan.moves().len(),
        plan.lower_bound(),
        plan.leader_changes().len(),
    );
}

fn main() -> Result<(), Box<dyn Error>> {
    // book: fixed-partitions
    let node = |id: u32| Node::new(u64::from(id)).in_zone(id % 3);
    let mut nodes: Vec<Node> = (1..=6).map(node).collect();
    let first = plan(&Assignment::empty(64), &nodes, &GOAL)?;
    print("first placement", &first);

    // A seventh node joins. It takes over its share of the replicas in its zone.
    nodes.push(node(7));
    let joined = plan(first.target(), &nodes, &GOAL)?;
    print("n7 joins", &joined);
    assert!(joined.moves().iter().all(|step| step.to == NodeId(7)));

    // Give each move to a `Mover`: a plain copy would lose the writes that arrive meanwhile.
    for batch in joined.batches(&MoveLimit { per_node: 2, total: 4 }).take(2) {
        let steps: Vec<String> = batch.iter().map(ToString::to_string).collect();
        println!("  {}", steps.join(", "));
    }
    // book: end

    // The first node will be switched off. A node with the weight 0 loses all replicas.
    nodes[0].weight.0 = 0;
    let drained = plan(joined.target(), &nodes, &GOAL)?;
    print("n1 is drained", &drained);
    assert_eq!(drained.target().held_by(NodeId(1)).count(), 0);
    assert_eq!(drained.moves().len(), drained.lower_bound());

    // After the plan is carried out, a new plan has no moves.
    assert!(plan(drained.target(), &nodes, &GOAL)?.moves().is_empty());
    println!("ok");
    Ok(())
}
